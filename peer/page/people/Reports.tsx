// Accusing a device by hand, and seeing which are accused.

import { For, type Resource, Show } from "solid-js";
import type { Cheat, ReportView } from "../api";
import { useApp, usePool } from "../context";
import { moment, t, tx } from "../i18n";
import { msg } from "../i18n/msg";
import { STRIKES_TO_SUSPEND } from "../shell/limits";
import { Choice, type Entered, Form } from "../ui/Form";
import { Loaded } from "../ui/Loaded";
import { Panel } from "../ui/Sheet";
import { RANK, useRank } from "./roles";

const CHEATS: Record<Cheat, string> = {
  flood: t("Flooded the pool"),
  "wrong-bytes": t("Sent wrong bytes for a file"),
  "bad-signature": t("Passed on forged messages"),
  swallowed: t("Ignored requests"),
};
const EVIDENCE: Record<string, string> = {
  proof: msg("Reported by {reporter}, with proof"),
  testimony: msg("Reported by {reporter}, without proof"),
};
const RULE = t("Reports of {limit} people suspend a device. Each is open for a day.", { limit: STRIKES_TO_SUSPEND });

export function ReportForm(props: { device: string; onDone(): void }) {
  const [{ device, notify }, pool] = [useApp(), usePool()];
  async function report({ cheat }: Entered) {
    await device.ask("report", { pool: pool.id, device: props.device, cheat: cheat as Cheat });
    props.onDone();
    notify(t("The device is reported."));
  }
  return (
    <Form deed={t("Send report")} onSubmit={report}>
      <Choice label={t("What it did")} name="cheat" among={CHEATS} />
      <p class="muted small">
        {t("Every member sees who reported.")} {RULE}
      </p>
    </Form>
  );
}

export function Reports(props: { reports: Resource<ReportView[]>; refetch(): unknown }) {
  const [{ device, attempt, confirm }, pool, rank] = [useApp(), usePool(), useRank()];
  async function dismiss(report: ReportView) {
    if (
      !(await confirm(
        t("Close all reports of {device}, and end its suspension if it has one?", { device: report.device }),
        t("Close them"),
      ))
    )
      return;
    await attempt(device.ask("dismiss_reports", { pool: pool.id, device: report.device_id }));
    props.refetch();
  }
  const row = (report: ReportView) => (
    <li class="row">
      <div class="ui-wide">
        <bdi class="people-name">{report.device}</bdi> <bdi>{report.deed}</bdi>{" "}
        <span class="badge warn">
          {t("{strikes} of {limit} strikes", { strikes: report.strikes, limit: STRIKES_TO_SUSPEND })}
        </span>
        <p class="muted small">
          {tx(EVIDENCE[report.evidence] ?? msg("Reported by {reporter}, with proof that could not be checked"), {
            reporter: <bdi>{report.reporter}</bdi>,
          })}{" "}
          · {moment(report.at_ms)}
        </p>
        <Show when={report.suspended_until_ms}>
          {(ms) => <p class="bad small">{t("Suspended until {time}", { time: moment(ms()) })}</p>}
        </Show>
      </div>
      <Show when={rank() >= RANK.admin}>
        <button onClick={() => dismiss(report)}>{t("Dismiss")}</button>
      </Show>
    </li>
  );
  return (
    <Panel title={t("Reports")} about={RULE}>
      <Loaded from={props.reports} retry={props.refetch}>
        {(all) => (
          <ul class="ui-list">
            <For each={all()} fallback={<li class="muted">{t("No device is reported.")}</li>} children={row} />
          </ul>
        )}
      </Loaded>
    </Panel>
  );
}
