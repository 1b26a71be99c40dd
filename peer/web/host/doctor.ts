// Whether this tab and its network are fit. A page can find out less than `rockpool doctor`, and nothing about its NAT's kind.

import type { Check, TabMeasurements } from "../../page/api";
import { bytes, t } from "../../page/i18n";
import { ASK_FOR_RELAY } from "../../page/people/reachability";
import { namesLoopback } from "../../page/text/loopback";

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

/** Checks STUN and the relay. With neither, no device in another network can be reached. */
async function checkWays({ servers, has_pipes }: TabMeasurements) {
  const kinds = await gather(servers);
  const [hasStun, hasRelay] = [kinds.has("srflx"), kinds.has("relay") || has_pipes];
  // A server on this machine has no devices in other networks.
  const isLocal = namesLoopback(location.href);
  const lacking = hasStun || hasRelay || isLocal ? "weak" : "not_met";
  const way = (name: string, scheme: string, works: boolean, means: string) =>
    works || servers.some(({ urls }) => urls.some((url) => url.startsWith(scheme)))
      ? check(
          name,
          works,
          lacking,
          works ? t("answers") : t("does not answer"),
          means,
          t("try another network, or tell the operator"),
        )
      : check(name, false, isLocal ? "unknown" : lacking, t("the server offers none"), means, ASK_FOR_RELAY);
  return [
    way("stun", "stun", hasStun, t("links to devices in other networks")),
    way("relay", "turn", hasRelay, t("links where routers allow no direct one")),
  ];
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
    const off = Math.abs(found.ahead_ms);
    checks.push(
      check(
        "clock",
        off <= CLOCK_OFF_MS_MAX,
        "not_met",
        t("{seconds} s from the server's", { seconds: Math.round(off / 100) / 10 }),
        t("the times of your messages"),
        t("let this device set its clock by itself"),
      ),
      ...(await checkWays(found)),
    );
  }
  return { fit: checks.every(({ verdict }) => verdict !== "not_met"), checks };
}
