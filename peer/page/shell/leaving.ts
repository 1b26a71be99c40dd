// The warning before a pool closes with messages that no other device has.

import type { Device } from "../device";
import { t, tn } from "../i18n";

export const onlyHere = (count: number): string =>
  tn(
    count,
    "{count} message is only on this device. Stay online.",
    "{count} messages are only on this device. Stay online.",
  );

/** Returns the warning for the open pool, or "" if nothing would wait or no pool is open. */
export async function leavingWarning(device: Device): Promise<string> {
  const count = await device.ask("undelivered", {}).catch(() => 0);
  return count
    ? tn(
        count,
        "{count} message is only on this device, and cannot be delivered until you open this pool again.",
        "{count} messages are only on this device, and cannot be delivered until you open this pool again.",
      )
    : "";
}

/** Returns the warning before an act after which the open pool never opens here again, or "" if nothing is lost. */
export async function strandingWarning(device: Device): Promise<string> {
  const count = await device.ask("undelivered", {}).catch(() => 0);
  return count
    ? t("Messages, retractions or withdrawals that are only on this device will not be delivered: {count}.", { count })
    : "";
}

/** Returns the warning before an act that takes all of the user's devices out of a pool. */
export async function departureWarning(device: Device): Promise<string> {
  return (await strandingWarning(device)) || t("Messages that only your own devices have will not be delivered.");
}
