// One member: a line that unfolds to their devices, and to what can be done about them.

import { Index, Show, createSignal } from "solid-js";
import type { MemberView, MotionText, RoleName } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { Choice, Form } from "../ui/Form";
import { Icon } from "../ui/Icon";
import { Opens } from "../ui/Sheet";
import { PersonalActions } from "./Ignoring";
import { AccountAvatar } from "./Avatars";
import { reach } from "./presence";
import { ReportForm } from "./Reports";
import { RANK, useRank } from "./roles";
import { Words } from "./Words";
import { ROLE_NAMES } from "./roles";

const ROLES: Record<RoleName, string> = {
  member: t("Member: talks and shares"),
  admin: t("Admin: also removes members"),
  owner: t("Owner: also sets rules and roles"),
};

const PRESENCE = {
  online: { tone: "good", text: t("online") },
  unreachable: { tone: "warn", text: t("can't be reached") },
  offline: { tone: "muted", text: t("offline") },
};

export function Person(props: { member: MemberView; presence: keyof typeof PRESENCE; onReport(): void }) {
  const pool = usePool();
  const [open, setOpen] = createSignal(false);
  return (
    <li>
      <button class="quiet people-line" aria-expanded={open()} onClick={() => setOpen(!open())}>
        <AccountAvatar name={props.member.display_name} account={props.member.account_id} />
        <span class="grow">
          <span class="row">
            <bdi class="people-name">{props.member.display_name}</bdi>
            <Show when={props.member.role !== "member"}>
              <span class="badge" classList={{ bad: RANK[props.member.role] === 0 }}>
                {ROLE_NAMES[props.member.role]}
              </span>
            </Show>
            <Show when={props.member.standing === "verified"}>
              <span class="badge good">{t("verified")}</span>
            </Show>
            <Show when={props.member.standing === "changed"}>
              <span class="badge bad">{t("key changed")}</span>
            </Show>
          </span>
          <span class="muted small">
            @<bdi>{props.member.login_name}</bdi>
            {props.member.me && ` ${t("(you)")}`}
          </span>
        </span>
        <span class={`people-presence small ${PRESENCE[props.presence].tone}`}>{PRESENCE[props.presence].text}</span>
        <Icon path={open() ? "M6 15l6-6 6 6" : "M6 9l6 6 6-6"} />
      </button>
      <Show when={open()}>
        <div class="people-more stack">
          <Show when={props.member.role === "unsigned"}>
            <p class="note warn">
              {t(
                "Only the server says that they are a member, so they are shown nothing. They may not have finished joining.",
              )}
            </p>
          </Show>
          <Index each={props.member.devices}>
            {(device) => (
              <div class="row">
                <div class="grow">
                  <bdi>{device().name}</bdi>
                  <p class="muted small">
                    {device().kind} · {reach(pool.status(), device().device_id)}
                  </p>
                </div>
                <Show when={!props.member.me}>
                  <Opens button={t("Report")} title={t("Report this device")} class="quiet muted">
                    {(close) => <ReportForm device={device().device_id} onDone={() => (close(), props.onReport())} />}
                  </Opens>
                </Show>
              </div>
            )}
          </Index>
          <Show when={!props.member.me && RANK[props.member.role] > 0}>
            <PersonalActions login={props.member.login_name} />
          </Show>
          <Deeds member={props.member} />
        </div>
      </Show>
    </li>
  );
}

function Deeds(props: { member: MemberView }) {
  const { device, notify, attempt, confirm } = useApp();
  const [pool, mine] = [usePool(), useRank()];
  const theirs = () => RANK[props.member.role];
  // By login name, in questions too: anybody can take any display name.
  const person = () => props.member.login_name;
  const whom = () => ({ pool: pool.id, account: props.member.account_id });
  const decidesRole = () => mine() === RANK.owner && (props.member.me || theirs() < RANK.owner);
  const otherRoles = () => Object.fromEntries(Object.entries(ROLES).filter(([role]) => role !== props.member.role));

  async function propose(motion: MotionText) {
    const { outcome } = await device.ask("propose", { motion });
    notify(
      outcome === "passed"
        ? t("Your vote was enough: it has passed.")
        : t("Proposed. The members decide, under Votes."),
    );
  }
  async function giveRole(role: RoleName) {
    if (!decidesRole()) return propose({ role: { person: person(), role } });
    await device.ask("set_role", { ...whom(), role });
    await pool.refreshMembers();
  }
  async function remove() {
    const question = t("Remove @{login}? Their devices are cut off at once, and coming back takes a new invite.", {
      login: person(),
    });
    if (await confirm(question, t("Remove"))) await device.ask("remove_member", whom()).then(pool.refreshMembers);
  }
  async function ban() {
    const question = t("Ask the members to ban @{login}? Everybody sees that you did, and more than half must agree.", {
      login: person(),
    });
    if (await confirm(question, t("Propose"))) await propose({ ban: { person: person() } });
  }

  return (
    <div class="row">
      <Show when={!props.member.me && props.member.standing}>
        <Opens button={t("Compare words")}>{(close) => <Words member={props.member} onDone={close} />}</Opens>
      </Show>
      <Show when={mine() >= RANK.member}>
        <Show when={theirs() >= RANK.member}>
          <Opens button={decidesRole() ? t("Change role") : t("Propose a role")}>
            {(close) => (
              <Form
                deed={decidesRole() ? t("Change it") : t("Propose")}
                onSubmit={({ role }) => giveRole(role as RoleName).then(close)}
              >
                <Choice label={t("New role of @{login}", { login: person() })} name="role" among={otherRoles()} />
                <p class="muted small">{t("No owner can take that role from another; only a vote can.")}</p>
              </Form>
            )}
          </Opens>
        </Show>
        <Show when={props.member.role === "banned"}>
          <button onClick={() => attempt(propose({ pardon: { person: person() } }))}>
            {t("Propose to end the ban")}
          </button>
        </Show>
        <Show when={!props.member.me && theirs() >= RANK.guest}>
          <button class="danger" onClick={() => attempt(ban())}>
            {t("Propose a ban")}
          </button>
        </Show>
        <Show when={mine() > Math.max(theirs(), RANK.member) && props.member.role !== "banned"}>
          <button class="danger" onClick={() => attempt(remove())}>
            {t("Remove")}
          </button>
        </Show>
      </Show>
    </div>
  );
}
