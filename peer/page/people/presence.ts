import type { StatusView } from "../api";

const WAYS = { direct: "connected directly", reflexive: "connected through routers", relayed: "connected by a relay" };

export const devicesHere = ({ me, present, linked }: StatusView) =>
  new Set([me.device_id, ...present.map((it) => it.device_id), ...linked]);

/** How a device is reached from this one, in words. */
export function reach(status: StatusView, device: string): string {
  if (device === status.me.device_id) return "this device";
  const path = status.paths.find((it) => it.to.device_id === device);
  if (path) return [WAYS[path.way], `${path.over} ${path.address}`, path.why].filter(Boolean).join(" · ");
  if (status.linked.includes(device)) return "connected";
  if (status.connecting.includes(device)) return "connecting…";
  return status.present.some((it) => it.device_id === device) ? "here, with no link of its own to this device" : "away";
}
