//! A run's event trace, its hash for determinism checks, and its coverage counters.

use rockpool_engine::Time;
use std::collections::BTreeMap;
use std::fmt::{Arguments, Write};

/// Prints a line, and exits quietly on a closed pipe, as in `rockpool-sim --seed 1 --trace | head`.
pub fn say(line: Arguments<'_>) {
    use std::io::Write;
    if writeln!(std::io::stdout(), "{line}").is_err() {
        // Standard output is closed, so exit with the status of a process killed by SIGPIPE.
        std::process::exit(141);
    }
}

/// Prints a line, like `println!`; see [`say`](crate::say()).
#[macro_export]
macro_rules! say {
    ($($words:tt)*) => { $crate::say(format_args!($($words)*)) };
}

/// The trace and coverage counters of one run.
pub(crate) struct Trace {
    hasher: blake3::Hasher,
    lines: u64,
    print: bool,
    text: String,
    /// Coverage counters, which reveal the rare events that no seed reaches.
    marks: BTreeMap<&'static str, u64>,
}

/// Defines the coverage counters with their report labels: first the injected faults, then all others.
macro_rules! marks {
    ($($fault:ident: $harm:literal,)* ; $($name:ident: $what:literal,)*) => {
        /// The names of the coverage counters.
        pub(crate) mod mark {
            $(pub(crate) const $fault: &str = $harm;)*
            $(pub(crate) const $name: &str = $what;)*
        }

        /// All coverage counters, so that those never hit can be reported.
        const MARKS: &[&str] = &[$(mark::$fault,)* $(mark::$name),*];

        /// The counters of injected faults, as opposed to their consequences.
        pub const FAULTS: &[&str] = &[$(mark::$fault),*];
    };
}

marks! {
    TARGETED_FAULT: "a targeted fault hit a node",
    ANSWER_LOST: "a device's call failed but was still executed",
    INBOUND_DROPPED: "a node's inbound messages were dropped",
    DEVICE_KILLED: "a device's program was killed",
    BRANCH_REPLACED: "a device that was rolled back wrote its entries again",
    DEVICE_LOST: "a device was lost for good",
    DOWNLOAD_DISK_ERROR: "a disk operation of a download failed",
    PARTIAL_FILES_DELETED: "a download's partial files were deleted by hand",
    DRIFT: "a clock ran fast or slow",
    LATE_DUPLICATE: "a message came seconds late",
    BUILD_REPLACED: "a node came back as another build",
    FULL_DISK: "a full disk stopped a node",
    HANDED_OVER: "leadership was handed over",
    HEARTBEATS_LOST: "all heartbeat responses were lost",
    HUNG_DISK: "a leader's disk hung",
    JOINED: "a node joined under load",
    CLOCK_JUMPED: "a clock jumped",
    KILLED: "a node was killed",
    LINK_CUT: "two devices were kept apart",
    LOG_FLIPPED: "a bit flipped in a log that was loaded",
    LOG_FOREIGN: "a log was another node's",
    LOG_LOST: "a log was lost",
    LOG_ROLLED_BACK: "a log was rolled back",
    MESSAGE_FLIPPED: "a bit flipped in a message",
    MESSAGE_LOST: "a message was lost",
    DISRUPTIVE_CANDIDATE: "a follower campaigned against a healthy leader",
    ONE_WAY: "a link worked one way only",
    PARTITIONED: "the network was partitioned",
    PAUSED: "a node was paused",
    PAUSED_LONG: "a node was paused for 30 s",
    QUEUE_FULL: "a message found its queue full",
    READ_ERROR: "a read of the state failed",
    REMOVED: "a node was removed under load",
    OUTBOUND_DROPPED: "a node's outbound messages were dropped",
    SLOW_DISK: "a disk was slow",
    STAGING_DISRUPTED: "a fault was aimed at a transaction that was staging",
    MERGING_DISRUPTED: "a fault was aimed at a merge of staged blocks",
    STAGED_ABANDONED: "a client left its staged blocks behind",
    STATE_FLIPPED: "a bit flipped in what was read of the state",
    STATE_LOST: "a state was lost",
    WRITES_LOST: "a kill lost writes",
    WRITE_ERROR: "a write or flush of the state failed",
    ;
    ADVANCED: "a transaction moved to a newer snapshot",
    COMMIT_BEHIND_LOCK: "a commit was refused because of another's lock",
    DEADLOCK: "a deadlock was detected",
    INDEXED_PROPOSALS: "a commit was validated against many proposals",
    LOCKED_ROW_CHANGED: "a grant reported a changed row",
    LOCKS_CONFIRMED: "a transaction's locks were confirmed",
    LOCKS_LOST: "a transaction lost its locks",
    LOCK_BUSY: "a lock was refused instead of awaited",
    LOCK_WAIT_ABANDONED: "a wait for a lock was abandoned",
    PARTIAL_KEY_INDEX: "a commit was validated after a bulk write",
    ANNOUNCED: "a device reported an announcement",
    BATCHED: "a node handled several inputs in one batch",
    CHECKPOINTED: "a download's journal was stored",
    COLLECTED: "old versions were collected",
    CONFLICT: "a transaction met a conflict",
    DOWNLOADED: "a download ended",
    PARTIAL_SEEDED: "a device served a range of its unfinished download",
    RELAYED: "a relay verified or served a range",
    CHEATER_NAMED: "a device that sent wrong bytes was named",
    EARLIER_BUILD_STOPPED: "an earlier build stopped at a later version",
    ELECTED: "a leader was elected",
    EPOCH_LOST: "a commit lost the race for its epoch",
    LOST_OUTCOME_ABORTED: "a lost outcome was: aborted",
    LOST_OUTCOME_QUERIED: "a lost outcome was asked for",
    LOST_OUTCOME_COMMITTED: "a lost outcome was: committed",
    LOST_OUTCOME_EXPIRED: "a lost outcome was: forgotten",
    FENCED: "a stream was fenced by a newer one",
    STALE_STREAM: "a device went to another pool and left a stream behind",
    HELD_OVER_COLLECTION: "a transaction stayed open across garbage collection",
    HELD_OVER_SNAPSHOT: "a transaction stayed open across a snapshot install",
    HISTORY_HIDDEN: "a member joined without access to earlier history",
    CLIENT_TIMED_OUT: "a client timed out",
    HIDDEN_FROM_FORMER_MEMBER: "an entry was encrypted with a key that a former member lacks",
    FEED_SCANNED: "a change feed scanned the state",
    FEED_AWAITED_MERGE: "a change feed waited for the merge of a staged transaction",
    FEED_RESUMED_IN_COMMIT: "a change feed was resumed inside a commit or a snapshot",
    FEED_OVERTAKEN: "garbage collection overtook a change feed",
    FEED_COMPARED: "a change feed's copy was compared with the tables",
    JOB_RESUMED: "a schema job was continued by another runner",
    JOB_SUCCEEDED: "a schema job succeeded",
    RANGES_DROPPED: "the keys of a dropped table or index were reclaimed",
    LEASE_OF_FOLLOWER: "a follower ended a turn with a lease",
    LEASE_OF_LEADER: "a leader ended a turn with a lease",
    FORWARDING_CUT: "a partition cut a stream from its coordinator",
    LOCAL: "a transaction committed without a begin",
    LOG_CUT: "a log was cut",
    READ_HEAVY_PHASE: "a read-heavy phase ran",
    MARKED_DELIVERED: "a message was marked as delivered",
    MARKED_READ: "a message was marked as read",
    MEMBER_REMOVED: "a member was removed",
    PACKET_ARRIVED: "an addressed packet arrived",
    PACKET_LOST: "a copy of a packet was lost with a link or a device",
    PASSED: "a proposal passed",
    COMMITS_RETURNED: "a restored cluster asked a device for lost commits",
    POOL_WAITED: "a restored pool waited for a device",
    REKEYED: "a pool got a new key",
    REPLAYED: "a whisper was played again",
    RETRIED: "a transaction was told to run again",
    REVOKED: "a device was revoked",
    COORDINATOR_LEASE_LOST: "a coordinator found that it had lost its lease",
    COORDINATOR_TAKEN_OVER: "a coordinator was taken over",
    MESSAGE_ACKNOWLEDGED: "a message was acknowledged",
    DETOUR_BY_MEMBER: "devices without a link talked at once through a member",
    DETOUR_BY_MAILBOX: "devices without a link talked at once through the mailbox",
    MAILBOX_CONVERSATION: "devices that were never online together read each other's messages",
    SAVED: "a saved message was opened",
    SNAPSHOT_GIVEN_UP: "a snapshot was given up",
    SNAPSHOT_INSTALLED: "a snapshot was installed",
    SNAPSHOT_RESUMED: "a snapshot was resumed",
    SNAPSHOT_SENT: "a snapshot was sent",
    SESSION_LOST_LOCKS: "a session lost its row locks",
    STATEMENT_DEADLOCKED: "a statement was the victim of a deadlock",
    STATEMENT_LOCK_REFUSED: "a statement failed on NOWAIT or its lock timeout",
    STATEMENT_READ_COMMITTED: "a transaction committed under READ COMMITTED",
    STATEMENT_ON_STALE_SNAPSHOT: "a statement left it to its lock grant to confirm a stale snapshot",
    STATEMENT_RERUN_LOCKED: "a statement ran again on the snapshot of its lock grant",
    STATEMENT_RETRIED: "a session ran a statement again",
    STAGED_COMMITTED: "a staged transaction committed",
    STATES_COMPARED: "two replicas' states were compared",
    SUSPENDED: "three reports suspended a malicious device",
    TOO_OLD: "a transaction came too late to read",
    TURNED_AWAY: "a non-member's device was rejected",
    UNADMITTED: "a device warned of a member missing from the ledger",
    UNREACHABLE: "a node was told that another is out of reach",
    UNREADABLE: "a message could not be read",
    UPGRADED: "the cluster's version was raised",
    UPGRADE_REFUSED: "an upgrade was refused, as a member was not ready",
    WENT_ELSEWHERE: "a presence ended one in another pool",
    WHISPERED: "something was whispered",
}

impl Trace {
    /// Creates an empty trace. With `print`, each line also goes to standard output.
    pub(crate) fn new(print: bool) -> Trace {
        let marks = MARKS.iter().map(|mark| (*mark, 0)).collect();
        Trace { hasher: blake3::Hasher::new(), lines: 0, print, text: String::new(), marks }
    }

    /// Appends a line to the trace.
    pub(crate) fn append_line(&mut self, now: Time, who: impl std::fmt::Display, what: Arguments<'_>) {
        self.text.clear();
        let _ = write!(self.text, "{:>12} {who:<4} {what}", now.0);
        self.hasher.update(self.text.as_bytes()).update(b"\n");
        self.lines += 1;
        if self.print {
            say(format_args!("{}  {}", self.text, &self.hash()[..8]));
        }
    }

    /// Adds bytes that are too long to print to the trace's hash.
    pub(crate) fn hash_bytes(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
    }

    /// Increments a coverage counter.
    pub(crate) fn count_coverage(&mut self, what: &'static str) {
        *self.marks.entry(what).or_default() += 1;
    }

    /// Returns the coverage counters.
    pub(crate) fn coverage_counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.marks
    }

    /// Hex hash of all lines so far.
    pub(crate) fn hash(&self) -> String {
        self.hasher.finalize().to_hex()[..32].to_string()
    }

    pub(crate) fn line_count(&self) -> u64 {
        self.lines
    }
}
