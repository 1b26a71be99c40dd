// Where on the page one is: `#/talk`. An invite, `#/invite/CODE`, is a secret and leaves the address bar at once.

import { createSignal } from "solid-js";

const [route, setRoute] = createSignal("talk");
const [invite, setInvite] = createSignal<string>();
export { invite, route };

/** Stands in a link to a pool that takes accounts only, so that it leads to signing up. */
export const NO_GUESTS = "?account";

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
  setInvite(history.state?.invite);
  addEventListener("hashchange", read);
  read();
}
