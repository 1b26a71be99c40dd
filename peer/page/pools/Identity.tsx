// What owners decide about the pool itself: its name, its picture and its end.

import { type JSX, Show } from "solid-js";
import { useApp, usePool } from "../context";
import { t, tx } from "../i18n";
import { PictureField } from "../people/PictureField";
import { RANK, useRank } from "../people/roles";
import { go } from "../shell/route";
import { fold } from "../text/fold";
import { type Entered, Field, Form } from "../ui/Form";
import { Opens, Panel } from "../ui/Sheet";

export function PoolIdentity(): JSX.Element {
  const [app, pool, rank] = [useApp(), usePool(), useRank()];
  async function rename({ name }: Entered) {
    await app.device.ask("rename_pool", { pool: pool.id, name });
    await app.refresh();
    app.notify(t("The pool is renamed."));
  }
  return (
    <Show when={rank() === RANK.owner}>
      <Panel title={t("Name and picture")} about={t("Every member sees them.")}>
        <PictureField of="pool" id={pool.id} name={pool.status().pool} />
        <Form deed={t("Rename pool")} onSubmit={rename}>
          <Field label={t("Name of this pool")} name="name" value={pool.status().pool} autocomplete="off" dir="auto" />
        </Form>
      </Panel>
    </Show>
  );
}

export function PoolDeletion(): JSX.Element {
  const [app, pool, rank] = [useApp(), usePool(), useRank()];
  async function remove({ name }: Entered) {
    if (fold(name.trim()) !== fold(pool.status().pool)) throw new Error(t("That is not the name of this pool."));
    await app.device.ask("delete_pool", { pool: pool.id });
    go("talk");
    await app.refresh();
    app.notify(t("The pool is deleted."));
  }
  const form = () => (
    <Form deed={t("Delete it for everybody")} onSubmit={remove}>
      <p>
        {tx(
          "This removes every member from {pool} and ends its invites. It can't be undone. What the members' devices hold is not erased.",
          { pool: <bdi>{pool.status().pool}</bdi> },
        )}
      </p>
      <p>{t("Messages and retractions that a member has not received yet will never arrive.")}</p>
      <Field label={t("Type the pool's name")} name="name" autocomplete="off" dir="auto" />
    </Form>
  );
  return (
    <Show when={rank() === RANK.owner}>
      <Panel
        title={t("Deleting")}
        about={t("The pool ends for all its members. You must be its only owner.")}
        action={
          <Opens button={t("Delete pool")} class="danger">
            {form}
          </Opens>
        }
      />
    </Show>
  );
}
