// From the counters of two moments to rates.

import type { OwnLink } from "../api";

/** All connections to one device. Rates are bytes a second. */
export type Traffic = Pick<OwnLink, "way" | "over" | "address" | "why"> & { up: number; down: number };

export function traffic(now: OwnLink[], before: OwnLink[], seconds: number): Map<string, Traffic> {
  const byDevice = new Map<string, Traffic>();
  for (const link of now) {
    const { device_id } = link.to;
    const earlier = before.find((it) => it.to.device_id === device_id && it.files === link.files) ?? link;
    const sum = byDevice.get(device_id) ?? { ...link, up: 0, down: 0 };
    // A connection that was made anew counts from nothing.
    sum.up += Math.max(link.sent_bytes - earlier.sent_bytes, 0) / seconds;
    sum.down += Math.max(link.received_bytes - earlier.received_bytes, 0) / seconds;
    byDevice.set(device_id, sum);
  }
  return byDevice;
}
