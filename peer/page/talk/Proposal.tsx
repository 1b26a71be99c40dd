// A question to the members, how it stands, and one's own vote.

import { Show, createSignal } from "solid-js";
import type { MotionText, ProposalView, RoleName } from "../api";
import { useApp } from "../context";
import { moment, t, tx } from "../i18n";
import { jumpTo } from "./state";
import { ROLE_NAMES } from "../people/roles";

const OUTCOMES = { open: t("Voting"), passed: t("Passed"), rejected: t("Rejected"), expired: t("Expired") };

function describe({ by, motion }: ProposalView) {
  const name = <bdi>{by}</bdi>;
  const bold = (person: string) => (
    <strong>
      <bdi>{person}</bdi>
    </strong>
  );
  if ("ban" in motion) return tx("{name} proposes to ban {person}", { name, person: bold(motion.ban.person) });
  if ("pardon" in motion)
    return tx("{name} proposes to end the ban of {person}", { name, person: bold(motion.pardon.person) });
  if ("role" in motion) {
    const role = ROLE_NAMES[motion.role.role as RoleName] ?? motion.role.role;
    return tx("{name} proposes to make {person} {role}", { name, person: bold(motion.role.person), role });
  }
  return "retract" in motion
    ? tx("{name} proposes to delete a message", { name })
    : tx("{name} proposes to pin a message", { name });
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
        <p class="grow">{describe(it())}</p>
        <span class="badge" classList={{ warn: isOpen(), good: it().outcome === "passed" }}>
          {OUTCOMES[it().outcome]}
        </span>
      </div>
      <Show when={(it().words || isOpen()) && subject(it().motion)}>
        {(id) => (
          <button class="talk-quote" onClick={() => jumpTo(id())}>
            <bdi>{it().words ?? <i>{t("Its text is not on this device")}</i>}</bdi>
          </button>
        )}
      </Show>
      <div class="talk-tally" aria-hidden="true">
        <span class="good" style={{ width: share(it().yes) }} />
        <span class="bad" style={{ width: share(it().no) }} />
      </div>
      <p class="muted small">
        {t("{yes} yes, {no} no; it takes {majority} of {electorate}.", {
          yes: it().yes,
          no: it().no,
          majority: it().majority,
          electorate: it().electorate,
        })}
        {it().my_vote !== null && ` ${it().my_vote ? t("You voted yes.") : t("You voted no.")}`}
        {isOpen() && ` ${t("Closes {time}.", { time: moment(it().closes_at_ms) })}`}
      </p>
      <Show when={isOpen() && it().my_vote === null}>
        <div class="row">
          <button disabled={voting()} onClick={[vote, true]}>
            {t("Vote yes")}
          </button>
          <button disabled={voting()} onClick={[vote, false]}>
            {t("Vote no")}
          </button>
          <span class="muted small">{t("A vote is public, and stays.")}</span>
        </div>
      </Show>
    </div>
  );
}
