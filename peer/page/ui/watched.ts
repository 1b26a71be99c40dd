import { type Accessor, createSignal, onCleanup } from "solid-js";

/** Something about the browser that is read anew after each of these events. */
export function watched<T>(read: () => T, target: EventTarget, ...events: string[]): Accessor<T> {
  const [value, setValue] = createSignal(read());
  const update = () => setValue(read);
  for (const name of events) {
    target.addEventListener(name, update);
    onCleanup(() => target.removeEventListener(name, update));
  }
  return value;
}
