import type { StatusView } from "../api";
import { someOf, t } from "../i18n";
import { isRelayed, isUnreachable } from "./reachability";

const NAMED_MAX = 3;

const WAYS = {
  direct: t("connected directly"),
  reflexive: t("connected through routers"),
  relayed: t("connected by a relay"),
};

export const devicesHere = ({ me, present, linked }: StatusView) =>
  new Set([me.device_id, ...present.map((it) => it.device_id), ...linked]);

/** How a device is reached from this one, in words. */
export function reach(status: StatusView, device: string): string {
  if (device === status.me.device_id) return t("this device");
  if (isUnreachable(status, device)) return t("can't be reached");
  const path = status.paths.find((it) => it.to.device_id === device);
  if (path) return [WAYS[path.way], `${path.over} ${path.address}`, path.why].filter(Boolean).join(" · ");
  if (status.linked.includes(device)) return t("connected");
  if (status.connecting.includes(device)) return t("connecting…");
  return status.present.some((it) => it.device_id === device)
    ? t("online, with no direct link to this device")
    : t("offline");
}

/** Whether a person with these devices is online, and `"unreachable"` if none of those that are has a link. */
export function presenceOf(status: StatusView, devices: { device_id: string }[]): "online" | "unreachable" | "offline" {
  const all = devicesHere(status);
  const here = devices.filter((it) => all.has(it.device_id));
  if (!here.length) return "offline";
  return here.every((it) => isUnreachable(status, it.device_id)) ? "unreachable" : "online";
}

/** Who else is here, in one line. */
export function company(status: StatusView): string {
  const others = status.present.filter((it) => it.device_id !== status.me.device_id);
  const people = (has: (device: string) => boolean) =>
    [...new Set(others.filter((it) => has(it.device_id)).map((it) => it.author))].sort();
  const named = (names: string[]) => ({ names: someOf(names.slice(0, NAMED_MAX), names.length) });
  const online = people((it) => !isUnreachable(status, it));
  const cutOff = people((it) => isUnreachable(status, it)).filter((it) => !online.includes(it));
  const relayed = people((it) => isRelayed(status, it));
  const parts = [
    cutOff.length && t("Can't reach {names}", named(cutOff)),
    online.length && t("Online: {names}", named(online)),
    relayed.length && t("By a relay: {names}", named(relayed)),
  ];
  return parts.filter(Boolean).join(" · ") || t("Nobody else is online");
}
