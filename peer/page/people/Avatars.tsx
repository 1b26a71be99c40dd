// Avatars with their pictures.

import { type JSX, Show, createMemo } from "solid-js";
import type { DeviceView } from "../api";
import { usePool } from "../context";
import { ownerOf } from "../shell/follow";
import { Avatar } from "../ui/Avatar";
import { createPicture } from "./pictures";

export function AccountAvatar(props: { name: string; account: string }): JSX.Element {
  const picture = createPicture("account", () => props.account);
  return <Avatar name={props.name} id={props.account} picture={picture()} />;
}

/** A former member's account is not known, so their colour follows from the device. */
export function AuthorAvatar(props: { of: DeviceView }): JSX.Element {
  const pool = usePool();
  const account = createMemo(() => ownerOf(pool, props.of.device_id)?.account_id ?? props.of.device_id);
  return <AccountAvatar name={props.of.author} account={account()} />;
}

/** Covers the positioned element that holds it. */
export function PoolPicture(props: { pool: string }): JSX.Element {
  const picture = createPicture("pool", () => props.pool);
  return (
    <Show when={picture()}>
      <img class="ui-picture" src={picture()} alt="" />
    </Show>
  );
}
