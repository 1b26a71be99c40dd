// Pairs each generated request type with its reply type, and indexes the events by name.

import type * as Rust from "./generated";

/** The fields of the member of a tagged union whose `Tag` is `Name`. */
type Fields<Union, Tag extends string, Name> = Union extends Record<Tag, Name> ? Omit<Union, Tag> : never;

/** The payload of a variant of the open pool's `Reply`. */
type Payload<Name extends VariantName<Rust.Reply>> = Extract<Rust.Reply, Record<Name, unknown>>[Name];
type VariantName<Union> = Union extends object ? keyof Union : never;

type Answer<Name extends VariantName<Rust.Answer>> = Extract<Rust.Answer, Record<Name, unknown>>[Name];

type Request =
  Rust.Request | Rust.Query | Rust.AccountRequest | Rust.PoolsRequest | Rust.PeopleRequest | Rust.SecurityRequest;

/** The reply by kind of request. A kind that is missing here fails to compile in `Calls`. */
interface Replies extends Record<WithoutResult, void> {
  status: Payload<"status">;
  say: Payload<"message">;
  whisper: Payload<"message">;
  reply: Payload<"message">;
  edit: Payload<"message">;
  react: Payload<"message">;
  search: Payload<"found">;
  history: Payload<"history">;
  receipts: Payload<"receipts">;
  undelivered: Payload<"undelivered">;
  mailbox_busy: Payload<"mailbox_busy">;
  privacy: Payload<"privacy">;
  whispers: Payload<"history">;
  whisper_threads: Payload<"whisper_threads">;
  moderation: Payload<"moderation">;
  send_captioned: Payload<"offered">;
  thumbnails: Payload<"thumbnails">;
  offers: Payload<"offers">;
  contents: Payload<"contents">;
  send: Payload<"offered">;
  whisper_files: Payload<"offered">;
  get: Payload<"downloaded">;
  send_filtered: Payload<"offered">;
  get_selected: Payload<"downloaded">;
  list_files: Payload<"files">;
  past_offers: Payload<"past_offers">;
  uploads: Payload<"uploads">;
  transfer_settings: Payload<"transfer_settings">;
  limit_rates: Payload<"transfer_settings">;
  relay_files: Payload<"transfer_settings">;
  accept_offers: Payload<"transfer_settings">;
  stop_accepting: Payload<"transfer_settings">;
  mirror: Payload<"mirror">;
  downloads: Payload<"downloads">;
  delete_download: Payload<"deleted">;
  preferred: Payload<"preferred">;
  held: Payload<"held">;
  map: Payload<"map">;
  kept: Payload<"kept"> | undefined;
  board: Payload<"board"> | undefined;
  propose: Payload<"proposal">;
  vote: Payload<"proposal">;
  proposals: Payload<"proposals">;
  people: Payload<"people">;

  active_uploads: Answer<"active_uploads">;
  clock_lead_ms: Answer<"clock_lead_ms">;
  timeline: Answer<"timeline">;
  read_position: Answer<"read_position">;
  request_files: Answer<"request_files">;
  mailbox_uploads: Answer<"mailbox_uploads">;
  ended_offers: Answer<"ended_offers">;
  former_devices: Answer<"former_devices">;

  home: Rust.HomeView;
  /** A tab builds this part of the report from its `TabMeasurements`. */
  doctor: Pick<Rust.Report, "fit" | "checks">;
  sign_up: Rust.SignUpView;
  visit: Rust.KnownPool;
  new_recovery_key: string;
  devices: Rust.OwnDevice[];
  export_account: string;
  passkey_options: Rust.PasskeyOptions;
  passkeys: Rust.PasskeyView[];
  preview_invite: Rust.InvitePreview | null;
  pool_log: Rust.PoolLog;
  pictures: Rust.PictureView[];
  picture: string | null;
  pools: Rust.KnownPool[];
  create_pool: Rust.KnownPool;
  join_pool: Rust.KnownPool;
  invite: Rust.NewInvite;
  invites: Rust.InviteView[];
  members: Rust.MemberView[];
  words: Rust.SafetyNumbers;
  settings: Rust.Settings;
  set_mailbox: Rust.Settings;
  set_mailbox_files: Rust.Settings;
  set_relay: Rust.Settings;
  unread: Rust.UnreadCounts[];
  push_key: string;
  saved: Rust.SavedList;
  reports: Rust.ReportView[];
}

type WithoutResult =
  | "retract"
  | "mark_read"
  | "mark_whispers_read"
  | "typing"
  | "activity"
  | "withdraw"
  | "prefer"
  | "cancel"
  | "remove"
  | "reload"
  | "live"
  | "subscribe"
  | "close"
  | "add_server"
  | "log_in"
  | "recover"
  | "log_out"
  | "rename"
  | "change_password"
  | "link"
  | "confirm_link"
  | "approve_link"
  | "rename_device"
  | "revoke_device"
  | "delete_account"
  | "add_passkey"
  | "remove_passkey"
  | "log_in_with_passkey"
  | "rename_pool"
  | "delete_pool"
  | "set_picture"
  | "leave_pool"
  | "open_pool"
  | "resume_pool"
  | "end_invite"
  | "set_role"
  | "remove_member"
  | "verify"
  | "subscribe_push"
  | "unsubscribe_push"
  | "delete_saved"
  | "report"
  | "dismiss_reports";

/** By kind of request: its fields, and its reply. */
export type Calls = { [Kind in Request["kind"]]: [Fields<Request, "kind", Kind>, Replies[Kind]] };

/** By `what` of a board request: its fields, and its reply. */
export type BoardCalls = {
  [What in Rust.BoardRequest["what"]]: [
    Fields<Rust.BoardRequest, "what", What>,
    What extends "draw"
      ? Fields<Rust.BoardView, "what", "drawn">
      : What extends Rust.BoardView["what"]
        ? Fields<Rust.BoardView, "what", What>
        : void,
  ];
};

export type Event = Rust.Event | Rust.ServerEvent | Rust.UploadEvent;
export type Events = { [Name in Event["event"]]: Fields<Event, "event", Name> };

export type Cheat = Calls["report"][0]["cheat"];
