import { type Accessor, createComputed, createEffect, createSignal } from "solid-js";
import type { DeviceView } from "../api";
import type { Pool } from "../context";
import { watched } from "../ui/watched";
import { ownerOf } from "./follow";
import { UNREAD_SHOWN_MAX } from "./limits";

/** How far the user had read before this device was linked. The position may arrive before or after those messages. */
export const [readBeforeLinkingMs, setReadBeforeLinkingMs] = createSignal(0);

/** How much others have said or offered since the conversation was last in sight; empty if nothing. */
export function createUnread(pool: Accessor<Pool | undefined>, talking: Accessor<boolean>): Accessor<string> {
  const hidden = watched(() => document.hidden, document, "visibilitychange");
  const reading = () => talking() && !hidden();
  const [times, setTimes] = createSignal<number[]>([]);
  const count = (): number => times().filter((at_ms) => at_ms > readBeforeLinkingMs()).length;
  createEffect(() => reading() && setTimes([]));
  createComputed(() => {
    const open = pool();
    setTimes([]);
    setReadBeforeLinkingMs(0);
    if (!open) return;
    const heard = (from: DeviceView & { muted: boolean; at_ms: number }) => {
      if (!reading() && !from.muted && !from.this_device && !ownerOf(open, from.device_id)?.me)
        setTimes((all) => [...all, from.at_ms].sort((a, b) => b - a).slice(0, UNREAD_SHOWN_MAX + 1));
    };
    open.on("message", heard);
    open.on("offer", heard);
  });
  return () => (count() > UNREAD_SHOWN_MAX ? `${UNREAD_SHOWN_MAX}+` : `${count() || ""}`);
}
