// The pool's proposals, and new ones about people. Those about messages are made at the message.

import { For, Show, createSignal } from "solid-js";
import type { MemberView, MotionText } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { sentence } from "../ui/sentence";
import { Panel, Sheet } from "../ui/Sheet";
import { createProposals } from "./lists";
import { Awaited } from "./parts";
import { Proposal } from "./Proposal";
import { proposalCards } from "./rows";
import { ROLE_NAMES } from "../people/roles";

/** What can be proposed about somebody, by its label. */
function motions({ login_name: person, role: now }: MemberView): Record<string, MotionText> {
  if (now === "banned") return { [t("End the ban")]: { pardon: { person } } };
  const roles = now === "guest" ? [] : (["admin", "owner", "member"] as const).filter((role) => role !== now);
  return {
    ...Object.fromEntries(
      roles.map((role) => [t("Make {role}", { role: ROLE_NAMES[role] }), { role: { person, role } }]),
    ),
    [t("Ban")]: { ban: { person } },
  };
}

function Propose(props: { onClose: () => void }) {
  const { device } = useApp();
  const members = usePool()
    .members()
    .toSorted((a, b) => Number(a.me) - Number(b.me));
  const [member, setMember] = createSignal(members[0]);
  const [busy, setBusy] = createSignal(false);
  const [failure, setFailure] = createSignal<string>();
  let what!: HTMLSelectElement;

  async function propose(event: Event) {
    event.preventDefault();
    setBusy(true);
    await device
      .ask("propose", { motion: motions(member())[what.value] })
      .then(props.onClose, (error: Error) => setFailure(sentence(error)));
    setBusy(false);
  }

  return (
    <Dialog title={t("Ask the members")} onClose={props.onClose}>
      <form class="stack" onSubmit={propose}>
        <label class="field">
          {t("About whom")}
          <select onChange={(event) => setMember(members[event.target.selectedIndex])}>
            <For each={members}>{(it) => <option>{`@${it.login_name} (${it.display_name})`}</option>}</For>
          </select>
        </label>
        <label class="field">
          {t("What should happen")}
          <select ref={what}>
            <For each={Object.keys(motions(member()))}>{(label) => <option>{label}</option>}</For>
          </select>
        </label>
        <Show when={failure()}>
          <p class="note bad" role="alert" dir="auto">
            {failure()}
          </p>
        </Show>
        <button class="primary" disabled={busy()}>
          {t("Propose")}
        </button>
      </form>
    </Dialog>
  );
}

export function Votes() {
  const pool = usePool();
  const proposals = createProposals();
  const cards = proposalCards(proposals.value);
  const [proposing, setProposing] = createSignal(false);
  const those = (open: boolean) =>
    cards()
      .filter((it) => (it.view().outcome === "open") === open)
      .reverse();
  return (
    <Sheet>
      <Panel
        title={t("Proposals")}
        about={t("What more than half of the members agree to within a week happens, whatever an owner says.")}
        action={
          <button class="primary" disabled={!pool.members().length} onClick={() => setProposing(true)}>
            {t("New proposal")}
          </button>
        }
      >
        <Awaited list={proposals} />
        <Show when={proposals.value()?.length === 0}>
          <p class="empty">
            {t("Nothing has been proposed. To have a message pinned or deleted, open its actions in Talk.")}
          </p>
        </Show>
        <ul class="plain stack" aria-label={t("Proposals")}>
          <For each={[...those(true), ...those(false)]}>
            {(it) => (
              <li tabindex="-1">
                <Proposal proposal={it.view()} />
              </li>
            )}
          </For>
        </ul>
        <Show when={proposing()}>
          <Propose onClose={() => setProposing(false)} />
        </Show>
      </Panel>
    </Sheet>
  );
}
