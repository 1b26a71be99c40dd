/** Returns whether a link's host is an address that leads to the machine that opens it. */
export const namesLoopback = (link: string): boolean =>
  /^\w+:\/\/(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])([:/?#]|$)/i.test(link);
