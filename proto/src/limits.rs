//! Limits on input from other parties, with the unit in each name.
//!
//! The receiver enforces them. The sender checks them too, so that users get an error before anything is sent.

/// The maximum number of characters (Unicode scalar values) in an account's login name.
pub const LOGIN_NAME_CHARS_MAX: usize = 50;
/// The maximum number of characters in an account's display name, a device's name and a pool's name.
pub const DISPLAY_NAME_CHARS_MAX: usize = 50;
/// Brackets and their lookalikes, which account, device and pool names may not contain, because names are displayed
/// between them.
pub const NAME_BRACKETS: &str = "<>[]‹›«»≪≫《》〈〉〈〉⟨⟩⟪⟫❬❭❮❯❰❱˂˃ᐸᐳ﹤﹥＜＞［］⟦⟧〚〛【】〔〕❲❳⁅⁆";
/// The maximum number of bytes in a password, before hashing.
pub const PASSWORD_BYTES_MAX: usize = 1024;
/// The minimum number of characters in a password.
pub const PASSWORD_CHARS_MIN: usize = 8;
/// The maximum number of devices that an account may have at once, revoked ones not counted.
pub const DEVICES_PER_ACCOUNT_MAX: usize = 32;
/// The maximum number of devices that an account may ever have had, revoked ones included. Other members store their
/// keys to verify old messages.
pub const DEVICES_PER_ACCOUNT_EVER_MAX: usize = 256;
/// The default rate limit for sign-ups from one address (a /64 in IPv6) at one node, as a burst and per hour.
pub const SIGN_UPS_PER_HOUR_MAX: u32 = 30;
/// Seconds for which a device link code is valid.
pub const DEVICE_LINK_SECONDS: u32 = 600;
/// The maximum number of open mailboxes for device linking from one address. A waiting device opens one for each key
/// exchange that it supports.
pub const DEVICE_LINKS_PER_ADDRESS_MAX: u64 = 32;
/// The maximum number of open mailboxes for device linking in the whole cluster.
pub const DEVICE_LINKS_MAX: u64 = 8_192;
/// The maximum number of bytes in one message between two devices that are being linked.
pub const DEVICE_LINK_MESSAGE_BYTES_MAX: usize = 512;
/// The default lifetime of a guest account, in seconds. A node's settings may override it.
pub const GUEST_STAY_SECONDS: u64 = 24 * 60 * 60;
/// The maximum number of passkeys of one account.
pub const PASSKEYS_PER_ACCOUNT_MAX: usize = 16;
/// The maximum size of an account's or a pool's picture.
pub const PICTURE_BYTES_MAX: usize = 32 * 1024;
/// The maximum width and height of an account's or a pool's picture, in pixels.
pub const PICTURE_SIDE_MAX: u16 = 512;
/// The maximum number of rotations of an account's secret. A rotation that follows a revocation is allowed beyond this.
pub const SECRET_GENERATIONS_MAX: u32 = 256;
/// The maximum number of characters in the reason that an operator gives for a suspension.
pub const SUSPENSION_REASON_CHARS_MAX: usize = 200;
/// The maximum number of accounts or pools on one page of an operator's list.
pub const ADMINISTRATION_PAGE_ROWS_MAX: u32 = 1_000;
/// The maximum number of contacts whose keys a device pins automatically.
pub const CONTACTS_MAX: usize = 10_000;
/// The maximum number of pools that an account may belong to.
pub const POOLS_PER_ACCOUNT_MAX: usize = 256;
/// The maximum number of devices that may be present in one pool at once.
pub const POOL_PRESENT_DEVICES_MAX: usize = 1_000;
/// The maximum number of accounts that may belong to one pool.
pub const POOL_MEMBERS_MAX: usize = 1_000;
/// The maximum number of former members of one pool whose keys are stored. Beyond this, those who left first are
/// dropped.
pub const POOL_FORMER_MEMBERS_MAX: usize = 1_000;
/// The maximum number of exchange keys that a device may ever have had. Old keys count because their records are never
/// overwritten.
pub const EXCHANGE_KEYS_PER_DEVICE_MAX: usize = 64;
/// The maximum number of devices listed in the report of who was present while a device was offline.
pub const ABSENCE_DEVICES_MAX: usize = 64;
/// The maximum number of STUN and TURN servers that are sent to a device.
pub const ICE_SERVERS_MAX: usize = 8;
/// The maximum number of URLs of one STUN or TURN server.
pub const ICE_SERVER_URLS_MAX: usize = 8;
/// The maximum number of bytes in a STUN or TURN server's URL, user name or credential.
pub const ICE_SERVER_TEXT_BYTES_MAX: usize = 512;
/// The maximum number of one pool's invites that are neither used up nor expired.
pub const POOL_OPEN_INVITES_MAX: usize = 256;
/// The maximum number of times that one invite may be used.
pub const INVITE_USES_MAX: u32 = 1_000;
/// The maximum lifetime of a pool invite, in seconds.
pub const INVITE_TTL_SECONDS_MAX: u64 = 30 * 24 * 60 * 60;
/// The maximum size in bytes of the payload of one relayed WebRTC signalling message.
pub const SIGNAL_BYTES_MAX: usize = 64 * 1024;
/// The maximum burst of messages that a device may send on its signalling stream. Beyond it, the node reads at the
/// sustained rate.
pub const CLIENT_MESSAGES_BURST_MAX: u32 = 512;
/// The maximum sustained rate of messages on a device's signalling stream.
pub const CLIENT_MESSAGES_PER_SECOND_MAX: u32 = 64;
/// The maximum burst of WebRTC signalling bytes that a device may send. Beyond it, the node reads at the sustained
/// rate.
pub const SIGNALS_BYTES_BURST_MAX: u32 = 4 * 1024 * 1024;
/// The maximum sustained rate of WebRTC signalling bytes from one device.
pub const SIGNALS_BYTES_PER_SECOND_MAX: u32 = 512 * 1024;
/// The maximum number of bytes in a gRPC message from a client.
pub const CLIENT_RPC_BYTES_MAX: usize = 256 * 1024;
/// The maximum number of bytes of padding, each way, in a call with which a device measures its bandwidth.
pub const BALLAST_BYTES_MAX: usize = 128 * 1024;
/// The maximum number of characters in the text of one message.
pub const MESSAGE_TEXT_CHARS_MAX: usize = 5_000;
/// The maximum number of members that one message may mention.
pub const MESSAGE_TAGS_MAX: usize = 64;
/// The maximum number of edits of one message. Of one device's reactions to a message, also only this many count: the
/// newest.
pub const AMENDMENTS_PER_MESSAGE_MAX: usize = 32;
/// The maximum number of characters in a reaction: enough for any emoji.
pub const REACTION_CHARS_MAX: usize = 16;
/// The maximum number of different reactions that are shown on one message.
pub const REACTION_SIGNS_MAX: usize = 20;
/// The minimum size in bytes to which a whisper (a private message within a pool) is padded. A longer one is padded to
/// the next power of two.
pub const WHISPER_BYTES_MIN: usize = 1024;
/// The minimum number of recipient slots to which a whisper (a private message within a pool) is padded. With more
/// recipients, it is padded to the next power of two.
pub const WHISPER_SLOTS_MIN: usize = 8;
/// The maximum number of messages that one account has saved in the cluster.
pub const SAVED_MESSAGES_MAX: u64 = 1_000;
/// The maximum number of bytes in all of one account's saved messages, encrypted.
pub const SAVED_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The maximum number of bytes in one saved message, notice or announcement in the cluster; enough for the longest
/// text.
pub const KEPT_MESSAGE_BYTES_MAX: usize = 32 * 1024;
/// The maximum number of notices and proposed announcements that one account has stored in the cluster. Beyond this,
/// the oldest are deleted.
pub const DEPOSITS_PER_ACCOUNT_MAX: usize = 256;
/// The maximum number of notices that are listed for one member of a pool, newest first.
pub const NOTICES_MAX: usize = 100;
/// Milliseconds for which the cluster stores a notice.
pub const NOTICE_LIFE_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
/// Milliseconds for which a pool's mailbox holds an entry or a key that some device has not fetched.
pub const MAILBOX_LIFE_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
/// The maximum bytes of one device's entries in a pool's mailbox. Beyond this, its oldest are dropped.
pub const MAILBOX_BYTES_PER_DEVICE_MAX: u64 = 16 * 1024 * 1024;
/// The maximum bytes of one account's entries in a pool's mailbox. Beyond this, its new ones are refused.
pub const MAILBOX_BYTES_PER_ACCOUNT_MAX: u64 = 24 * 1024 * 1024;
/// The maximum bytes of all entries in a pool's mailbox. Beyond this, new ones are refused.
pub const MAILBOX_BYTES_PER_POOL_MAX: u64 = 64 * 1024 * 1024;
/// The maximum bytes of one account's entries in the mailboxes of all its pools. Beyond this, its new ones are refused.
pub const MAILBOXES_BYTES_PER_ACCOUNT_MAX: u64 = 96 * 1024 * 1024;
/// The default for the operator's limit on the bytes in all mailboxes of a cluster.
pub const MAILBOXES_BYTES_DEFAULT: u64 = 4 * 1024 * 1024 * 1024;
/// The maximum number of devices in a pool whose mailbox works. The cluster tracks each one's position in each chain.
pub const MAILBOX_DEVICES_MAX: usize = 256;
/// The maximum number of chains that one call to a mailbox names. Former members have chains too.
pub const MAILBOX_CHAINS_PER_CALL_MAX: usize = 4 * MAILBOX_DEVICES_MAX;
/// The maximum number of entries that one call stores in a mailbox.
pub const MAILBOX_ENTRIES_PER_CALL_MAX: usize = 128;
/// The maximum number of epoch keys that a mailbox holds for one device, and that one call names.
pub const MAILBOX_KEYS_MAX: usize = 128;
/// The maximum size of an offer whose files the mailbox holds.
#[doc(hidden)]
pub const PARCEL_OFFER_BYTES_MAX: u64 = 100 * 1024 * 1024;
/// The maximum bytes of one account's parcels in all its pools. It also gets at most a quarter of the operator's limit.
#[doc(hidden)]
pub const PARCEL_BYTES_PER_ACCOUNT_MAX: u64 = 2 * 1024 * 1024 * 1024;
/// The default for the operator's limit on the bytes in all parcels of a cluster.
#[doc(hidden)]
pub const PARCELS_BYTES_DEFAULT: u64 = 8 * 1024 * 1024 * 1024;
/// The maximum number of parcels in a pool. One account may create half of them.
#[doc(hidden)]
pub const PARCELS_PER_POOL_MAX: usize = 2_048;
/// The maximum number of a mailbox's entries that are examined for an unread count.
pub const UNREAD_COUNTED_MAX: usize = 200;
/// The maximum number of a device's Web Push subscriptions. A further one replaces the oldest.
pub const PUSH_SUBSCRIPTIONS_PER_DEVICE_MAX: usize = 4;
/// The maximum length of a Web Push endpoint.
pub const PUSH_ENDPOINT_BYTES_MAX: usize = 1_024;
/// The maximum number of a pool's announcements that are pinned. The newest ones are.
pub const ANNOUNCEMENTS_PINNED_MAX: usize = 64;
/// The maximum number of points in one stroke on a whiteboard. A longer line is several strokes.
pub const STROKE_POINTS_MAX: usize = 2_000;
/// The maximum width of a stroke on a whiteboard, in quarters of a pixel.
pub const STROKE_WIDTH_MAX: u32 = 1_024;
/// The distance from a whiteboard's centre to each edge, in quarters of a pixel.
pub const BOARD_REACH_MAX: i32 = 1 << 20;
/// The maximum number of strokes that one device may have on a whiteboard.
pub const STROKES_PER_DEVICE_MAX: usize = 50_000;
/// The maximum number of spans of strokes that one erasure on a whiteboard names, so that they fit into its header.
pub const ERASURE_SPANS_MAX: usize = 32;
/// The maximum number of consecutive log entries of one device whose strokes a single whiteboard snapshot replaces.
pub const SNAPSHOT_ENTRIES_MAX: u64 = 1_024;
/// The most entries that one entry replaces: its original, and the entries that the original had replaced.
#[doc(hidden)]
pub const ENTRIES_REPLACED_MAX: usize = 6;
/// The maximum number of bytes in the signed header of a message log's entry.
pub const ENTRY_HEADER_BYTES_MAX: usize = 2 * 1024;
/// The maximum size in bytes of a message log entry's body. With its header, the entry fits into one frame between
/// devices. Anything larger travels as a file.
pub const ENTRY_BODY_BYTES_MAX: usize = 57 * 1024;
/// The maximum total bytes of one device's log entries that other devices store for one pool, enough for well over
/// 100,000 messages. A device drops its own oldest entries before it reaches this; entries beyond it are rejected.
pub const LOG_BYTES_PER_DEVICE_MAX: u64 = 128 * 1024 * 1024;
/// The maximum total bytes of log entries that other devices store for all of one account's devices in one pool.
pub const LOG_BYTES_PER_ACCOUNT_MAX: u64 = 2 * LOG_BYTES_PER_DEVICE_MAX;
/// Bytes added to each entry's size for the log quotas, to cover its overhead in tables and memory.
pub const LOG_ENTRY_EXTRA_BYTES: u64 = 512;
/// The maximum burst, in bytes, of one account's log entries that a device accepts. Beyond it, they are fetched at the
/// sustained rate.
pub const LOG_BYTES_BURST_MAX: u64 = 16 * 1024 * 1024;
/// The maximum sustained rate, in bytes per second, at which a device accepts one account's log entries.
pub const LOG_BYTES_PER_SECOND_MAX: u64 = 256 * 1024;
/// The maximum burst, in bytes, of its own log entries that a device may push over a link. After it, the limit is
/// `LOG_BYTES_PER_SECOND_MAX`. More counts as flooding.
pub const UNASKED_BYTES_BURST_MAX: u64 = 4 * LOG_BYTES_BURST_MAX;
/// The maximum size in bytes of an abuse report's signed content: two log entry headers and a few ids.
pub const REPORT_BYTES_MAX: usize = 2 * ENTRY_HEADER_BYTES_MAX + 512;
/// How long an abuse report counts against a device, in milliseconds: a day.
pub const REPORT_OPEN_MS: u64 = 24 * 60 * 60 * 1_000;
/// The number of accounts that must have open abuse reports against a device to suspend it from a pool.
pub const STRIKES_TO_SUSPEND: usize = 3;
/// The maximum number of open abuse reports that one account may have made in one pool.
pub const OPEN_REPORTS_PER_MEMBER_MAX: usize = 32;
/// The maximum number of abuse reports that one request lists.
pub const REPORTS_LISTED_MAX: usize = 256;
/// The longest message retention that a pool or device may set: ten years. Without a setting, messages never expire.
pub const RETENTION_SECONDS_MAX: u64 = 3_650 * 24 * 60 * 60;
/// The maximum number of bytes in one frame between devices (a WebRTC message), even if the other side would accept
/// more.
pub const PEER_FRAME_BYTES_MAX: usize = 64 * 1024;
/// The maximum number of bytes in one component of a file name on the wire.
pub const FILE_NAME_BYTES_MAX: usize = 255;
/// The maximum number of bytes in a path inside a file offer's manifest.
pub const FILE_PATH_BYTES_MAX: usize = 4_096;
/// The maximum nesting depth of folders in a file offer's manifest.
pub const FILE_DEPTH_MAX: usize = 64;
/// The maximum number of files in one file offer.
pub const FILES_PER_OFFER_MAX: usize = 100_000;
/// The maximum size in bytes of a file offer's encoded manifest.
pub const MANIFEST_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The maximum number of characters in the display name of a file offer: a file or folder name, with escapes.
pub const FILE_OFFER_NAME_CHARS_MAX: usize = 2_000;
/// The length of a file offer's caption.
pub const CAPTION_CHARS_MAX: usize = 1_000;
/// Thumbnails in one file offer.
pub const THUMBNAILS_MAX: usize = 4;
/// All thumbnails of one file offer with their names. With the longest caption and name, a whisper still pads to 32 KiB.
pub const THUMBNAIL_BYTES_MAX: usize = 20_000;
/// The number of a device's newest open offers that earlier releases show.
pub const OFFERS_PER_DEVICE_MAX: usize = 256;
/// The maximum number of a pool's devices that take part in a full mesh at once.
pub const FULL_MESH_DEVICES_MAX: usize = 8;
/// The maximum size in bytes of a ledger commit's content, so that it fits into a frame.
pub const COMMIT_BYTES_MAX: usize = 62 * 1024;
/// The maximum total bytes of commits that one account may write into a pool's ledger. Removals and revocations are
/// allowed beyond this.
pub const LEDGER_BYTES_PER_ACCOUNT_MAX: u64 = 8 * 1024 * 1024;
/// The maximum total bytes of commits that all accounts together may write into a pool's ledger.
pub const LEDGER_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// How long a pool waits for its devices after a restore of the cluster, from when the first one returns.
pub const RECOVERY_WAIT_SECONDS: u64 = 24 * 60 * 60;
/// The maximum number of devices in a pool's MLS group. The next device starts a new group, which the others join when
/// they want to write.
pub const KEY_HOLDERS_MAX: usize = 600;
/// The maximum number of proposals that one member may have open for voting.
pub const PROPOSALS_PER_MEMBER_MAX: usize = 8;
/// How long a proposal stays open for votes, in milliseconds: a week.
pub const PROPOSAL_OPEN_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
/// The maximum length of a path in the overlay tree, which has one slot number per level.
pub const OVERLAY_PATH_SLOTS_MAX: usize = 16;
/// The maximum number of destinations of one routed packet. More destinations take several packets.
pub const PACKAGE_DESTINATIONS_MAX: usize = 512;
/// The maximum number of bytes in a routed packet's payload, so that it fits into a frame with all destinations.
pub const PACKAGE_PAYLOAD_BYTES_MAX: usize = 48 * 1024;
/// The maximum number of unacknowledged routed packets that a device retransmits, and also of sequence numbers that it
/// remembers per source.
pub const PACKAGES_UNCONFIRMED_MAX: usize = 256;
/// The maximum burst of one source's routed packets accepted from one link. Each KiB, and each 16 destinations, count
/// as one more packet.
pub const PACKAGES_BURST_MAX: u64 = 1_024;
/// The maximum sustained rate of one source's routed packets accepted from one link.
pub const PACKAGES_PER_SECOND_MAX: u64 = 32;
/// The most counter ranges in each list of a delivery receipt. Older ranges are left out.
pub const RECEIPT_RANGES_MAX: usize = 64;
/// The most receipts that a device carries for absent authors.
pub const RECEIPTS_CARRIED_MAX: usize = 1_024;
/// The most present devices with which typing indicators are sent.
pub const TYPING_PRESENT_DEVICES_MAX: usize = 64;
/// The maximum number of a device's links that serve no download: those for its seat in the overlay tree, and those
/// left from an earlier seat.
pub const OVERLAY_LINKS_MAX: usize = 8;
/// The maximum number of links that one download makes to seeders, beyond the overlay's.
pub const LINKS_PER_DOWNLOAD_MAX: usize = 3;
/// The maximum number of links that all downloads together make to seeders, beyond the overlay's.
pub const DOWNLOAD_LINKS_MAX: usize = 6;
/// The maximum number of links that one download makes to other downloaders, within [`DOWNLOAD_LINKS_MAX`].
pub const SWARM_LINKS_PER_DOWNLOAD_MAX: usize = 2;
/// The maximum number of segments, the units in which downloaders announce what they have of an offer.
pub const SEGMENTS_PER_OFFER_MAX: usize = 8_192;
/// The maximum number of relays between a downloader and a seeder.
pub const RELAYS_PER_ROUTE_MAX: usize = 8;
/// The maximum number of file offers that a device relays at once.
pub const RELAYED_OFFERS_MAX: usize = 8;
/// The maximum number of bytes of file data that a relay holds, for all offers together.
pub const RELAY_CACHE_BYTES_MAX: u64 = 32 << 20;
/// The maximum number of hops that a routed packet may take: up and down the deepest tree, plus a few for inconsistent
/// rosters.
pub const PACKAGE_HOPS_MAX: u32 = 2 * OVERLAY_PATH_SLOTS_MAX as u32 + 4;
/// Seconds for which the lease on a pool's broadcast lasts unless it is renewed.
pub const LIVE_LEASE_SECONDS: u64 = 15;
/// The maximum number of characters in the title of a broadcast.
pub const LIVE_TITLE_CHARS_MAX: usize = 80;
/// The maximum size in bytes of a live broadcast's packet, so that with the SCTP, DTLS and UDP headers it is one
/// datagram on any path.
pub const LIVE_PACKET_BYTES_MAX: usize = 1_150;
/// The maximum number of bytes in one frame of sound: the longest Opus packet, 120 ms at 510 kbit/s.
pub const LIVE_SOUND_BYTES_MAX: usize = 8 * 1024;
/// The maximum number of bytes in one picture of a broadcast.
pub const LIVE_PICTURE_BYTES_MAX: usize = 256 * 1024;
/// The default upload budget of a live broadcast's speaker, in bits per second, for all copies together.
pub const LIVE_UPLOAD_BITS_PER_SECOND: u64 = 4_000_000;
/// The maximum bytes per second of a live broadcast's packets that are sent, or accepted from one link.
pub const LIVE_BYTES_PER_SECOND_MAX: u64 = 2 * 1024 * 1024;

/// The maximum size in bytes of a key in the database's key-value store.
pub const KEY_BYTES_MAX: usize = 16 * 1024;
/// The maximum size in bytes of a value in the database's key-value store.
pub const VALUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The maximum number of bytes in all writes of one transaction.
pub const TRANSACTION_WRITES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The maximum number of nodes that are made voters of the Raft group. Further nodes stay learners.
pub const VOTERS_MAX: usize = 5;
/// The maximum number of bytes in one message between nodes.
pub const NODE_MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The maximum number of bytes in one SQL statement.
pub const SQL_STATEMENT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The maximum number of bytes in one message from a PostgreSQL client: a statement, or its parameters.
pub const PG_MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The maximum number of bytes in a message of a PostgreSQL client that has not logged in.
pub const PG_STARTUP_BYTES_MAX: usize = 10_000;
/// The maximum number of bytes of rows that one suspended portal keeps for its client.
pub const PG_PORTAL_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The maximum number of prepared statements in one SQL session, and also of its portals.
pub const PG_PREPARED_MAX: usize = 4_096;
/// The maximum number of bytes of messages that are batched into one frame between nodes. A single larger message is
/// sent alone.
pub const NODE_FRAME_GATHER_BYTES_MAX: usize = 1024 * 1024;
/// The maximum number of messages in a frame between nodes.
pub const NODE_FRAME_MESSAGES_MAX: usize = 1024;
