// The wording of why a device cannot be reached, and of what helps.

import type { Obstacle, StatusView, UnreachableDevice } from "../api";
import { t } from "../i18n";

export const ASK_FOR_RELAY = t("Ask the operator to turn the relay on with “{setup}”.", {
  setup: "rockpool-node setup",
});

const OBSTACLES: Record<Obstacle, [cause: string, remedy: string]> = {
  no_cluster: [t("The server can't be reached."), t("Try again when it is back.")],
  not_admitted: [
    t("The pool has not admitted one of the two devices."),
    t("After a restore of the server, new devices wait until the pool resumes."),
  ],
  no_answer: [t("Their device does not answer."), t("It may be asleep or offline. Ask them to open the pool again.")],
  no_servers: [t("No direct path works, and the server offers no STUN or relay."), ASK_FOR_RELAY],
  no_relay: [t("No direct path works, and the server offers no relay."), ASK_FOR_RELAY],
  relay_refused: [
    t("No direct path works, and this pool refuses relay servers."),
    t("Try another network, or ask an owner to allow them under Settings."),
  ],
  no_path: [
    t("Neither a direct path nor the relay works."),
    t("Try another network, or run the connection check on both devices."),
  ],
};

export const unreachable = (status?: StatusView): UnreachableDevice[] => status?.problem?.unreachable ?? [];

export const isUnreachable = (status: StatusView, device: string): boolean =>
  unreachable(status).some((it) => it.device_id === device);

export const isRelayed = (status: StatusView, device: string): boolean =>
  status.paths.some((it) => it.to.device_id === device && it.way === "relayed");

function outlook({ through, by_mailbox }: UnreachableDevice) {
  if (through) return t("Messages go through {name}.", { name: through.author });
  return by_mailbox
    ? t("Messages go through the mailbox, and files only if it holds files.")
    : t("Messages and files may not arrive.");
}

export function explain(device: UnreachableDevice): { who: string; why: string; remedy: string } {
  const [cause, remedy] = OBSTACLES[device.obstacle];
  const who = t("Can't reach {author} on {device}.", { author: device.author, device: device.device });
  return { who, why: `${cause} ${outlook(device)}`, remedy };
}
