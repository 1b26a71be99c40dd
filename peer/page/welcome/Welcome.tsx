// From a device that knows nothing to one that can open pools: a cluster, an account, and the account's key.

import "./welcome.css";
import { type JSX, Match, Show, Switch, createEffect, createMemo, createSignal } from "solid-js";
import { RecoveryKey } from "../account/RecoveryKey";
import type { SignedUp } from "../account/SignUp";
import { useApp } from "../context";
import { t } from "../i18n";
import { isPersistent, markStorageWarningSeen, requestPersistence } from "../shell/install";
import type { LoginEnd } from "../shell/session";
import { Cover } from "../ui/Cover";
import { Doors } from "./Doors";
import { ClusterForm } from "./forms";
import { rememberVisit } from "./returning";
import { LanguageChoice } from "../i18n/LanguageChoice";

/** Shows `Inside` once nothing is missing. That tells when the cluster has ended the login, and why. */
export function Welcome(props: { Inside(props: { onEnded(why: LoginEnd): void }): JSX.Element }) {
  const { home, refresh } = useApp();
  const [made, setMade] = createSignal<SignedUp>();
  const [ended, setEnded] = createSignal<LoginEnd>();
  createEffect(() => home().account && rememberVisit("yes"));
  // Unasked, a browser may erase an account's keys when it runs short of space.
  const worthKeeping = createMemo(
    () => home().tab && (!!made() || (home().account?.has_key && !home().account?.guest)),
  );
  createEffect(() => worthKeeping() && requestPersistence());
  createEffect(() => made() && isPersistent() === false && markStorageWarningSeen("yes"));
  async function changed(account?: SignedUp) {
    if (account?.recovery_key) return void setMade(account);
    await refresh();
    setEnded();
    setMade();
  }
  return (
    <Switch fallback={<props.Inside onEnded={setEnded} />}>
      <Match when={made()?.recovery_key} keyed>
        {(key) => (
          <Cover title={t("Keep your recovery key")}>
            <Show when={isPersistent() === false}>
              <p class="note warn small">
                {t("This browser may erase your keys: Safari does after seven days unused.")}
              </p>
            </Show>
            <RecoveryKey text={key} login={made()!.login} onKept={() => changed()} />
          </Cover>
        )}
      </Match>
      <Match when={!home().server && !home().tab}>
        <Cover title={t("Welcome")}>
          <p class="muted">
            {t(
              "Rockpool carries messages and files straight from device to device. A server helps devices find each other, and can read none of them.",
            )}
          </p>
          <ClusterForm onDone={refresh} />
          <LanguageChoice />
        </Cover>
      </Match>
      <Match when={ended() || !home().account?.has_key}>
        <Doors ended={ended()} onChanged={changed} />
      </Match>
    </Switch>
  );
}
