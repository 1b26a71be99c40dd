// One member: a line that unfolds to their devices, and to what can be done about them.

import { Index, Show, createSignal } from "solid-js";
import type { MemberView, MotionText, RoleName } from "../api";
import { useApp, usePool } from "../context";
import { Choice, Form } from "../ui/Form";
import { Icon } from "../ui/Icon";
import { Opens } from "../ui/Sheet";
import { PersonalActions } from "./Ignoring";
import { AccountAvatar } from "./Avatars";
import { reach } from "./presence";
import { ReportForm } from "./Reports";
import { RANK, useRank } from "./roles";
import { Words } from "./Words";

const ROLES: Record<RoleName, string> = {
  member: "Member: talks and shares",
  admin: "Admin: also removes members",
  owner: "Owner: also sets rules and roles",
};

export function Person(props: { member: MemberView; here: boolean; onReport(): void }) {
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
                {props.member.role}
              </span>
            </Show>
            <Show when={props.member.standing === "verified"}>
              <span class="badge good">verified</span>
            </Show>
            <Show when={props.member.standing === "changed"}>
              <span class="badge bad">key changed</span>
            </Show>
          </span>
          <span class="muted small">
            @<bdi>{props.member.login_name}</bdi>
            {props.member.me && " (you)"}
          </span>
        </span>
        <span class={`people-presence small ${props.here ? "good" : "muted"}`}>{props.here ? "here" : "away"}</span>
        <Icon path={open() ? "M6 15l6-6 6 6" : "M6 9l6 6 6-6"} />
      </button>
      <Show when={open()}>
        <div class="people-more stack">
          <Show when={props.member.role === "unsigned"}>
            <p class="note warn">
              They belong by the cluster's word alone, and are shown nothing. They may not have finished joining.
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
                  <Opens button="Report" title="Report this device" class="quiet muted">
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
      outcome === "passed" ? "Your vote was enough: it has passed." : "Proposed. The members decide, under Votes.",
    );
  }
  async function giveRole(role: RoleName) {
    if (!decidesRole()) return propose({ role: { person: person(), role } });
    await device.ask("set_role", { ...whom(), role });
    await pool.refreshMembers();
  }
  async function remove() {
    const question = `Remove @${person()}? Their devices are cut off at once, and coming back takes a new invite.`;
    if (await confirm(question, "Remove")) await device.ask("remove_member", whom()).then(pool.refreshMembers);
  }
  async function ban() {
    const question = `Ask the members to ban @${person()}? Everybody sees that you did, and more than half must agree.`;
    if (await confirm(question, "Propose")) await propose({ ban: { person: person() } });
  }

  return (
    <div class="row">
      <Show when={!props.member.me && props.member.standing}>
        <Opens button="Compare words">{(close) => <Words member={props.member} onDone={close} />}</Opens>
      </Show>
      <Show when={mine() >= RANK.member}>
        <Show when={theirs() >= RANK.member}>
          <Opens button={decidesRole() ? "Change role" : "Propose a role"}>
            {(close) => (
              <Form
                deed={decidesRole() ? "Change it" : "Propose"}
                onSubmit={({ role }) => giveRole(role as RoleName).then(close)}
              >
                <Choice label={`New role of @${person()}`} name="role" among={otherRoles()} />
                <p class="muted small">No owner can take that role from another; only a vote can.</p>
              </Form>
            )}
          </Opens>
        </Show>
        <Show when={props.member.role === "banned"}>
          <button onClick={() => attempt(propose({ pardon: { person: person() } }))}>Propose a pardon</button>
        </Show>
        <Show when={!props.member.me && theirs() >= RANK.guest}>
          <button class="danger" onClick={() => attempt(ban())}>
            Propose a ban
          </button>
        </Show>
        <Show when={mine() > Math.max(theirs(), RANK.member) && props.member.role !== "banned"}>
          <button class="danger" onClick={() => attempt(remove())}>
            Remove
          </button>
        </Show>
      </Show>
    </div>
  );
}
