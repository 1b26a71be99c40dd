import type { StatusView } from "../api";
import { t } from "../i18n";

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
  const path = status.paths.find((it) => it.to.device_id === device);
  if (path) return [WAYS[path.way], `${path.over} ${path.address}`, path.why].filter(Boolean).join(" · ");
  if (status.linked.includes(device)) return t("connected");
  if (status.connecting.includes(device)) return t("connecting…");
  return status.present.some((it) => it.device_id === device)
    ? t("online, with no direct link to this device")
    : t("offline");
}
