// What to hand out to users, and what would keep them from connecting.

import { type JSX, Show } from "solid-js";
import type { UserAccess } from "./api";
import { Copyable, Panel } from "./parts";

const isLoopback = (url: string) => /^\w+:\/\/(localhost|127[.\d]+|\[::1\])[:/]/.test(url);

function iceWarning({ stun, turn }: UserAccess): string | undefined {
  if (turn) return undefined;
  return stun
    ? "This node announces no TURN server, so devices behind strict NATs can’t reach each other. Name one with --ice-servers."
    : "This node announces neither a STUN nor a TURN server, so devices in different networks can rarely reach each other. " +
        "Start it with --stun 0.0.0.0:3478, and name a TURN server with --ice-servers.";
}

export function UserAddresses(props: { access: UserAccess }): JSX.Element {
  return (
    <Panel title="Addresses for users" hint="Hand these out. They are not secret.">
      <Show
        when={props.access.web_url}
        fallback={<p class="muted small">This node serves no browsers. Start it with --web to change that.</p>}
      >
        {(url) => (
          <>
            <p class="small">For browsers{isLoopback(url()) && ", on the node’s own machine only (see --web)"}:</p>
            <Copyable name="Address for browsers" text={url()} />
          </>
        )}
      </Show>
      <p class="small">
        For the program <code>rockpool</code>
        {isLoopback(props.access.address) && ", on the node’s own machine only (see --grpc and --advertise)"}:
      </p>
      <Copyable name="Address for the program" text={props.access.address} />
      <Show when={iceWarning(props.access)}>{(text) => <p class="note warn">{text()}</p>}</Show>
    </Panel>
  );
}
