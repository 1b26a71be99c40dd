// Preferences of this browser. Its storage may be forbidden or full; then they last as long as the page.

import { createSignal } from "solid-js";

/** A signal that outlives the page. */
export function remembered(name: string) {
  const key = `rockpool.${name}`;
  const [value, setValue] = createSignal(ifAllowed(() => localStorage.getItem(key)));
  const remember = (text: string) => {
    setValue(text);
    ifAllowed(() => localStorage.setItem(key, text));
  };
  return [value, remember] as const;
}

export function ifAllowed<T>(use: () => T): T | null {
  try {
    return use();
  } catch {
    return null;
  }
}
