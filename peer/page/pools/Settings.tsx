// What a pool's owners decide, and the way out.

import { For, Show, createResource } from "solid-js";
import type { Settings as Rules } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { ModerationSetting } from "../people/Ignoring";
import { RANK, useRank } from "../people/roles";
import { departureWarning } from "../shell/leaving";
import { go } from "../shell/route";
import { Choice, type Entered, Form } from "../ui/Form";
import { Loaded } from "../ui/Loaded";
import { Panel, Sheet } from "../ui/Sheet";
import { Mirror } from "./Mirror";
import { PoolDeletion, PoolIdentity } from "./Identity";
import { DAY, HOUR, span, spans } from "./spans";

const WHO = { everybody: t("Every member"), admins: t("Admins and owners"), owner: t("Owners alone") };

const choices = (now: Rules): { name: keyof Rules; label: string; among: Record<string, string> }[] => [
  { name: "inviters", label: t("Who may invite"), among: WHO },
  { name: "announcers", label: t("Who may pin without a vote"), among: WHO },
  {
    name: "guests",
    label: t("Guests"),
    among: { false: t("No: joining takes an account"), true: t("Yes, for a day each") },
  },
  {
    name: "history",
    label: t("What newcomers read"),
    among: { all: t("All that is kept of the past"), "since-joining": t("What is said after they joined") },
  },
  {
    name: "keep_seconds",
    label: t("How long messages are kept"),
    among: { ...spans(HOUR, DAY, 7 * DAY, 30 * DAY, 365 * DAY, now.keep_seconds ?? DAY), null: t("Forever") },
  },
  {
    name: "mailbox",
    label: t("Mailbox for members who are offline"),
    among: { false: t("Off: the server holds no messages"), true: t("On: encrypted on the server") },
  },
  {
    name: "mailbox_files",
    label: t("Photos and files for members who are offline"),
    among: { false: t("Off: the server holds no files"), true: t("On: up to 100 MB each, encrypted on the server") },
  },
  {
    name: "relay",
    label: t("Relay servers"),
    among: { true: t("Allowed where no direct path works"), false: t("Refused: some devices may not connect") },
  },
];

export function Settings() {
  const { device, home, refresh, notify, attempt, confirm } = useApp();
  const [pool, rank] = [usePool(), useRank()];
  const [rules, { refetch, mutate }] = createResource(() => device.ask("settings", { pool: pool.id }));

  async function save(before: Rules, { mailbox, mailbox_files, relay, ...entered }: Entered) {
    const wanted = {
      ...entered,
      guests: entered.guests === "true",
      keep_seconds: Number(entered.keep_seconds) || null,
    };
    // Only what was changed here: another owner may have changed the rest meanwhile.
    const changed = Object.entries(wanted).filter(([name, value]) => value !== before[name as keyof Rules]);
    const change: Partial<Rules> = Object.fromEntries(changed);
    if (change.keep_seconds && change.keep_seconds < (before.keep_seconds ?? Infinity)) {
      const past = before.keep_seconds ? t("Older ones go at once.") : t("What was said until now stays.");
      if (
        !(await confirm(
          `${t("Every device will erase messages after {span}.", { span: span(change.keep_seconds) })} ${past}`,
          t("Erase them"),
        ))
      )
        return;
    }
    if (change.history === "all" && !(await confirm(t("All who are here now can read the past too."), t("Share it"))))
      return;
    const on = mailbox === "true";
    if (on !== before.mailbox) {
      if (!on && !(await confirm(t("The server will delete the messages that it holds."), t("Turn it off")))) return;
      await device.ask("set_mailbox", { pool: pool.id, on });
    }
    // Switching the mailbox off has decided for its files too.
    if (mailbox_files !== String(before.mailbox_files) && (on || !before.mailbox)) {
      const question = t("The server will delete the files that it holds.");
      if (before.mailbox_files && !(await confirm(question, t("Turn it off")))) return;
      await device.ask("set_mailbox_files", { pool: pool.id, on: !before.mailbox_files });
    }
    if (relay !== String(before.relay)) await device.ask("set_relay", { pool: pool.id, on: !before.relay });
    mutate(await device.ask("settings", { pool: pool.id, change }));
    notify(t("The settings are saved."));
  }

  async function leave() {
    const question = t("Leave “{pool}” with all your devices?", { pool: pool.status().pool });
    if (!(await confirm(`${await departureWarning(device)} ${question}`, t("Leave")))) return;
    await attempt(device.ask("leave_pool", { pool: pool.id }).then(() => go("talk")));
    await refresh();
  }

  const told = (now: Rules) => (
    <ul class="ui-list">
      <For each={choices(now)}>
        {({ name, label, among }) => (
          <li class="row">
            <span class="ui-wide muted">{label}</span> {among[String(now[name])]}
          </li>
        )}
      </For>
    </ul>
  );

  return (
    <Sheet>
      <PoolIdentity />
      <Panel title={t("Rules of this pool")} about={t("Its owners decide them.")}>
        <Loaded from={rules} retry={refetch}>
          {(now) => (
            <Show when={rank() === RANK.owner} fallback={told(now())}>
              <Form deed={t("Save settings")} onSubmit={(entered) => save(now(), entered)}>
                <For each={choices(now())}>{(choice) => <Choice {...choice} value={now()[choice.name]} />}</For>
              </Form>
            </Show>
          )}
        </Loaded>
      </Panel>
      <ModerationSetting />
      <Show when={!home().tab}>
        <Mirror />
      </Show>
      <Panel
        title={t("Leaving")}
        about={t("What you wrote stays with the others. Coming back takes a new invite.")}
        action={
          <button class="danger" onClick={leave}>
            {t("Leave pool")}
          </button>
        }
      />
      <PoolDeletion />
    </Sheet>
  );
}
