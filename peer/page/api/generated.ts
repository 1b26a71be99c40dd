// Generated from the Rust types of the same names in peer/device/src, which document them. Do not edit.
// To update: UPDATE_GOLDENFILES=1 cargo test -p rockpool-device typescript

export type AcceptedDevice = { to: string, max_bytes: number, device_id: string, device: string, author: string, this_device: boolean };

export type AccountRequest =
  | { "kind": "home" }
  | { "kind": "doctor" }
  | { "kind": "add_server", address: string }
  | { "kind": "sign_up" } & SignUpRequest
  | { "kind": "log_in", login_name: string, password: string, device_name: string }
  | { "kind": "recover", recovery_key: string, password: string, device_name: string }
  | { "kind": "visit", invite: string, display_name: string, device_name: string }
  | { "kind": "log_out" }
  | { "kind": "rename", display_name: string }
  | { "kind": "change_password", old: string, new: string, end_others: boolean }
  | { "kind": "new_recovery_key", password: string }
  | { "kind": "link", device_name: string }
  | { "kind": "confirm_link", code: string }
  | { "kind": "approve_link", yes: boolean }
  | { "kind": "devices" }
  | { "kind": "rename_device", device: string, name: string }
  | { "kind": "revoke_device", device: string };

export type AccountView = { account_id: string, login_name: string, display_name: string, device_id: string, device_name: string, guest: boolean, has_key: boolean };

export type Allowed = { hidden: boolean, executable: boolean };

export type AllowedRoles =
  | "owner"
  | "admins"
  | "everybody";

export type Answer =
  | { "timeline": Array<TimelineItem> }
  | { "read_position": ReadPosition | null }
  | { "former_devices": { [key in string]: string } }
  | { "ended_offers": Array<string> }
  | { "request_files": boolean }
  | { "mailbox_uploads": MailboxUploads }
  | { "active_uploads": Array<UploadView> }
  | { "clock_lead_ms": number | null };

export type ApiError = { code: ErrorCode, message: string, cause?: string | null, remedy?: Remedy | null };

export type BoardRequest =
  | { "what": "draw" } & Ink
  | { "what": "erase", strokes: Array<string> }
  | { "what": "undo" }
  | { "what": "clear", everybody?: boolean }
  | { "what": "changes", since?: number | null }
  | { "what": "strokes", first: string, last: string }
  | { "what": "svg", after?: SvgCursor | null };

export type BoardView =
  | { "what": "drawn", stroke: string }
  | { "what": "changes", version: number, whole: boolean, moderator: boolean, stretches: Array<StretchView> }
  | { "what": "strokes", strokes: Array<StrokeView>, next: string | null }
  | { "what": "svg", front: string, back: string, next: SvgCursor | null };

export type BrowserIceServer = { urls: Array<string>, username: string, credential: string };

export type CaptionedOffer = { paths: Array<string>, to?: string | null, preview: Preview, portable?: boolean, exclude?: Array<string>, gitignore?: boolean, follow?: boolean, replace?: boolean };

export type Check = { name: string, verdict: Verdict, found: string, value: number | null, means: string, advice: string | null };

export type ContentsView = { top: ListView, hidden: ListView, executable: ListView, begun: PartialDownloadView | null, id: string, name: string, files: number, bytes: number, whispered_to: string | null, seeders: number, at_ms: number, device_id: string, device: string, author: string, this_device: boolean, message: string, short_id: string, caption: string, thumbnails: number, reactions: Array<ReactionView>, muted: boolean, mentions: Array<string>, mentions_me: boolean, edited: boolean, delivery?: DeliveryView, mailbox_files?: MailboxFiles, asks_mailbox?: boolean, also_public?: boolean };

export type ControlLine = { "kind": "abort", id: number };

export type DeletionSummary = { removed: number, spared: number };

export type DeliveryChange = { id: string, delivery: DeliveryView };

export type DeliveryState =
  | "local"
  | "delivered"
  | "read"
  | "sent";

export type DeliveryView = { state: DeliveryState, in_mailbox: boolean, delivered: number, read: number, delivered_to: Array<string>, read_by: Array<string> };

export type DeviceView = { device_id: string, device: string, author: string, this_device: boolean };

export type DownloadState =
  | "running"
  | "waiting"
  | "stopped"
  | "failed"
  | "finished";

export type DownloadView = { offer: string, paths: Array<string>, renamed: Array<RenamedView>, files: number, bytes: number, received_bytes: number, elapsed_ms: number };

export type EnterReply = { secret: string };

export type ErrorCode =
  | "invalid"
  | "not_found"
  | "ambiguous"
  | "denied"
  | "unavailable"
  | "disk"
  | "damaged"
  | "cancelled"
  | "limit"
  | "internal";

export type Event =
  | { "event": "opened" } & StatusView
  | { "event": "message" } & MessageView
  | { "event": "edited" } & MessageView
  | { "event": "reacted", message: MessageView, by: DeviceView, sign: string, removed: boolean }
  | { "event": "retracted", message: string }
  | { "event": "delivery", messages: Array<DeliveryChange> }
  | { "event": "typing", devices: Array<DeviceView> }
  | { "event": "member_in" } & PersonView
  | { "event": "member_out" } & PersonView
  | { "event": "notice" } & NoticeView
  | { "event": "announcement" } & NoticeView
  | { "event": "new_device" } & DeviceView
  | { "event": "key_changed" } & PersonView
  | { "event": "proposal" } & ProposalView
  | { "event": "retention", keep_seconds: number | null }
  | { "event": "joined" } & DeviceView
  | { "event": "left" } & DeviceView
  | { "event": "linked" } & DeviceView
  | { "event": "unlinked" } & DeviceView
  | { "event": "path", path: PathView, changed: boolean }
  | { "event": "live_started" } & LiveView
  | { "event": "on_air" } & LiveView
  | { "event": "live_frame", source: string, sequence: number, picture: boolean, at_us: number, data: string }
  | { "event": "live_ended", trouble: string | null, speaker: DeviceView, title: string, sound: boolean, pictures: boolean, since_ms: number, frames: number, lost_frames: number, stream_bytes: number, sent_bytes: number }
  | { "event": "offer" } & OfferView
  | { "event": "withdrawn", offer: string, reason: string }
  | { "event": "hashing", done_bytes: number, total_bytes: number, done_files: number, total_files: number }
  | { "event": "progress" } & ProgressView
  | { "event": "may_have_missed", devices: Array<DeviceView> }
  | { "event": "cluster", connected: boolean, text: string }
  | { "event": "skipped", count: number }
  | { "event": "warning" } & WarningView
  | { "event": "closed", reason: string, text: string };

export type FilePage = { offer: string, files: Array<OfferedFile>, next: number | null, total_files: number, total_bytes: number };

export type FrameView = { picture: boolean, at_us: number, data: string };

export type HeldFile = { path: Array<string>, bytes: number, place: string };

export type HistoryAccess =
  | "all"
  | "since-joining";

export type HomeView = { tab: boolean, server: string | null, account: AccountView | null, pools: Array<KnownPool>, open_pool: string | null, device_name: string, downloads_folder: string, previews_folder: string };

export type Ink = { colour: string, width: number, points: Array<number> };

export type InvitePreview = { pool: string, members: number, inviter: PersonView | null, admits_guests: boolean };

export type InviteView = { invite_id: string, by: string, uses_left: number, expires_ms: number };

export type KeyTrust =
  | "unverified"
  | "verified"
  | "changed";

export type KnownPool = { pool_id: string, name: string, role: string, members: number };

export type ListView = { count: number, first: Array<string> };

export type ListedDownload = { offer: string, name: string, state: DownloadState, failure: string | null, to: string, allow: Allowed, done_bytes: number, total_bytes: number, began_ms: number, bytes_per_second: number | null, seeders: number };

export type LiveRequest =
  | { "what": "start", title: string, sound: boolean, pictures: boolean, upload_bits_per_second?: number | null }
  | { "what": "frame" } & FrameView
  | { "what": "stop" }
  | { "what": "listen" };

export type LiveView = { speaker: DeviceView, title: string, sound: boolean, pictures: boolean, since_ms: number, frames: number, lost_frames: number, stream_bytes: number, sent_bytes: number };

export type MailboxFiles =
  | "uploading"
  | "held"
  | "too_large"
  | "unreadable"
  | "full"
  | "cluster_full"
  | "no_store";

export type MailboxUploads = { uploading: number, sent_parts: number, problem: MailboxFiles | null, retractions: number };

export type MapView = { devices: Array<MappedDevice>, links: Array<[number, number]>, own: Array<OwnLink> };

export type MappedDevice = { place: PlaceView | null, device_id: string, device: string, author: string, this_device: boolean };

export type MemberDeviceView = { device_id: string, name: string, kind: string };

export type MemberView = { account_id: string, login_name: string, display_name: string, role: "owner" | "admin" | "member" | "guest" | "banned" | "unsigned" | "deleted", me: boolean, standing: KeyTrust | null, devices: Array<MemberDeviceView> };

export type MessageRef = { id: string, short_id: string };

export type MessageView = { id: string, at_ms: number, text: string, retracted: boolean, gap_before: boolean, device_id: string, device: string, author: string, this_device: boolean, short_id: string, whispered_to: string | null, reply_to: MessageRef | null, mentions: Array<string>, unmatched_mentions?: Array<string>, mentions_me: boolean, edited: boolean, reactions: Array<ReactionView>, delivery?: DeliveryView, edited_since_announced?: boolean, muted: boolean };

export type MirrorView = { disk_bytes: number | null, used_bytes: number, offers: number, fetching: number, lacking: number, folder: string };

export type ModerationRequest =
  | { "what": "show" }
  | { "what": "block", person: string, on: boolean }
  | { "what": "mute", person: string, on: boolean }
  | { "what": "admins_delete", on: boolean };

export type ModerationView = { blocked: Array<string>, muted: Array<string>, admins_delete: boolean };

export type MotionText =
  | { "ban": { person: string } }
  | { "pardon": { person: string } }
  | { "role": { person: string, role: string } }
  | { "retract": { message: string } }
  | { "announce": { message: string } };

export type Nat =
  | "none"
  | "full-cone"
  | "address-restricted"
  | "port-restricted"
  | "cone"
  | "symmetric"
  | "unclassified"
  | "udp-blocked";

export type NewInvite = { link: string, web_link: string | null, expires_ms: number };

export type NoticeView = { id: string, at_ms: number, text: string | null, read: boolean, edited_since_announced: boolean, muted: boolean, device_id: string, device: string, author: string, this_device: boolean };

export type Obstacle =
  | "no_cluster"
  | "not_admitted"
  | "no_answer"
  | "no_servers"
  | "no_relay"
  | "relay_refused"
  | "no_path";

export type OfferView = { id: string, name: string, files: number, bytes: number, whispered_to: string | null, seeders: number, at_ms: number, device_id: string, device: string, author: string, this_device: boolean, message: string, short_id: string, caption: string, thumbnails: number, reactions: Array<ReactionView>, muted: boolean, mentions: Array<string>, mentions_me: boolean, edited: boolean, delivery?: DeliveryView, mailbox_files?: MailboxFiles, asks_mailbox?: boolean, also_public?: boolean };

export type OfferedFile = { path: string, pattern: string, bytes: number, executable: boolean, hash: string };

export type OwnDevice = { device_id: string, name: string, kind: string, this_device: boolean, revoked: boolean, last_seen_ms: number };

export type OwnLink = { sent_bytes: number, received_bytes: number, to: DeviceView, files: boolean, way: "direct" | "reflexive" | "relayed", over: string, address: string, why: string | null };

export type PartialDownloadView = { to: string, allow: Allowed };

export type PasskeyOptions = { relying_party: string, challenge: string, login_challenge: string, algorithms: Array<number> };

export type PasskeyView = { credential_id: string, name: string, created_ms: number, used_ms: number };

export type PastOffer = { offer: OfferView, at_ms: number, open: boolean, replaced_by: string | null, next_message: string | null };

export type PathView = { to: DeviceView, files: boolean, way: "direct" | "reflexive" | "relayed", over: string, address: string, why: string | null };

export type PeopleRequest =
  | { "kind": "preview_invite", invite: string }
  | { "kind": "rename_pool", pool: string, name: string }
  | { "kind": "delete_pool", pool: string }
  | { "kind": "pool_log", pool: string }
  | { "kind": "pictures", pool: string | null }
  | { "kind": "picture", pool: string | null, account: string | null }
  | { "kind": "set_picture", pool: string | null, jpeg: string | null };

export type PersonView = { login_name: string, name: string };

export type PictureView = { subject: string, is_pool: boolean, hash: string };

export type PlaceView = { panel: Array<number>, seat: number };

export type PoolChange = { at_ms: number, what: PoolChangeKind, account_id: string, login_name: string, pool: string };

export type PoolChangeKind =
  | "created"
  | "joined"
  | "left"
  | "removed"
  | "renamed";

export type PoolLog = { changes: Array<PoolChange>, reads_from_ms: number };

export type PoolProblem = { kind: ProblemKind, can_write: boolean, reason: WarningView, unreachable: Array<UnreachableDevice> };

export type PoolsRequest =
  | { "kind": "pools" }
  | { "kind": "create_pool", name: string }
  | { "kind": "join_pool", invite: string }
  | { "kind": "leave_pool", pool: string }
  | { "kind": "open_pool", pool: string }
  | { "kind": "resume_pool", pool: string }
  | { "kind": "invite", pool: string, uses: number, ttl_seconds: number }
  | { "kind": "invites", pool: string }
  | { "kind": "end_invite", pool: string, invite: string }
  | { "kind": "members", pool: string }
  | { "kind": "set_role", pool: string, account: string, role: RoleName }
  | { "kind": "remove_member", pool: string, account: string }
  | { "kind": "words", pool: string, account: string }
  | { "kind": "verify", pool: string, account: string, key: string }
  | { "kind": "settings", pool: string, change?: SettingsChange }
  | { "kind": "set_mailbox", pool: string, on: boolean }
  | { "kind": "set_mailbox_files", pool: string, on: boolean }
  | { "kind": "set_relay", pool: string, on: boolean }
  | { "kind": "unread" }
  | { "kind": "push_key" }
  | { "kind": "subscribe_push", endpoint: string }
  | { "kind": "unsubscribe_push", endpoint: string }
  | { "kind": "saved" }
  | { "kind": "delete_saved", pool: string, message: string }
  | { "kind": "report", pool: string, device: string, cheat: "flood" | "wrong-bytes" | "bad-signature" | "swallowed" }
  | { "kind": "reports", pool: string }
  | { "kind": "dismiss_reports", pool: string, device: string };

export type Preview = { caption: string, thumbnails: Array<Thumbnail> };

export type PrivacySettings = { read_marks: boolean, typing: boolean };

export type ProblemKind =
  | "forked"
  | "recovering"
  | "unknown_device"
  | "withheld"
  | "no_key"
  | "unreachable"
  | "unknown";

export type ProgressView = { offer: string, done_bytes: number, total_bytes: number, done_files: number, total_files: number, bytes_per_second: number, seeders: number, waiting: string | null };

export type ProposalView = { number: number, by: string, motion: MotionText, words: string | null, outcome: "open" | "passed" | "rejected" | "expired", yes: number, no: number, majority: number, electorate: number, my_vote: boolean | null, closes_at_ms: number };

export type Query =
  | { "kind": "timeline", start: TimelineStart, limit: number, only_offers?: boolean }
  | { "kind": "read_position", with?: string | null }
  | { "kind": "former_devices" }
  | { "kind": "ended_offers", offers: Array<string> }
  | { "kind": "request_files", offers: Array<string> }
  | { "kind": "mailbox_uploads" }
  | { "kind": "active_uploads" }
  | { "kind": "clock_lead_ms" };

export type QuotaView = { messages: number, messages_max: number, bytes: number, bytes_max: number };

export type ReactionView = { sign: string, count: number, by: Array<string> };

export type ReadPosition = { id: string, at_ms: number };

export type ReceiptView = { device_id: string, device: string, author: string, state: DeliveryState };

export type ReceiverState =
  | "fetching"
  | "interrupted"
  | "done";

export type ReceiverView = { state: ReceiverState, sent_bytes: number, relay: boolean, partial: boolean, device_id: string, device: string, author: string, this_device: boolean };

export type Remedy =
  | { "kind": "add_server" }
  | { "kind": "log_in" }
  | { "kind": "log_out" }
  | { "kind": "new_device" }
  | { "kind": "link_device" }
  | { "kind": "restart_link" }
  | { "kind": "revoke_device" }
  | { "kind": "verify_contact", login_name: string }
  | { "kind": "recipient_log_in" }
  | { "kind": "open_pool" }
  | { "kind": "leave_pool" }
  | { "kind": "upgrade_pool" }
  | { "kind": "confirm_upgrade" }
  | { "kind": "resume_pool" }
  | { "kind": "wait_for_cluster" }
  | { "kind": "restart_daemon" }
  | { "kind": "delete_saved" }
  | { "kind": "propose_announcement" }
  | { "kind": "send_as_file" }
  | { "kind": "offer_in_place" }
  | { "kind": "discard_download" }
  | { "kind": "check_history" }
  | { "kind": "check_members" }
  | { "kind": "check_saved" }
  | { "kind": "check_proposals" }
  | { "kind": "check_reports" }
  | { "kind": "check_usage" }
  | { "kind": "check_connection" }
  | { "kind": "unknown" };

export type RenameReason =
  | "taken"
  | "not_held"
  | "meets"
  | "hidden";

export type RenamedView = { path: string, offered: string, why: RenameReason };

export type Reply =
  | "done"
  | { "status": StatusView }
  | { "people": Array<MemberView> }
  | { "proposal": ProposalView }
  | { "proposals": Array<ProposalView> }
  | { "message": MessageView }
  | { "history": Array<MessageView> }
  | { "receipts": Array<ReceiptView> }
  | { "undelivered": number }
  | { "mailbox_busy": boolean }
  | { "privacy": PrivacySettings }
  | { "found": { messages: Array<MessageView>, before: string | null } }
  | { "whisper_threads": Array<WhisperThread> }
  | { "moderation": ModerationView }
  | { "thumbnails": Array<Thumbnail> }
  | { "offers": Array<OfferView> }
  | { "contents": ContentsView }
  | { "kept": StoredMessageView }
  | { "board": BoardView }
  | { "offered": OfferView }
  | { "downloads": Array<ListedDownload> }
  | { "deleted": DeletionSummary }
  | { "preferred": Array<string> }
  | { "held": Array<HeldFile> }
  | { "files": FilePage }
  | { "past_offers": Array<PastOffer> }
  | { "uploads": Array<UploadView> }
  | { "transfer_settings": TransferSettingsView }
  | { "mirror": MirrorView }
  | { "map": MapView }
  | { "downloaded": DownloadView };

export type ReplyBody =
  | { "event": Event }
  | { "ok": Reply }
  | { "error": ApiError };

export type ReplyLine = { id: number } & ({ "event": Event } | { "ok": Reply } | { "error": ApiError });

export type Report = { fit: boolean, weak: boolean, nat: Nat | null, nat_ipv6: Nat | null, relays: Array<string>, checks: Array<Check> };

export type ReportView = { reporter: string, cheat: string, deed: string, evidence: string, at_ms: number, expires_ms: number, content: string, signature: string, device_id: string, device: string, strikes: number, suspended_until_ms: number | null };

export type Request =
  | { "kind": "status" }
  | { "kind": "say", text: string }
  | { "kind": "whisper", to: string, text: string }
  | { "kind": "whisper_files", to: string, paths: Array<string> }
  | { "kind": "reply", message: string, text: string }
  | { "kind": "edit", message: string, text: string }
  | { "kind": "react", message: string, sign: string, remove?: boolean }
  | { "kind": "search" } & Search
  | { "kind": "retract", message: string }
  | { "kind": "history", limit: number, before?: string | null }
  | { "kind": "receipts", message: string }
  | { "kind": "undelivered" }
  | { "kind": "mailbox_busy" }
  | { "kind": "mark_read", message: string }
  | { "kind": "mark_whispers_read", with: string, message: string }
  | { "kind": "typing", active: boolean }
  | { "kind": "activity" }
  | { "kind": "privacy", read_marks?: boolean | null, typing?: boolean | null }
  | { "kind": "whispers", with: string, limit: number, before?: string | null }
  | { "kind": "whisper_threads" }
  | { "kind": "moderation" } & ModerationRequest
  | { "kind": "send_captioned" } & CaptionedOffer
  | { "kind": "thumbnails", message: string }
  | { "kind": "offers" }
  | { "kind": "contents", offer: string }
  | { "kind": "send", paths: Array<string>, portable?: boolean }
  | { "kind": "send_filtered", paths: Array<string>, portable?: boolean, exclude?: Array<string>, gitignore?: boolean }
  | { "kind": "list_files", offer: string, only?: Array<string>, from?: number }
  | { "kind": "past_offers", words?: Array<string>, from?: string | null }
  | { "kind": "get_selected", offer: string, to: string, allow?: Allowed, only?: Array<string>, replace?: boolean }
  | { "kind": "uploads" }
  | { "kind": "transfer_settings" }
  | { "kind": "limit_rates", upload?: number | null, download?: number | null }
  | { "kind": "relay_files", enabled: boolean }
  | { "kind": "accept_offers", from: string, to: string, max_bytes: number }
  | { "kind": "stop_accepting", from: string }
  | { "kind": "mirror", disk_bytes?: number | null }
  | { "kind": "withdraw", offer: string }
  | { "kind": "get", offer: string, to: string, allow?: Allowed }
  | { "kind": "downloads", after?: string | null }
  | { "kind": "delete_download", offer: string }
  | { "kind": "prefer", offer: string, first: boolean }
  | { "kind": "preferred" }
  | { "kind": "held", offer: string }
  | { "kind": "map" }
  | { "kind": "cancel", offer: string, discard?: boolean }
  | { "kind": "remove", person: string }
  | { "kind": "reload" }
  | { "kind": "kept" } & StoredMessageRequest
  | { "kind": "live" } & LiveRequest
  | { "kind": "board" } & BoardRequest
  | { "kind": "propose", motion: MotionText }
  | { "kind": "vote", proposal: number, yes: boolean }
  | { "kind": "people" }
  | { "kind": "proposals" }
  | { "kind": "subscribe" }
  | { "kind": "close" };

export type RoleName =
  | "owner"
  | "admin"
  | "member";

export type SafetyNumbers = { mine: Array<string>, theirs: Array<string>, qr: string, key: string };

export type SavedList = { saved: Array<SavedView>, unreadable: Array<string>, quota: QuotaView };

export type SavedView = { id: string, pool_id: string, pool: string, author: string, device: string, at_ms: number, text: string, whispered_to?: string };

export type Search = { words: Array<string>, from?: string | null, mentions?: boolean, before?: string | null };

export type SecurityRequest =
  | { "kind": "export_account" }
  | { "kind": "delete_account", password: string }
  | { "kind": "passkey_options" }
  | { "kind": "passkeys" }
  | { "kind": "add_passkey", password: string, name: string, challenge: string, client_data: string, attestation: string }
  | { "kind": "remove_passkey", credential_id: string }
  | { "kind": "log_in_with_passkey", challenge: string, credential_id: string, client_data: string, authenticator_data: string, signature: string, user_handle: string };

export type ServedFile = { path: Array<string>, bytes: number, url: string };

export type ServerEvent =
  | { "event": "link_code", code: string }
  | { "event": "link_asks", device_name: string }
  | { "event": "warning" } & WarningView;

export type ServerReply =
  | "done"
  | { "value": ServerValue }
  | Answer;

export type ServerReplyLine = { id: number } & ({ "event": ServerEvent } | { "ok": ServerReply } | { "error": ApiError });

export type ServerValue =
  | HomeView
  | Report
  | TabMeasurements
  | SignUpView
  | string
  | Array<OwnDevice>
  | string
  | PasskeyOptions
  | Array<PasskeyView>
  | InvitePreview
  | null
  | PoolLog
  | Array<PictureView>
  | string
  | null
  | KnownPool
  | Array<KnownPool>
  | NewInvite
  | Array<InviteView>
  | Array<MemberView>
  | SafetyNumbers
  | Settings
  | SavedList
  | Array<ReportView>
  | Array<UnreadCounts>
  | string;

export type Settings = { relay: boolean, mailbox_files: boolean, inviters: AllowedRoles, announcers: AllowedRoles, guests: boolean, history: HistoryAccess, keep_seconds: number | null, mailbox: boolean };

export type SettingsChange = { inviters?: AllowedRoles, announcers?: AllowedRoles, guests?: boolean, history?: HistoryAccess, keep_seconds?: number | null };

export type SignUpRequest = { login_name: string, display_name: string, password: string, device_name: string, invite?: string };

export type SignUpView = { recovery_key: string | null, pool: KnownPool | null };

export type StatusView = { pool_id: string, pool: string, me: DeviceView, cluster_connected: boolean, present: Array<DeviceView>, linked: Array<string>, paths: Array<PathView>, connecting: Array<string>, messages: number, gaps: boolean, unheard: Array<DeviceView>, live: LiveView | null, may_broadcast: boolean, problem: PoolProblem | null, offers: number, downloads: Array<string>, pid: number };

export type StoredMessageRequest =
  | { "what": "save", message: string }
  | { "what": "enclose", message: string }
  | { "what": "announce", text: string, propose?: boolean }
  | { "what": "announcements" }
  | { "what": "notices" }
  | { "what": "mute", muted: boolean };

export type StoredMessageView =
  | { quota: QuotaView }
  | { left_for: Array<PersonView> }
  | { id: string, pinned: boolean, proposal: number | null }
  | { muted: boolean };

export type StretchView = { by: DeviceView, mine: boolean, first: string, last: string, strokes: number };

export type StrokeView = { id: string, layer: string, ink: Ink };

export type SvgCursor = { layer: string, bounds: [number, number, number, number] | null };

export type TabMeasurements = { has_pipes: boolean, servers: Array<BrowserIceServer>, round_trip_ms: number, ahead_ms: number };

export type Thumbnail = { name: string, jpeg: string };

export type TimelineItem =
  | PastOffer
  | MessageView;

export type TimelineStart =
  | "newest"
  | { "before": string }
  | { "at": string }
  | { "after": string }
  | { "since_ms": number };

export type TransferSettingsView = { upload_bytes_per_second: number | null, download_bytes_per_second: number | null, relays_files: boolean, accepted: Array<AcceptedDevice> };

export type UnreachableDevice = { obstacle: Obstacle, through: DeviceView | null, by_mailbox: boolean, device_id: string, device: string, author: string, this_device: boolean };

export type UnreadCounts = { pool_id: string, messages: number, whispers: number, mentions: number, announcements: number, more: boolean };

export type UploadEvent = { "event": "copying", done_bytes: number, total_bytes: number, done_files: number, total_files: number };

export type UploadItem = { path: Array<string>, bytes?: number };

export type UploadLine =
  | { ticket: string }
  | { event: UploadEvent }
  | ReplyBody;

export type UploadRequest = { pool: string, to?: string, items: Array<UploadItem>, preview?: Preview };

export type UploadView = { offer: string, name: string, bytes: number, paused: string | null, followed: boolean, receivers: Array<ReceiverView> };

export type Verdict =
  | "met"
  | "weak"
  | "not_met"
  | "unknown";

export type WarningView = { text: string, cause?: string | null, remedy?: Remedy | null };

export type WhisperThread = { with: string, received_ms: number | null };
