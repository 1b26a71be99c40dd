// What the invite that the page holds is for, which is asked before the user is.

import { type Accessor, type JSX, Show, createResource } from "solid-js";
import { ApiError, type InvitePreview } from "../api";
import { useApp } from "../context";
import { tn, tx } from "../i18n";
import { invite } from "../shell/route";
import { sentence } from "../ui/sentence";

/** With neither `preview` nor `problem` the cluster could not say, and joining will tell. */
export type InviteCheck = { code: string; preview?: InvitePreview | null; problem?: string };

const REFUSALS: string[] = ["not_found", "invalid", "denied"];

/** Returns the check of the held invite, or `undefined` while there is no answer. */
export function createInviteCheck(): Accessor<InviteCheck | undefined> {
  const { device } = useApp();
  const [check] = createResource(invite, async (code): Promise<InviteCheck> => {
    try {
      return { code, preview: await device.ask("preview_invite", { invite: code }) };
    } catch (error) {
      return error instanceof ApiError && REFUSALS.includes(error.code) ? { code, problem: sentence(error) } : { code };
    }
  });
  return () => (check.latest?.code === invite() ? check.latest : undefined);
}

export function Invitation(props: { of?: InvitePreview | null }): JSX.Element {
  return (
    <Show when={props.of?.members ? props.of : undefined} keyed>
      {({ pool, inviter, members }) => (
        <p class="note">
          {inviter
            ? tx("{name} (@{login}) invites you to {pool}, which has {members}.", {
                name: <bdi>{inviter.name}</bdi>,
                login: <bdi>{inviter.login_name}</bdi>,
                pool: (
                  <strong>
                    <bdi>{pool}</bdi>
                  </strong>
                ),
                members: tn(members, "{count} member", "{count} members"),
              })
            : tx("You are already in {pool}, which has {members}.", {
                pool: (
                  <strong>
                    <bdi>{pool}</bdi>
                  </strong>
                ),
                members: tn(members, "{count} member", "{count} members"),
              })}
        </p>
      )}
    </Show>
  );
}
