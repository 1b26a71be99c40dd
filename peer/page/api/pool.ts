// What an open pool is asked and says. The meanings stand at the Rust types of the same names: peer/device/src/api.

import type { LiveView } from "./live";

export type DeviceView = { device_id: string; device: string; author: string; this_device: boolean };
export type PersonView = { login_name: string; name: string };
export type PathView = {
  to: DeviceView;
  files: boolean;
  way: "direct" | "reflexive" | "relayed";
  over: string;
  address: string;
  why: string | null;
};
export type MessageView = DeviceView & {
  id: string;
  short_id: string;
  at_ms: number;
  text: string;
  retracted: boolean;
  gap_before: boolean;
  whispered_to: string | null;
  reply_to: { id: string; short_id: string } | null;
  mentions: string[];
  mentions_me: boolean;
  edited: boolean;
  reactions: { sign: string; count: number; by: string[] }[];
};
export type NoticeView = DeviceView & { id: string; at_ms: number; text: string | null; read: boolean };
export type QuotaView = { messages: number; messages_max: number; bytes: number; bytes_max: number };
export type MotionText =
  | { ban: { person: string } }
  | { pardon: { person: string } }
  | { role: { person: string; role: string } }
  | { retract: { message: string } }
  | { announce: { message: string } };
export type ProposalView = {
  number: number;
  by: string;
  motion: MotionText;
  words: string | null;
  outcome: "open" | "passed" | "rejected" | "expired";
  yes: number;
  no: number;
  majority: number;
  electorate: number;
  my_vote: boolean | null;
  closes_at_ms: number;
};
export type StatusView = {
  pool_id: string;
  pool: string;
  me: DeviceView;
  cluster_connected: boolean;
  present: DeviceView[];
  linked: string[];
  paths: PathView[];
  connecting: string[];
  messages: number;
  gaps: boolean;
  unheard: DeviceView[];
  offers: number;
  downloads: string[];
  live: LiveView | null;
  may_broadcast: boolean;
};

export interface PoolCalls {
  status: [{}, StatusView];
  subscribe: [{}, void];
  close: [{}, void];
  say: [{ text: string }, MessageView];
  whisper: [{ to: string; text: string }, MessageView];
  reply: [{ message: string; text: string }, MessageView];
  edit: [{ message: string; text: string }, MessageView];
  react: [{ message: string; sign: string; remove?: boolean }, MessageView];
  retract: [{ message: string }, void];
  history: [{ limit: number; before?: string }, MessageView[]];
  search: [
    { words: string[]; from?: string; mentions?: boolean; before?: string },
    { messages: MessageView[]; before: string | null },
  ];
  kept: [
    (
      | { what: "save" | "enclose"; message: string }
      | { what: "announce"; text: string; propose?: boolean }
      | { what: "announcements" | "notices" }
      | { what: "mute"; muted: boolean }
    ),
    (
      | { quota?: QuotaView; left_for?: PersonView[]; pinned?: boolean; proposal?: number | null; muted?: boolean }
      | undefined
    ),
  ];
  propose: [{ motion: MotionText }, ProposalView];
  vote: [{ proposal: number; yes: boolean }, ProposalView];
  proposals: [{}, ProposalView[]];
}

export interface PoolEvents {
  opened: StatusView;
  message: MessageView;
  edited: MessageView;
  reacted: { message: MessageView; by: DeviceView; sign: string; removed: boolean };
  retracted: { message: string };
  member_in: PersonView;
  member_out: PersonView;
  notice: NoticeView;
  announcement: NoticeView;
  new_device: DeviceView;
  key_changed: PersonView;
  proposal: ProposalView;
  retention: { keep_seconds: number | null };
  joined: DeviceView;
  left: DeviceView;
  linked: DeviceView;
  unlinked: DeviceView;
  path: { path: PathView; changed: boolean };
  may_have_missed: { devices: DeviceView[] };
  cluster: { connected: boolean; text: string };
  skipped: { count: number };
  warning: { text: string };
  closed: { reason: string; text: string };
}
