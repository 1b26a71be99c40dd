// Making a pool, and joining one.

import { Show } from "solid-js";
import { InviteField } from "../account/fields";
import type { KnownPool } from "../api";
import { useApp } from "../context";
import { holdInvite, invite } from "../shell/route";
import { Dialog } from "../ui/Dialog";
import { Field, Form } from "../ui/Form";
import { Waiting } from "../ui/Loaded";
import { Invitation, createInviteCheck } from "./Invitation";

type Props = { onPool(pool: KnownPool): unknown };

export function AddPool(props: Props) {
  const { device, home } = useApp();
  return (
    <>
      <Show when={!home().account?.guest}>
        <Form
          deed="Create pool"
          onSubmit={({ name }) => device.ask("create_pool", { name: name.trim() }).then(props.onPool)}
        >
          <Field label="Pool name" name="name" autocomplete="off" dir="auto" placeholder="Family, Band, Summer trip…" />
        </Form>
        <p class="shell-or muted small">or</p>
      </Show>
      <Form
        deed="Join pool"
        onSubmit={({ invite }) => device.ask("join_pool", { invite: invite.trim() }).then(props.onPool)}
      >
        <InviteField />
      </Form>
    </>
  );
}

/** Any site can send a browser to an invite, and joining tells strangers who one is: so it is asked first. */
export function HeldInvite(props: Props) {
  const { device, home } = useApp();
  const check = createInviteCheck();
  async function join(invite: string) {
    const pool = await device.ask("join_pool", { invite });
    holdInvite(undefined);
    await props.onPool(pool);
  }
  return (
    <Show when={invite()} keyed>
      {(code) => (
        <Dialog title="You are invited" onClose={() => holdInvite(undefined)}>
          <Show when={!check()}>
            <Waiting>Checking the invite…</Waiting>
          </Show>
          <Show when={check()?.problem}>
            <p class="note bad" role="alert">
              {check()?.problem}
            </p>
          </Show>
          <Show when={check() && !check()?.problem}>
            <Form deed="Join" onSubmit={() => join(code)}>
              <Invitation of={check()?.preview} />
              <p>
                Join the pool as <bdi>{home().account?.display_name}</bdi>? Its members will see your name, your devices
                and their network addresses.
              </p>
            </Form>
          </Show>
        </Dialog>
      )}
    </Show>
  );
}
