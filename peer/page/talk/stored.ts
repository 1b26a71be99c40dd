import { createEffect, createSignal } from "solid-js";
import { usePool } from "../context";
import { ifAllowed } from "../ui/remembered";

export function storageKey(name: string) {
  const pool = usePool();
  return `rockpool.talk/${pool.status().me.device_id}/${pool.id}/${name}`;
}

/** A signal that the browser keeps for this device and pool. Where it refuses to, the page alone does. */
export function createStored<T>(storage: "localStorage" | "sessionStorage", name: string, first: T) {
  const key = storageKey(name);
  const [value, set] = createSignal<T>(ifAllowed(() => JSON.parse(window[storage].getItem(key)!)) ?? first);
  createEffect(() => ifAllowed(() => window[storage].setItem(key, JSON.stringify(value()))));
  return [value, set] as const;
}
