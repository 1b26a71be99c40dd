// The warning before a pool closes with messages that no other device has.

import { counted } from "../../../proto/pages/format";
import type { Device } from "../device";

export const onlyHere = (count: number): string =>
  `${counted(count, "message")} ${count === 1 ? "is" : "are"} only on this device`;

/** Returns the warning for the open pool, or "" if nothing would wait or no pool is open. */
export async function leavingWarning(device: Device): Promise<string> {
  const count = await device.ask("undelivered", {}).catch(() => 0);
  return count ? `${onlyHere(count)}, and cannot be delivered until you open this pool again.` : "";
}
