// An invite to create an account, as a link and a QR code.

import { type JSX, Show, createSignal } from "solid-js";
import { moment } from "../../proto/pages/format";
import { ask, createAction } from "./api";
import { Copyable, Dialog, Problem } from "./parts";

type Invite = { link: string; expires_at_us: number; qr: boolean[][] };

const squares = (rows: boolean[][]): string =>
  rows.flatMap((row, y) => row.map((dark, x) => (dark ? `M${x} ${y}h1v1h-1z` : ""))).join("");

export function InviteButton(): JSX.Element {
  const [invite, setInvite] = createSignal<Invite>();
  const create = createAction(() => ask<Invite>("POST", "invites").then(setInvite));
  return (
    <>
      <button class="primary" onClick={create.run}>
        Invite somebody
      </button>
      <Problem text={create.error()} />
      <Show when={invite()} keyed>
        {({ link, expires_at_us, qr }) => (
          <Dialog title="Invite somebody" close={() => setInvite()}>
            <svg class="qr" role="img" aria-label="The invite as a QR code" viewBox={`0 0 ${qr.length} ${qr.length}`}>
              <path d={squares(qr)} />
            </svg>
            <p>It creates one account, until {moment(expires_at_us / 1000)}.</p>
            <Copyable name="The invite" text={link} />
            <button onClick={() => setInvite()}>Close</button>
          </Dialog>
        )}
      </Show>
    </>
  );
}
