import { type Accessor, createComputed, createEffect, createSignal } from "solid-js";
import type { DeviceView } from "../api";
import type { Pool } from "../context";
import { watched } from "../ui/watched";
import { ownerOf } from "./follow";
import { UNREAD_SHOWN_MAX } from "./limits";

/** How much others have said or offered since the conversation was last in sight; empty if nothing. */
export function createUnread(pool: Accessor<Pool | undefined>, talking: Accessor<boolean>): Accessor<string> {
  const hidden = watched(() => document.hidden, document, "visibilitychange");
  const reading = () => talking() && !hidden();
  const [count, setCount] = createSignal(0);
  createEffect(() => reading() && setCount(0));
  createComputed(() => {
    const open = pool();
    setCount(0);
    if (!open) return;
    const heard = (from: DeviceView & { muted: boolean }) => {
      if (!reading() && !from.muted && !from.this_device && !ownerOf(open, from.device_id)?.me) setCount(count() + 1);
    };
    open.on("message", heard);
    open.on("offer", heard);
  });
  return () => (count() > UNREAD_SHOWN_MAX ? `${UNREAD_SHOWN_MAX}+` : `${count() || ""}`);
}
