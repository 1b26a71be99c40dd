// Asking the node. The ticket stays in this tab's session storage, which no other port of the host can read.

import { createEffect, createSignal, on, onCleanup } from "solid-js";
import { createStore, reconcile } from "solid-js/store";

export type Backup = {
  taken_at_us: number;
  by_node: number;
  bytes: number;
  took_us: number;
  fingerprint: string | null;
};
export type BackupSchedule = {
  destination: string;
  encrypted: boolean;
  full_every_seconds: number;
  keep_seconds: number;
  errors: string[];
};
export type Member = {
  id: number;
  role: string;
  grpc: string;
  pg: string;
  http: string;
  version: string | null;
  error: string | null;
  /** Why a stateless member can't use the database. */
  store_problem?: string | null;
  backups: Backup[];
};
export type UserAccess = {
  address: string;
  web_url: string | null;
  stun: boolean;
  turn: boolean;
  relays: boolean;
  is_relay_used_up: boolean;
  certificate: { source: string; expires_at_s: number; problem: string } | null;
  sign_ups: string;
  is_public: boolean;
};
/** `figures` has the series of /metrics. */
export type Cluster = {
  id: string;
  members: Member[];
  figures: Record<string, number | undefined>;
  backup_schedule: BackupSchedule | null;
  /** The URL of the database, if the nodes are stateless. */
  external_store?: string | null;
  user_access: UserAccess;
  data_folder: string;
};
/** Only superusers are told of the cluster. */
export type Overview = {
  role: string;
  node: number;
  now_us: number;
  not_ready: string | null;
  cluster: Cluster | null;
};
export type Listed<Row> = { count: number; rows: Row[] };

const ANSWER_WITHIN_MS = 15_000;
const POLL_EVERY_MS = 1000;

const [ticket, setTicket] = createSignal(sessionStorage.getItem("ticket"));
/** Why the last login ended, unless by logging out. */
const [ended, setEnded] = createSignal("");
const [changes, setChanges] = createSignal(0);
export { ended, ticket };

function keep(ticket: string | null, why = "") {
  if (ticket) sessionStorage.setItem("ticket", ticket);
  else sessionStorage.removeItem("ticket");
  setEnded(why);
  setTicket(ticket);
}

export const sentence = (text: string) =>
  text.replace(/^(?!n\d)./, (first) => first.toUpperCase()).replace(/[^.?]$/, "$&.");

export async function ask<Answer>(method: string, path: string, body?: object): Promise<Answer> {
  // A login that fails must not end the present one.
  const shown = method === "POST" && path === "login" ? null : ticket();
  const response = await fetch(`api/${path}`, {
    method,
    headers: { "content-type": "application/json", ...(shown && { authorization: `Bearer ${shown}` }) },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(ANSWER_WITHIN_MS),
  }).catch(() => Promise.reject(new Error("This node does not answer.")));
  const answer = await response.json().catch(() => undefined);
  if (response.ok && answer) {
    if (method !== "GET") setChanges((count) => count + 1);
    return answer;
  }
  const why = sentence(answer?.error ?? `the node's answer can't be read (status ${response.status})`);
  if (response.status === 401 && shown && shown === ticket()) keep(null, why);
  throw new Error(why);
}

export const logIn = async (role: string, password: string) =>
  keep((await ask<{ ticket: string }>("POST", "login", { role, password })).ticket);

/** Logs in with the code of a one-time link, which leaves the address bar at once. */
export async function followLoginLink(): Promise<void> {
  const code = location.hash.match(/^#login=(.*)/)?.[1];
  if (!code) return;
  history.replaceState(null, "", location.pathname);
  await ask<{ ticket: string }>("POST", "login", { code }).then(
    (answer) => keep(answer.ticket),
    (error) => keep(ticket(), error.message),
  );
}

/** Returns a command of `rockpool-node` for this node's host. */
export function command({ data_folder: folder }: Cluster, words: string): string {
  const quoted = /^[\w./-]+$/.test(folder) ? folder : `'${folder.replaceAll("'", "'\\''")}'`;
  return `rockpool-node ${words} --data ${quoted}`;
}

export function logOut() {
  // A node that does not answer lets the ticket expire.
  ask("DELETE", "login").catch(() => {});
  keep(null);
}

export type Polled<Answer> = { answer?: Answer; error?: string };

/** Asks again and again while the tab is seen, and at once after a change. Rows keep their identity by `id`. */
export function poll<Answer>(path: () => string, everyMs = POLL_EVERY_MS): Polled<Answer> {
  const [state, setState] = createStore<Polled<unknown>>({});
  createEffect(
    on([path, changes], ([path]) => {
      let [wanted, timer] = [true, 0];
      const round = async () => {
        if (!document.hidden) {
          await ask("GET", path).then(
            (answer) => wanted && setState(reconcile({ answer })),
            (error) => wanted && setState("error", error.message),
          );
        }
        if (wanted) timer = window.setTimeout(round, everyMs);
      };
      round();
      onCleanup(() => {
        wanted = false;
        clearTimeout(timer);
      });
    }),
  );
  return state as Polled<Answer>;
}

/** Something that a button sets off. */
export function createAction(work: () => Promise<unknown>) {
  const [busy, setBusy] = createSignal(false);
  const [error, setError] = createSignal("");
  async function run(event?: Event) {
    event?.preventDefault();
    if (busy()) return;
    setBusy(true);
    setError("");
    await work().catch((error) => setError(error.message));
    setBusy(false);
  }
  return { busy, error, run };
}
