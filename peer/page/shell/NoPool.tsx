// What stands in a pool's place: the first one to make, one that is opening, or why it is closed.

import { Match, Show, Switch } from "solid-js";
import type { KnownPool } from "../api";
import { useApp } from "../context";
import { t } from "../i18n";
import { AddPool } from "../pools/AddPool";
import { Waiting } from "../ui/Loaded";
import { sentence } from "../ui/sentence";
import { Panel, Sheet } from "../ui/Sheet";
import type { Session } from "./session";

const TITLES: Record<string, string> = {
  failed: t("The pool could not be opened"),
  fenced: t("This device is in use elsewhere"),
};

export function NoPool(props: { session: Session; onPool(pool: KnownPool): unknown }) {
  const { device, home } = useApp();
  const shown = props.session.shown;
  const belongs = () => home().pools.some((it) => it.pool_id === shown()?.id);
  async function makeRoom() {
    const { id } = shown()!;
    await device.deleteDownloads!(id);
    await props.session.open(id);
  }
  return (
    <Switch>
      <Match when={shown() ? !shown()?.closed : props.session.looking()}>
        <div class="shell-middle">
          <Waiting>{shown() ? t("Opening the pool…") : t("Looking for your pools…")}</Waiting>
        </div>
      </Match>
      <Match when={belongs() && shown()?.closed}>
        {(closed) => (
          <div class="shell-middle stack">
            <h2>{TITLES[closed().reason] ?? t("The pool is closed")}</h2>
            <p class="muted" role="alert" dir="auto">
              {sentence(closed().text)}
            </p>
            <button class="primary" onClick={() => props.session.open(shown()?.id)}>
              {t("Open it again")}
            </button>
            <Show when={closed().reason === "disk" && device.deleteDownloads}>
              <button onClick={makeRoom}>{t("Delete this pool's downloads, and open it")}</button>
            </Show>
          </div>
        )}
      </Match>
      <Match when>
        <Sheet>
          <div class="shell-first stack" ref={(it) => queueMicrotask(() => it.querySelector("input")?.focus())}>
            <Show when={shown()}>
              <p class="note warn" role="alert">
                {t("You no longer belong to that pool.")}
              </p>
            </Show>
            <Panel
              title={shown() ? t("Another pool") : t("Your first pool")}
              about={t("A pool is a private place to talk and share files: for a group, or just for your own devices.")}
            >
              <AddPool onPool={props.onPool} />
            </Panel>
          </div>
        </Sheet>
      </Match>
    </Switch>
  );
}
