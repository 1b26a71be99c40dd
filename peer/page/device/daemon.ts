// The device that is the program `rockpool web`, which has served this page. Its door is peer/src/web/door.rs.

import type { EnterReply } from "../api";
import type { Device } from ".";
import { t } from "../i18n";
import { Lines } from "./lines";
import { fileWays } from "./uploads";

const SECRET = "x-rockpool-secret";
const GONE = t('Rockpool no longer runs on this computer. Run "rockpool web" to start it again.');
const REFUSED = t("Rockpool has too many pages open. Close some of its tabs, then load this one again.");

/** Rejects with a sentence for people. */
export async function connect(): Promise<Device> {
  const { secret } = await enter();
  const socket = new WebSocket(`ws://${location.host}/lines`, ["rockpool", secret]);
  const lines = new Lines((line) => socket.send(line));
  socket.onmessage = ({ data }) => lines.receive(data);
  socket.onclose = () => lines.close(GONE);
  await new Promise((opened, reject) => {
    socket.onopen = opened;
    socket.onerror = () => reject(new Error(REFUSED));
  });
  const request = (path: string, init?: RequestInit) => {
    const headers = new Headers(init?.headers);
    headers.set(SECRET, secret);
    return fetch(path, { ...init, headers });
  };
  return { ask: lines.ask, lost: lines.lost, ...fileWays(lines.ask, request) };
}

/** Shows the token of the address, or what an earlier one was exchanged for. */
async function enter(): Promise<EnterReply> {
  const token = new URLSearchParams(location.search).get("token")?.replace(/\W/g, "") ?? "";
  history.replaceState(history.state, "", location.pathname + location.hash);
  const headers = { "x-rockpool-token": token, [SECRET]: localStorage.getItem(SECRET) ?? "" };
  const response = await fetch("/enter", { method: "POST", headers }).catch(() => Promise.reject(new Error(GONE)));
  if (!response.ok) throw new Error(await response.text());
  const given: EnterReply = await response.json();
  localStorage.setItem(SECRET, given.secret);
  return given;
}
