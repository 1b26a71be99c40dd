// Whether this tab and its network are fit. A page can find out less than `rockpool doctor`, and nothing about its NAT's kind.

import type { Check, TabMeasurements } from "../../page/api";
import { bytes, t } from "../../page/i18n";

const GATHERING_MS = 5_000;
const CLOCK_OFF_MS_MAX = 60_000;
const ROOM_BYTES_MIN = 256 << 20;

const check = (
  name: string,
  met: boolean,
  otherwise: Check["verdict"],
  found: string,
  means: string,
  advice: string,
): Check => ({ name, verdict: met ? "met" : otherwise, found, value: null, means, advice: met ? null : advice });

/** The kinds of candidates that this browser finds. */
async function gather(iceServers: RTCIceServer[]) {
  const connection = new RTCPeerConnection({ iceServers });
  const kinds = new Set<string | null>();
  connection.createDataChannel("doctor");
  await connection.setLocalDescription();
  await new Promise((done) => {
    connection.onicecandidate = ({ candidate }) => (candidate ? kinds.add(candidate.type) : done(null));
    setTimeout(done, GATHERING_MS);
  });
  connection.close();
  return kinds;
}

export async function examine(asked: Promise<TabMeasurements>) {
  const found = await asked.catch(() => undefined);
  const { quota = 0, usage = 0 } = await navigator.storage.estimate();
  const checks = [
    check(
      "cluster",
      !!found,
      "not_met",
      found ? t("answers in {count} ms", { count: found.round_trip_ms }) : t("does not answer"),
      t("logging in, joining, and finding other devices"),
      t("see whether this device is online, then ask the operator"),
    ),
    check(
      "room",
      quota - usage >= ROOM_BYTES_MIN,
      "weak",
      t("{part} used of {total}", { part: bytes(usage), total: bytes(quota) }),
      t("messages and downloads are kept in the browser's storage"),
      t("delete downloads that you have saved"),
    ),
  ];
  if (found) {
    const kinds = await gather(found.servers);
    const off = Math.abs(found.ahead_ms);
    const way = (name: string, scheme: string, kind: string, means: string) =>
      found.servers.some(({ urls }) => String(urls).includes(scheme))
        ? check(
            name,
            kinds.has(kind),
            "weak",
            kinds.has(kind) ? t("answers") : t("does not answer"),
            means,
            t("try another network, or tell the operator"),
          )
        : check(name, false, "unknown", t("the server offers none"), means, t("ask the operator for one"));
    checks.push(
      check(
        "clock",
        off <= CLOCK_OFF_MS_MAX,
        "not_met",
        t("{seconds} s from the server's", { seconds: Math.round(off / 100) / 10 }),
        t("the times of your messages"),
        t("let this device set its clock by itself"),
      ),
      way("stun", "stun", "srflx", t("links to devices in other networks")),
      way("relay", "turn", "relay", t("links where routers allow no direct one")),
    );
  }
  return { fit: checks.every(({ verdict }) => verdict !== "not_met"), checks };
}
