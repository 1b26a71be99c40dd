// A question to the members, how it stands, and one's own vote.

import { Show, createSignal } from "solid-js";
import { moment } from "../../../proto/pages/format";
import type { MotionText, ProposalView } from "../api";
import { useApp } from "../context";
import { jumpTo } from "./state";

const OUTCOMES = { open: "Open", passed: "Passed", rejected: "Rejected", expired: "Expired" };

function deed(motion: MotionText) {
  if ("ban" in motion)
    return (
      <>
        ban <bdi>{motion.ban.person}</bdi>
      </>
    );
  if ("pardon" in motion)
    return (
      <>
        end the ban of <bdi>{motion.pardon.person}</bdi>
      </>
    );
  if ("role" in motion)
    return (
      <>
        make <bdi>{motion.role.person}</bdi> {motion.role.role}
      </>
    );
  return "retract" in motion ? "take back a message" : "announce a message";
}

const subject = (motion: MotionText) =>
  ("retract" in motion ? motion.retract : "announce" in motion ? motion.announce : undefined)?.message;

export function Proposal(props: { proposal: ProposalView }) {
  const app = useApp();
  const it = () => props.proposal;
  const isOpen = () => it().outcome === "open";
  const share = (votes: number) => `${(100 * votes) / it().electorate}%`;
  const [voting, setVoting] = createSignal(false);

  async function vote(yes: boolean, event: MouseEvent) {
    // The buttons are about to go.
    (event.target as HTMLElement).parentElement?.closest<HTMLElement>("[tabindex]")?.focus();
    setVoting(true);
    await app.attempt(app.device.ask("vote", { proposal: it().number, yes }));
    setVoting(false);
  }

  return (
    <div class="card talk-proposal">
      <div class="row">
        <p class="grow">
          <bdi>{it().by}</bdi> proposes to <strong>{deed(it().motion)}</strong>
        </p>
        <span class="badge" classList={{ warn: isOpen(), good: it().outcome === "passed" }}>
          {OUTCOMES[it().outcome]}
        </span>
      </div>
      <Show when={(it().words || isOpen()) && subject(it().motion)}>
        {(id) => (
          <button class="talk-quote" onClick={() => jumpTo(id())}>
            <bdi>{it().words ?? <i>Its words are not on this device</i>}</bdi>
          </button>
        )}
      </Show>
      <div class="talk-tally" aria-hidden="true">
        <span class="good" style={{ width: share(it().yes) }} />
        <span class="bad" style={{ width: share(it().no) }} />
      </div>
      <p class="muted small">
        {it().yes} yes, {it().no} no; it takes {it().majority} of {it().electorate}.
        {it().my_vote !== null && ` You voted ${it().my_vote ? "yes" : "no"}.`}
        {isOpen() && ` Closes ${moment(it().closes_at_ms)}.`}
      </p>
      <Show when={isOpen() && it().my_vote === null}>
        <div class="row">
          <button disabled={voting()} onClick={[vote, true]}>
            Vote yes
          </button>
          <button disabled={voting()} onClick={[vote, false]}>
            Vote no
          </button>
          <span class="muted small">A vote is public, and stays.</span>
        </div>
      </Show>
    </div>
  );
}
