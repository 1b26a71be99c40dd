// What a pool's owners decide, and the way out.

import { For, Show, createResource } from "solid-js";
import type { Settings as Rules } from "../api";
import { useApp, usePool } from "../context";
import { ModerationSetting } from "../people/Ignoring";
import { RANK, useRank } from "../people/roles";
import { go } from "../shell/route";
import { Choice, type Entered, Form } from "../ui/Form";
import { Loaded } from "../ui/Loaded";
import { Panel, Sheet } from "../ui/Sheet";
import { Mirror } from "./Mirror";
import { PoolDeletion, PoolIdentity } from "./Identity";
import { DAY, HOUR, span, spans } from "./spans";

const WHO = { everybody: "Every member", admins: "Admins and owners", owner: "Owners alone" };

const choices = (now: Rules): { name: keyof Rules; label: string; among: Record<string, string> }[] => [
  { name: "inviters", label: "Who may invite", among: WHO },
  { name: "announcers", label: "Who may announce without a vote", among: WHO },
  { name: "guests", label: "Guests", among: { false: "No: joining takes an account", true: "Yes, for a day each" } },
  {
    name: "history",
    label: "What newcomers read",
    among: { all: "All that is kept of the past", "since-joining": "What is said after they joined" },
  },
  {
    name: "keep_seconds",
    label: "How long messages are kept",
    among: { ...spans(HOUR, DAY, 7 * DAY, 30 * DAY, 365 * DAY, now.keep_seconds ?? DAY), null: "Forever" },
  },
  {
    name: "mailbox",
    label: "Mailbox for members who are offline",
    among: { false: "Off: the server holds no messages", true: "On: the server holds them, encrypted" },
  },
];

export function Settings() {
  const { device, home, refresh, notify, attempt, confirm } = useApp();
  const [pool, rank] = [usePool(), useRank()];
  const [rules, { refetch, mutate }] = createResource(() => device.ask("settings", { pool: pool.id }));

  async function save(before: Rules, { mailbox, ...entered }: Entered) {
    const wanted = {
      ...entered,
      guests: entered.guests === "true",
      keep_seconds: Number(entered.keep_seconds) || null,
    };
    // Only what was changed here: another owner may have changed the rest meanwhile.
    const changed = Object.entries(wanted).filter(([name, value]) => value !== before[name as keyof Rules]);
    const change: Partial<Rules> = Object.fromEntries(changed);
    if (change.keep_seconds && change.keep_seconds < (before.keep_seconds ?? Infinity)) {
      const past = before.keep_seconds ? "Older ones go at once." : "What was said until now stays.";
      if (
        !(await confirm(`Every device will erase messages after ${span(change.keep_seconds)}. ${past}`, "Erase them"))
      )
        return;
    }
    if (change.history === "all" && !(await confirm("All who are here now can read the past too.", "Share it"))) return;
    const on = mailbox === "true";
    if (on !== before.mailbox) {
      if (!on && !(await confirm("The server will delete the messages that it holds.", "Turn it off"))) return;
      await device.ask("set_mailbox", { pool: pool.id, on });
    }
    mutate(await device.ask("settings", { pool: pool.id, change }));
    notify("The settings are saved.");
  }

  async function leave() {
    if (!(await confirm(`Leave “${pool.status().pool}” with all your devices?`, "Leave"))) return;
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
      <Panel title="Rules of this pool" about="Its owners decide them.">
        <Loaded from={rules} retry={refetch}>
          {(now) => (
            <Show when={rank() === RANK.owner} fallback={told(now())}>
              <Form deed="Save settings" onSubmit={(entered) => save(now(), entered)}>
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
        title="Leaving"
        about="What you wrote stays with the others. Coming back takes a new invite."
        action={
          <button class="danger" onClick={leave}>
            Leave pool
          </button>
        }
      />
      <PoolDeletion />
    </Sheet>
  );
}
