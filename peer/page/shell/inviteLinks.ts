// What the page needs to know of an invite link. The device parses it (peer/device/src/client/invite.rs).

/** The query that a link to a pool without guests leaves in the address bar. It leads to signing up. */
const NO_GUESTS = "?account";

const unwrapped = (pasted: string) => pasted.replace(/[\s>]/g, "");

/** Returns whether pasted text has an invite, and not only a cluster's address. */
export const hasInvite = (pasted: string): boolean => /(\/|%(25)?2F|_)invite(\/|%(25)?2F|_)/i.test(unwrapped(pasted));

/** Returns whether a pasted invite, or the link that opened the page, is for a pool that admits no guests. */
export const needsAccount = (invite: string): boolean =>
  location.search === NO_GUESTS || /account(#|%(25)?23|\*)/.test(unwrapped(invite));

/** Removes the cluster's address, which only the program needs, from the address bar. */
export function dropClusterQuery(): void {
  if (!location.search.startsWith("?cluster")) return;
  const query = /(,|%2C)account$/i.test(location.search) ? NO_GUESTS : "";
  history.replaceState(history.state, "", `${location.pathname}${query}${location.hash}`);
}
