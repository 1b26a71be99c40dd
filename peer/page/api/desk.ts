// What a device is asked whether or not a pool is open: peer/device/src/desk. Pools, accounts and devices go by whole ids.

import type { QuotaView } from "./pool";

export type Role = "owner" | "admin" | "member";
export type KnownPool = { pool_id: string; name: string; role: string; members: number };
export type AccountView = {
  account_id: string;
  login_name: string;
  display_name: string;
  device_id: string;
  device_name: string;
  guest: boolean;
  /** Without the account's key no pool opens: a password does not bring it, linking and recovery do. */
  has_key: boolean;
};
/** Known without asking the cluster. */
export type HomeView = {
  tab: boolean;
  /** The cluster's `rockpool://` address. */
  server: string | null;
  account: AccountView | null;
  pools: KnownPool[];
  open_pool: string | null;
  /** A name to suggest for this device. */
  device_name: string;
  /** For `get`; a tab ignores it. */
  downloads_folder: string;
  previews_folder: string;
};
export type OwnDevice = { device_id: string; name: string; kind: string; this_device: boolean; revoked: boolean };
export type MemberView = {
  account_id: string;
  login_name: string;
  display_name: string;
  role: Role | "guest" | "banned" | "unsigned";
  me: boolean;
  standing: "verified" | "unverified" | "changed" | null;
  devices: { device_id: string; name: string; kind: string }[];
};
export type Who = "owner" | "admins" | "everybody";
export type Settings = {
  inviters: Who;
  announcers: Who;
  guests: boolean;
  history: "all" | "since-joining";
  keep_seconds: number | null;
};
export type SavedView = {
  id: string;
  pool_id: string;
  pool: string;
  author: string;
  device: string;
  at_ms: number;
  text: string;
};
export type Cheat = "flood" | "wrong-bytes" | "bad-signature" | "swallowed";
export type ReportView = {
  device_id: string;
  device: string;
  strikes: number;
  suspended_until_ms: number | null;
  reporter: string;
  deed: string;
  evidence: string;
  at_ms: number;
};
export type Check = {
  name: string;
  verdict: "met" | "weak" | "not_met" | "unknown";
  found: string;
  means: string;
  advice: string | null;
};

export interface DeskCalls {
  home: [{}, HomeView];
  add_server: [{ address: string }, void];
  sign_up: [
    { login_name: string; display_name: string; password: string; device_name: string; invite?: string },
    { recovery_key: string | null; pool: KnownPool | null },
  ];
  log_in: [{ login_name: string; password: string; device_name: string }, void];
  recover: [{ recovery_key: string; password: string; device_name: string }, void];
  /** As a guest. */
  visit: [{ invite: string; display_name: string; device_name: string }, KnownPool];
  log_out: [{}, void];
  rename: [{ display_name: string }, void];
  change_password: [{ old: string; new: string; end_others: boolean }, void];
  new_recovery_key: [{ password: string }, string];
  /** Says `link_code`, and ends once an old device has confirmed it. */
  link: [{ device_name: string }, void];
  /** Says `link_asks`, and waits for `approve_link`. */
  confirm_link: [{ code: string }, void];
  approve_link: [{ yes: boolean }, void];
  devices: [{}, OwnDevice[]];
  rename_device: [{ device: string; name: string }, void];
  revoke_device: [{ device: string }, void];
  pools: [{}, KnownPool[]];
  create_pool: [{ name: string }, KnownPool];
  /** An invite is a `rockpool://` link, `https://NODE/#/invite/CODE`, or its code alone. */
  join_pool: [{ invite: string }, KnownPool];
  leave_pool: [{ pool: string }, void];
  /** Closes another one first; does nothing if it is open. */
  open_pool: [{ pool: string }, void];
  /** `web_link` is for browsers, where the cluster serves them. */
  invite: [
    { pool: string; uses: number; ttl_seconds: number },
    { link: string; web_link: string | null; expires_ms: number },
  ];
  invites: [{ pool: string }, { invite_id: string; by: string; uses_left: number; expires_ms: number }[]];
  end_invite: [{ pool: string; invite: string }, void];
  members: [{ pool: string }, MemberView[]];
  set_role: [{ pool: string; account: string; role: Role }, void];
  remove_member: [{ pool: string; account: string }, void];
  /** What `rockpool contact verify` shows. */
  words: [{ pool: string; account: string }, { mine: string[]; theirs: string[]; qr: string; key: string }];
  verify: [{ pool: string; account: string; key: string }, void];
  settings: [{ pool: string; change?: Partial<Settings> }, Settings];
  saved: [{}, { saved: SavedView[]; quota: QuotaView }];
  delete_saved: [{ pool: string; message: string }, void];
  report: [{ pool: string; device: string; cheat: Cheat }, void];
  reports: [{ pool: string }, ReportView[]];
  dismiss_reports: [{ pool: string; device: string }, void];
  doctor: [{}, { fit: boolean; checks: Check[] }];
}

export interface DeskEvents {
  link_code: { code: string };
  link_asks: { device_name: string };
}
