//! What is accepted from others, in one place, with the unit in the name.
//!
//! Who receives checks; who sends checks as well, so that people hear of it before it travels.

/// Characters (Unicode scalar values) in an account's login name.
pub const LOGIN_NAME_CHARS_MAX: usize = 50;
/// Characters in an account's display name, a device's name and a pool's name.
pub const DISPLAY_NAME_CHARS_MAX: usize = 50;
/// Characters that no name of an account, a device or a pool holds: names are shown between them. All that looks like one is here.
pub const NAME_BRACKETS: &str = "<>[]‹›«»≪≫《》〈〉〈〉⟨⟩⟪⟫❬❭❮❯❰❱˂˃ᐸᐳ﹤﹥＜＞［］⟦⟧〚〛【】〔〕❲❳⁅⁆";
/// Bytes in a password, before hashing.
pub const PASSWORD_BYTES_MAX: usize = 1024;
/// Characters in a password.
pub const PASSWORD_CHARS_MIN: usize = 8;
/// Devices that an account may have at once, revoked ones not counted.
pub const DEVICES_PER_ACCOUNT_MAX: usize = 32;
/// Devices that an account may ever have had, revoked ones counted: others keep their keys, to check what they wrote.
pub const DEVICES_PER_ACCOUNT_EVER_MAX: usize = 256;
/// Accounts that one address (of IPv6: a /64) may make at one node at once, and in an hour, unless the node is set otherwise.
pub const SIGN_UPS_PER_HOUR_MAX: u32 = 30;
/// How long the code of a device that waits to be linked works.
pub const DEVICE_LINK_SECONDS: u32 = 600;
/// Devices that wait to be linked, from one address.
pub const DEVICE_LINKS_PER_ADDRESS_MAX: u64 = 16;
/// Devices that wait to be linked, in the whole cluster.
pub const DEVICE_LINKS_MAX: u64 = 4_096;
/// Bytes in one message between two devices that are being linked.
pub const DEVICE_LINK_MESSAGE_BYTES_MAX: usize = 512;
/// How long a guest's account lasts, unless the node is set otherwise.
pub const GUEST_STAY_SECONDS: u64 = 24 * 60 * 60;
/// Passkeys of one account.
pub const PASSKEYS_PER_ACCOUNT_MAX: usize = 16;
/// People whose keys a device remembers without being asked to.
pub const CONTACTS_MAX: usize = 10_000;
/// Pools that an account may belong to.
pub const POOLS_PER_ACCOUNT_MAX: usize = 256;
/// Devices that may be present in one pool at once.
pub const POOL_PRESENT_DEVICES_MAX: usize = 1_000;
/// Accounts that may belong to one pool.
pub const POOL_MEMBERS_MAX: usize = 1_000;
/// Former members of one pool whose keys are kept. Beyond, those who left longest ago are forgotten.
pub const POOL_FORMER_MEMBERS_MAX: usize = 1_000;
/// Exchange keys that a device may ever have had: their records are never overwritten.
pub const EXCHANGE_KEYS_PER_DEVICE_MAX: usize = 64;
/// Devices that are named to somebody who was away.
pub const ABSENCE_DEVICES_MAX: usize = 64;
/// STUN and TURN servers that a device is told of.
pub const ICE_SERVERS_MAX: usize = 8;
/// Addresses of one of them.
pub const ICE_SERVER_URLS_MAX: usize = 8;
/// Bytes in such an address, in its user and in its credential.
pub const ICE_SERVER_TEXT_BYTES_MAX: usize = 512;
/// Invites of one pool that are neither used up nor expired.
pub const POOL_OPEN_INVITES_MAX: usize = 256;
/// Times that one invite may be used.
pub const INVITE_USES_MAX: u32 = 1_000;
/// Seconds that an invite may live.
pub const INVITE_TTL_SECONDS_MAX: u64 = 30 * 24 * 60 * 60;
/// Bytes in the payload of one relayed signal.
pub const SIGNAL_BYTES_MAX: usize = 64 * 1024;
/// Messages that a device may send at once on its signalling stream; beyond, the node reads as slowly as the next limit says.
pub const CLIENT_MESSAGES_BURST_MAX: u32 = 512;
/// Messages that a device may send in a second on its signalling stream, in the long run.
pub const CLIENT_MESSAGES_PER_SECOND_MAX: u32 = 64;
/// Bytes of signals that a device may send at once; beyond, likewise.
pub const SIGNALS_BYTES_BURST_MAX: u32 = 4 * 1024 * 1024;
/// Bytes of signals that a device may send in a second, in the long run.
pub const SIGNALS_BYTES_PER_SECOND_MAX: u32 = 512 * 1024;
/// Bytes in a gRPC message from a client.
pub const CLIENT_RPC_BYTES_MAX: usize = 256 * 1024;
/// Bytes, each way, in one of the calls by which a device times its line.
pub const BALLAST_BYTES_MAX: usize = 128 * 1024;
/// Characters in the text of one message.
pub const MESSAGE_TEXT_CHARS_MAX: usize = 5_000;
/// People whom one message may tag.
pub const MESSAGE_TAGS_MAX: usize = 64;
/// Edits of one message; and the newest reactions of one device to it that count.
pub const AMENDMENTS_PER_MESSAGE_MAX: usize = 32;
/// Characters in a reaction: enough for any emoji.
pub const REACTION_CHARS_MAX: usize = 16;
/// Different reactions that are shown on one message.
pub const REACTION_SIGNS_MAX: usize = 20;
/// Bytes that a whisper is padded to; a longer one to the next power of two.
pub const WHISPER_BYTES_MIN: usize = 1024;
/// Devices that a whisper seems to be for; with more, the next power of two.
pub const WHISPER_SLOTS_MIN: usize = 8;
/// Messages that one account has saved in the cluster.
pub const SAVED_MESSAGES_MAX: u64 = 1_000;
/// All of them together, sealed.
pub const SAVED_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// One saved message, notice or announcement as the cluster keeps it: room for the longest text.
pub const KEPT_MESSAGE_BYTES_MAX: usize = 32 * 1024;
/// Messages that one account has left in the cluster as notices or proposed announcements; the oldest make room.
pub const DEPOSITS_PER_ACCOUNT_MAX: usize = 256;
/// The newest notices of a person in a pool, which are listed.
pub const NOTICES_MAX: usize = 100;
/// How long a notice waits for somebody.
pub const NOTICE_LIFE_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
/// The newest announcements of a pool, which are pinned.
pub const ANNOUNCEMENTS_PINNED_MAX: usize = 64;
/// Points in one stroke on a board; a longer line is several strokes.
pub const STROKE_POINTS_MAX: usize = 2_000;
/// The width of a stroke, in quarters of a pixel.
pub const STROKE_WIDTH_MAX: u32 = 1_024;
/// How far a board reaches from its middle each way, in quarters of a pixel.
pub const BOARD_REACH_MAX: i32 = 1 << 20;
/// Strokes of its own on a board at which a device draws no more.
pub const STROKES_PER_DEVICE_MAX: usize = 50_000;
/// Spans of strokes that one erasure names: they fit into its header.
pub const ERASURE_SPANS_MAX: usize = 32;
/// Consecutive entries of a chain whose strokes one snapshot replaces.
pub const SNAPSHOT_ENTRIES_MAX: u64 = 1_024;
/// Bytes in the signed header of a message log's entry.
pub const ENTRY_HEADER_BYTES_MAX: usize = 2 * 1024;
/// Bytes in its body. With the header it fits into one frame between devices; what is larger travels as a file.
pub const ENTRY_BODY_BYTES_MAX: usize = 57 * 1024;
/// Bytes that others keep of what one device has written in one pool: well over 100,000 messages. A device drops the oldest of
/// its own before it gets there; what another one writes beyond is refused.
pub const LOG_BYTES_PER_DEVICE_MAX: u64 = 128 * 1024 * 1024;
/// The same of all devices of one account together.
pub const LOG_BYTES_PER_ACCOUNT_MAX: u64 = 2 * LOG_BYTES_PER_DEVICE_MAX;
/// Bytes that an entry counts there beside its own: what it takes up in tables and in memory.
pub const LOG_ENTRY_EXTRA_BYTES: u64 = 512;
/// Bytes of one account's entries that a device takes in at once; beyond, they come as fast as the next limit says.
pub const LOG_BYTES_BURST_MAX: u64 = 16 * 1024 * 1024;
/// Bytes of one account's entries that a device takes in during a second, in the long run.
pub const LOG_BYTES_PER_SECOND_MAX: u64 = 256 * 1024;
/// Bytes of its own that a device may send unasked over a link at once, then `LOG_BYTES_PER_SECOND_MAX`; more is a flood.
pub const UNASKED_BYTES_BURST_MAX: u64 = 4 * LOG_BYTES_BURST_MAX;
/// Bytes in the signed content of a report: two headers and a few ids.
pub const REPORT_BYTES_MAX: usize = 2 * ENTRY_HEADER_BYTES_MAX + 512;
/// Milliseconds for which a report counts: a day.
pub const REPORT_OPEN_MS: u64 = 24 * 60 * 60 * 1_000;
/// Accounts whose open reports suspend a device from a pool.
pub const STRIKES_TO_SUSPEND: usize = 3;
/// Open reports that one account may have made in one pool.
pub const OPEN_REPORTS_PER_MEMBER_MAX: usize = 32;
/// Reports in one list.
pub const REPORTS_LISTED_MAX: usize = 256;
/// Seconds for which a pool or a device may be set to keep messages: ten years. Without a setting they are kept.
pub const RETENTION_SECONDS_MAX: u64 = 3_650 * 24 * 60 * 60;
/// Bytes in one frame between devices (a WebRTC message), whatever the other side would take.
pub const PEER_FRAME_BYTES_MAX: usize = 64 * 1024;
/// Bytes in one component of a file name on the wire.
pub const FILE_NAME_BYTES_MAX: usize = 255;
/// Bytes in a path inside a manifest.
pub const FILE_PATH_BYTES_MAX: usize = 4_096;
/// Folders within folders in a manifest.
pub const FILE_DEPTH_MAX: usize = 64;
/// Files in one file offer.
pub const FILES_PER_OFFER_MAX: usize = 100_000;
/// Bytes in an encoded manifest.
pub const MANIFEST_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Characters in the name under which files are offered: of a file's or folder's name, with whatever is escaped in it.
pub const FILE_OFFER_NAME_CHARS_MAX: usize = 2_000;
/// Open file offers of one device in one pool.
pub const OFFERS_PER_DEVICE_MAX: usize = 256;
/// Devices that a full mesh serves at once in one pool.
pub const FULL_MESH_DEVICES_MAX: usize = 8;
/// Bytes in the content of a ledger's commit: it fits into a frame.
pub const COMMIT_BYTES_MAX: usize = 62 * 1024;
/// Bytes of commits that one account may write into a ledger. Removing and revoking go on beyond.
pub const LEDGER_BYTES_PER_ACCOUNT_MAX: u64 = 8 * 1024 * 1024;
/// The same of all accounts together.
pub const LEDGER_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Devices in a pool's MLS group. The next one begins a new group, which those enter who want to write.
pub const KEY_HOLDERS_MAX: usize = 600;
/// Open proposals of one member.
pub const PROPOSALS_PER_MEMBER_MAX: usize = 8;
/// Milliseconds for which a proposal takes votes: a week.
pub const PROPOSAL_OPEN_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
/// Slots in an overlay path.
pub const OVERLAY_PATH_SLOTS_MAX: usize = 16;
/// Devices that one package through the overlay names; more take several.
pub const PACKAGE_DESTINATIONS_MAX: usize = 512;
/// Bytes in a package's payload: with all destinations it fits into a frame.
pub const PACKAGE_PAYLOAD_BYTES_MAX: usize = 48 * 1024;
/// Packages that a device repeats at once, and numbers that it remembers of one source.
pub const PACKAGES_UNCONFIRMED_MAX: usize = 256;
/// Packages of one source that are taken from one link at once. Each KiB, and each 16 destinations, count as one more.
pub const PACKAGES_BURST_MAX: u64 = 1_024;
/// The same in a second, in the long run.
pub const PACKAGES_PER_SECOND_MAX: u64 = 32;
/// Links of a device that serve no download: those of its seat, and those left from an earlier one.
pub const OVERLAY_LINKS_MAX: usize = 8;
/// Links that one download makes to seeders, beyond the overlay's.
pub const LINKS_PER_DOWNLOAD_MAX: usize = 3;
/// The same of all downloads together.
pub const DOWNLOAD_LINKS_MAX: usize = 6;
/// Links that a package may pass: up and down the deepest tree, and some for rosters that differ.
pub const PACKAGE_HOPS_MAX: u32 = 2 * OVERLAY_PATH_SLOTS_MAX as u32 + 4;
/// How long the lease on a pool's broadcast lasts, unless its holder prolongs it.
pub const LIVE_LEASE_SECONDS: u64 = 15;
/// Characters in the title of a broadcast.
pub const LIVE_TITLE_CHARS_MAX: usize = 80;
/// Bytes in a packet of a broadcast: with the headers of SCTP, DTLS and UDP it is one datagram on any path.
pub const LIVE_PACKET_BYTES_MAX: usize = 1_150;
/// Bytes in one frame of sound: the longest Opus packet, 120 ms at 510 kbit/s.
pub const LIVE_SOUND_BYTES_MAX: usize = 8 * 1024;
/// Bytes in one picture of a broadcast.
pub const LIVE_PICTURE_BYTES_MAX: usize = 256 * 1024;
/// Bits that a speaker uploads in a second, all copies together, unless told otherwise.
pub const LIVE_UPLOAD_BITS_PER_SECOND: u64 = 4_000_000;
/// Bytes of a broadcast's packets that are sent, or taken from one link, in a second.
pub const LIVE_BYTES_PER_SECOND_MAX: u64 = 2 * 1024 * 1024;

/// Bytes in a key of the store.
pub const KEY_BYTES_MAX: usize = 16 * 1024;
/// Bytes in a value of the store.
pub const VALUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Bytes in all writes of one transaction.
pub const TRANSACTION_WRITES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Bytes in one message between nodes.
pub const NODE_MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes in one SQL statement.
pub const SQL_STATEMENT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Bytes in one message from a PostgreSQL client: a statement, or its parameters.
pub const PG_MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Bytes in a message of a PostgreSQL client that has not logged in.
pub const PG_STARTUP_BYTES_MAX: usize = 10_000;
/// Bytes of rows that one suspended portal keeps for its client.
pub const PG_PORTAL_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Prepared statements, and portals, of one SQL session.
pub const PG_PREPARED_MAX: usize = 4_096;
/// Bytes of messages that a frame between nodes gathers; a single larger message travels alone.
pub const NODE_FRAME_GATHER_BYTES_MAX: usize = 1024 * 1024;
/// Messages in a frame between nodes.
pub const NODE_FRAME_MESSAGES_MAX: usize = 1024;
