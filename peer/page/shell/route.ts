// Where on the page one is: `#/talk`. An invite, `#/invite/CODE`, is a secret and leaves the address bar at once.

import { createSignal } from "solid-js";
import { dropClusterQuery } from "./inviteLinks";

const [route, setRoute] = createSignal("talk");
const [invite, setInvite] = createSignal<string>();
export { invite, route };

/** Keeps an invite until it is used or refused. This entry of the history has it too, so that a reload doesn't lose it. */
export function holdInvite(code: string | undefined) {
  history.replaceState({ invite: code }, "", `#/${route()}`);
  setInvite(code);
}

export function go(path: string) {
  location.hash = `/${path}`;
  setRoute(path);
}

export function followAddress() {
  const read = () => {
    const [, path = "talk", rest] = location.hash.match(/^#\/([a-z]+)(?:\/(.+))?/) ?? [];
    if (path === "invite") holdInvite(rest);
    else setRoute(path);
  };
  dropClusterQuery();
  setInvite(history.state?.invite);
  addEventListener("hashchange", read);
  read();
}
