// Where on the page one is: `#/talk`. An invite, `#/invite/CODE`, is a secret and leaves the address bar at once.

import { createSignal } from "solid-js";
import { dropClusterQuery } from "./inviteLinks";
import { ifAllowed } from "../ui/remembered";

const INVITE_KEY = "rockpool.invite";

const [route, setRoute] = createSignal("talk");
const [invite, setInvite] = createSignal<string>();
export { invite, route };

/** Keeps an invite until it is used or refused. The session storage has it too, so that a reload doesn't lose it. */
export function holdInvite(code: string | undefined) {
  ifAllowed(() => (code ? sessionStorage.setItem(INVITE_KEY, code) : sessionStorage.removeItem(INVITE_KEY)));
  setInvite(code);
}

export function go(path: string) {
  location.hash = `/${path}`;
  setRoute(path);
}

export function followAddress() {
  const read = () => {
    const [, path = "talk", rest] = location.hash.match(/^#\/([a-z]+)(?:\/(.+))?/) ?? [];
    if (path !== "invite") return setRoute(path);
    history.replaceState(null, "", `#/${route()}`);
    holdInvite(rest);
  };
  dropClusterQuery();
  setInvite(ifAllowed(() => sessionStorage.getItem(INVITE_KEY)) ?? undefined);
  addEventListener("hashchange", read);
  read();
}
