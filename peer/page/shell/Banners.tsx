// What is wrong in the open pool, for as long as it is; and warnings, until they are dismissed.

import { Show, createEffect, createMemo, createSignal, onCleanup } from "solid-js";
import { setUnkept, unkept } from "../account/unkept";
import { type WarningView, warningText } from "../api";
import { useApp, usePool } from "../context";
import { list, t, tx } from "../i18n";
import { explain, unreachable } from "../people/reachability";
import { sentence } from "../ui/sentence";
import { watched } from "../ui/watched";
import { CLUSTER_GRACE_MS, WARNINGS_MAX } from "./limits";

export function Banners() {
  const [{ home, device, attempt, confirm }, pool] = [useApp(), usePool()];
  const online = watched(() => navigator.onLine, window, "online", "offline");
  const connected = createMemo(() => pool.status().cluster_connected);
  const [away, setAway] = createSignal(false);
  createEffect(() => {
    if (connected()) return void setAway(false);
    const timer = setTimeout(() => setAway(true), CLUSTER_GRACE_MS);
    onCleanup(() => clearTimeout(timer));
  });

  // The oldest stay: nobody can push a grave warning out by causing many slight ones.
  const [warnings, setWarnings] = createSignal<WarningView[]>([]);
  pool.on("warning", (warning) =>
    setWarnings((all) =>
      warning.remedy?.kind === "check_connection" || all.some(({ text }) => text === warning.text)
        ? all
        : [...all, warning].slice(0, WARNINGS_MAX),
    ),
  );
  const changed = () => pool.members().flatMap((it) => (it.standing === "changed" ? [it.login_name] : []));
  // The device warns of those too, which counts while the members can't be asked for.
  createEffect(() => {
    const others = warnings().filter(
      ({ remedy }) => !(remedy?.kind === "verify_contact" && changed().includes(remedy.login_name)),
    );
    if (others.length < warnings().length) setWarnings(others);
  });

  async function resume(forked: boolean) {
    const question = forked
      ? t(
          "Continue only if the operator confirms a restore from a backup. Changes of members that the server has lost are undone here, and the pool closes.",
        )
      : t(
          "If one of those devices knows of a later change, such as a new member, that change is lost. Only an owner can do this.",
        );
    if (await confirm(question, t("Continue"))) await attempt(device.ask("resume_pool", { pool: pool.id }));
  }

  return (
    <div class="shell-banners" aria-live="polite">
      <Show when={away()}>
        <p class="note warn">
          <Show
            when={online()}
            fallback={t("You are offline. What you write is kept, and goes out when the network is back.")}
          >
            <strong>{t("The server can't be reached.")}</strong>{" "}
            {t(
              "Messages and files still reach those who are connected; joining, inviting and saving wait until it is back.",
            )}
          </Show>
        </p>
      </Show>
      <Show when={connected()}>
        <Unreachable />
      </Show>
      <Show when={pool.status().problem?.kind !== "unreachable" && pool.status().problem}>
        {(problem) => (
          <p class="note row" classList={{ warn: problem().can_write, bad: !problem().can_write }}>
            <span class="grow" dir="auto">
              {sentence(problem().reason.cause ?? problem().reason.text)}
            </span>
            <Show when={problem().reason.remedy?.kind === "resume_pool"}>
              <button class="quiet" onClick={() => void resume(problem().kind === "forked")}>
                {problem().kind === "forked" ? t("Follow the server") : t("Stop waiting")}
              </button>
            </Show>
          </p>
        )}
      </Show>
      <Show when={changed().length}>
        <p class="note bad">
          <strong>{tx("The key of {names} has changed.", { names: <bdi>{list(changed())}</bdi> })}</strong>{" "}
          {tx("They may have lost all their devices, or this is somebody else. {link} before you say more.", {
            link: <a href="#/people">{t("Compare words")}</a>,
          })}
        </p>
      </Show>
      <Show when={unkept() && unkept() === home().account?.login_name}>
        <p class="note warn row">
          <span class="grow">
            {tx("Without a recovery key, your account ends with this device. {link}.", {
              link: <a href="#/account">{t("Make one")}</a>,
            })}
          </span>
          <button class="quiet" onClick={() => setUnkept("")}>
            {t("I have one")}
          </button>
        </p>
      </Show>
      <Show when={warnings().length}>
        <p class="note warn row">
          <span class="grow" dir="auto">
            {sentence(warningText(warnings()[0]))}
          </span>
          <button class="quiet" onClick={() => setWarnings((all) => all.slice(1))}>
            {warnings().length > 1 ? t("Next ({count} more)", { count: warnings().length - 1 }) : t("Got it")}
          </button>
        </p>
      </Show>
    </div>
  );
}

/** Explains the device that is worst off. The note can be dismissed until it says something else. */
function Unreachable() {
  const pool = usePool();
  const [dismissed, setDismissed] = createSignal("");
  const note = () => {
    const all = unreachable(pool.status());
    const worst = all.find((it) => !it.through && !it.by_mailbox) ?? all.at(0);
    return worst && explain(worst);
  };
  createEffect(() => note() || setDismissed(""));
  return (
    <Show when={JSON.stringify(note()) !== dismissed() && note()}>
      {(it) => (
        <p class="note warn row">
          <span class="grow">
            <strong>{it().who}</strong> {it().why} {it().remedy}
          </span>
          <button class="quiet" onClick={() => setDismissed(JSON.stringify(it()))}>
            {t("Got it")}
          </button>
        </p>
      )}
    </Show>
  );
}
