// Making a pool, and joining one.

import { Show } from "solid-js";
import { InviteField } from "../account/fields";
import type { KnownPool } from "../api";
import { useApp } from "../context";
import { t, tx } from "../i18n";
import { holdInvite, invite } from "../shell/route";
import { Dialog } from "../ui/Dialog";
import { type Entered, Field, Form, Tick } from "../ui/Form";
import { Waiting } from "../ui/Loaded";
import { Invitation, createInviteCheck } from "./Invitation";

type Props = { onPool(pool: KnownPool): unknown };

export function AddPool(props: Props) {
  const { device, home, attempt } = useApp();
  async function create({ name, mailbox, files }: Entered) {
    const pool = await device.ask("create_pool", { name: name.trim() });
    // The pool exists either way, and its settings offer the mailbox again.
    if (mailbox) await attempt(device.ask("set_mailbox", { pool: pool.pool_id, on: true }));
    if (files) await attempt(device.ask("set_mailbox_files", { pool: pool.pool_id, on: true }));
    await props.onPool(pool);
  }
  return (
    <>
      <Show when={!home().account?.guest}>
        <Form deed={t("Create pool")} onSubmit={create}>
          <Field
            label={t("Pool name")}
            name="name"
            autocomplete="off"
            dir="auto"
            placeholder={t("Family, Band, Summer trip…")}
          />
          <Tick name="mailbox">{t("Let the server hold messages, encrypted, for members who are offline")}</Tick>
          <Tick name="files">{t("Let it hold photos and files too")}</Tick>
        </Form>
        <p class="shell-or muted small">{t("or")}</p>
      </Show>
      <Form
        deed={t("Join pool")}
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
  const problem = (): string | undefined =>
    check()?.preview?.members === 0
      ? t("This invite only creates an account, and you have one already.")
      : check()?.problem;
  async function join(invite: string) {
    const pool = await device.ask("join_pool", { invite });
    holdInvite(undefined);
    await props.onPool(pool);
  }
  return (
    <Show when={invite()} keyed>
      {(code) => (
        <Dialog title={t("You are invited")} onClose={() => holdInvite(undefined)}>
          <Show when={!check()}>
            <Waiting>{t("Checking the invite…")}</Waiting>
          </Show>
          <Show when={problem()}>
            <p class="note bad" role="alert" dir="auto">
              {problem()}
            </p>
          </Show>
          <Show when={check() && !problem()}>
            <Form deed={t("Join")} onSubmit={() => join(code)}>
              <Invitation of={check()?.preview} />
              <p>
                {tx(
                  "Join the pool as {name}? Its members will see your name, your devices and their network addresses.",
                  { name: <bdi>{home().account?.display_name}</bdi> },
                )}
              </p>
            </Form>
          </Show>
        </Dialog>
      )}
    </Show>
  );
}
