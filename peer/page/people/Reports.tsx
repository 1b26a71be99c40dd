// Accusing a device by hand, and seeing which are accused.

import { For, type Resource, Show } from "solid-js";
import { moment } from "../../../proto/pages/format";
import type { Cheat, ReportView } from "../api";
import { useApp, usePool } from "../context";
import { STRIKES_TO_SUSPEND } from "../shell/limits";
import { Choice, type Entered, Form } from "../ui/Form";
import { Loaded } from "../ui/Loaded";
import { Panel } from "../ui/Sheet";
import { RANK, useRank } from "./roles";

const CHEATS: Record<Cheat, string> = {
  flood: "Flooded the pool",
  "wrong-bytes": "Sent wrong bytes for a file",
  "bad-signature": "Passed on forged messages",
  swallowed: "Swallowed requests",
};
const EVIDENCE: Record<string, string> = { proof: "with proof", testimony: "on their word alone" };
const RULE = `Reports of ${STRIKES_TO_SUSPEND} people suspend a device. Each is open for a day.`;

export function ReportForm(props: { device: string; onDone(): void }) {
  const [{ device, notify }, pool] = [useApp(), usePool()];
  async function report({ cheat }: Entered) {
    await device.ask("report", { pool: pool.id, device: props.device, cheat: cheat as Cheat });
    props.onDone();
    notify("The device is reported.");
  }
  return (
    <Form deed="Send report" onSubmit={report}>
      <Choice label="What it did" name="cheat" among={CHEATS} />
      <p class="muted small">Every member sees who reported. {RULE}</p>
    </Form>
  );
}

export function Reports(props: { reports: Resource<ReportView[]>; refetch(): unknown }) {
  const [{ device, attempt, confirm }, pool, rank] = [useApp(), usePool(), useRank()];
  async function dismiss(report: ReportView) {
    if (!(await confirm(`Close all reports of ${report.device}, and end its suspension if it has one?`, "Close them")))
      return;
    await attempt(device.ask("dismiss_reports", { pool: pool.id, device: report.device_id }));
    props.refetch();
  }
  const row = (report: ReportView) => (
    <li class="row">
      <div class="ui-wide">
        <bdi class="people-name">{report.device}</bdi> {report.deed}{" "}
        <span class="badge warn">
          {report.strikes} of {STRIKES_TO_SUSPEND} strikes
        </span>
        <p class="muted small">
          Says <bdi>{report.reporter}</bdi>, {EVIDENCE[report.evidence] ?? "which could not be checked"} ·{" "}
          {moment(report.at_ms)}
        </p>
        <Show when={report.suspended_until_ms}>{(ms) => <p class="bad small">Suspended until {moment(ms())}</p>}</Show>
      </div>
      <Show when={rank() >= RANK.admin}>
        <button onClick={() => dismiss(report)}>Dismiss</button>
      </Show>
    </li>
  );
  return (
    <Panel title="Reports" about={RULE}>
      <Loaded from={props.reports} retry={props.refetch}>
        {(all) => (
          <ul class="ui-list">
            <For each={all()} fallback={<li class="muted">No device is reported.</li>} children={row} />
          </ul>
        )}
      </Loaded>
    </Panel>
  );
}
