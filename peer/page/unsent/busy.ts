// Which attachments are being recorded, reviewed or offered. Web Locks tell the browser's other windows.

import { createSignal, onCleanup } from "solid-js";

export interface Busy {
  /** Marks an attachment until the returned function is called, or the pool closes. */
  hold(id: string): () => void;
  isHere(id: string): boolean;
  isAnywhere(id: string): Promise<boolean>;
}

export function createBusy(): Busy {
  const [holds, setHolds] = createSignal<{ id: string; release(): void }[]>([]);
  onCleanup(() => holds().forEach((it) => it.release()));
  return {
    hold(id) {
      let release = () => {};
      const released = new Promise<void>((resolve) => (release = resolve));
      navigator.locks?.request(id, { mode: "shared" }, () => released).catch(() => {});
      const hold = { id, release };
      setHolds((all) => [...all, hold]);
      return () => (release(), setHolds((all) => all.filter((it) => it !== hold)));
    },
    isHere: (id) => holds().some((it) => it.id === id),
    isAnywhere: async (id) => !!(await navigator.locks?.query())?.held?.some((it) => it.name === id),
  };
}
