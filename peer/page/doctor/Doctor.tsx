// Whether this device is fit for a pool, and if not, why.

import { For, Show, createResource, onCleanup, useContext } from "solid-js";
import type { Check, UnreachableDevice } from "../api";
import { PoolContext, useApp } from "../context";
import { t } from "../i18n";
import { explain, unreachable } from "../people/reachability";
import { Loaded, Waiting } from "../ui/Loaded";
import { capital, sentence } from "../ui/sentence";
import { Panel, Sheet } from "../ui/Sheet";
import { checkBrowser } from "./browser";

const TONES = { met: "good", weak: "warn", not_met: "bad", unknown: "muted" };
const VERDICTS = { met: t("OK"), weak: t("Limited"), not_met: t("Problem"), unknown: t("Unknown") };
/** By the name of a check. Those of the browser come with a translated name. */
const NAMES: Record<string, string> = {
  cluster: t("Server"),
  member: t("Connection"),
  room: t("Storage space"),
  clock: t("Clock"),
  stun: t("STUN server"),
  relay: t("Relay"),
  nat: "NAT",
  upload: t("Upload speed"),
  download: t("Download speed"),
  hashing: t("Hashing speed"),
  codec: t("Codec"),
  memory: t("Memory"),
  disk: t("Disk"),
  ports: t("Ports"),
};

function checkMember(device: UnreachableDevice): Check {
  const { who, why, remedy } = explain(device);
  return { name: "member", verdict: "not_met", value: null, found: who, means: why, advice: remedy };
}

const limitsReach = ({ name, verdict }: Check) => name === "relay" && verdict === "weak";

export function Doctor() {
  const pool = useContext(PoolContext);
  const { device, home } = useApp();
  const leaving = new AbortController();
  onCleanup(() => leaving.abort());
  const [own, { refetch: checkOwn }] = createResource(() => device.ask("doctor", {}, { signal: leaving.signal }));
  const [browser, { refetch: checkAgain }] = createResource(() => checkBrowser(home().tab));
  const unfitBrowser = () => browser.latest?.some((it) => it.verdict === "not_met");
  const again = () => own.loading || (checkOwn(), checkAgain());
  return (
    <Sheet>
      <Panel
        title={t("Device and network")}
        about={t("What a pool needs, and how much of it is here.")}
        action={
          <button aria-disabled={own.loading} onClick={again}>
            {t("Check again")}
          </button>
        }
      >
        <Show when={!own.loading} fallback={<Waiting>{t("Measuring. This takes some seconds…")}</Waiting>}>
          <Loaded from={own} retry={again}>
            {(found) => {
              // The status is newer than the program's own checks of members, and can be translated.
              const checks = () => [
                ...unreachable(pool?.status()).map(checkMember),
                ...found().checks.filter((it) => it.name !== "member"),
              ];
              const fit = () => checks().every((it) => it.verdict !== "not_met") && !unfitBrowser();
              const praise = () =>
                checks().some(limitsReach)
                  ? t("This device may not reach every member.")
                  : t("This device has everything that a pool needs.");
              return (
                <>
                  <p class="note" classList={{ bad: !fit() }} role="status">
                    {fit() ? praise() : t("This device lacks something that a pool needs.")}
                  </p>
                  <Checks all={checks()} />
                </>
              );
            }}
          </Loaded>
        </Show>
      </Panel>
      <Panel title={t("This browser")}>
        <Checks all={browser.latest ?? []} />
      </Panel>
    </Sheet>
  );
}

const Checks = (props: { all: Check[] }) => (
  <ul class="ui-list">
    <For each={props.all}>
      {(check) => (
        <li>
          <div class="row">
            <p class="grow">
              <strong>{NAMES[check.name] ?? capital(check.name)}:</strong> <bdi>{check.found}</bdi>
            </p>
            <span class={`badge ${TONES[check.verdict]}`}>{VERDICTS[check.verdict]}</span>
          </div>
          <p class="muted small" dir="auto">
            {sentence(check.means)}
          </p>
          <Show when={check.advice}>
            <p class={`small ${TONES[check.verdict]}`} dir="auto">
              {sentence(check.advice)}
            </p>
          </Show>
        </li>
      )}
    </For>
  </ul>
);
