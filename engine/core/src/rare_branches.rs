//! Coverage counters for rarely taken branches, so that the simulator can list those it never reached.
//!
//! The counters are thread-local, since tasks and transactions have no access to a node. They never affect behaviour.

use std::cell::Cell;

macro_rules! branches {
    ($($name:ident: $what:literal,)*) => {
        /// A branch that is seldom taken.
        pub(crate) enum RareBranch {
            $($name,)*
        }

        const BRANCHES: &[&str] = &[$(concat!("rare branch: ", $what)),*];
    };
}

branches! {
    AckHeld: "an acknowledgement waited for a follower lease",
    CommitAfterEnd: "a commit was applied after its transaction had ended",
    CommitBehindSafePoint: "a commit was applied with a read timestamp before the safe point",
    DiskStalled: "a leader with a stalled disk transferred leadership",
    EntryChanged: "an entry had changed in the leader's memory",
    EntryShared: "two commits shared a log entry",
    GatewayBusy: "a gateway's queue was full",
    HandOverHeld: "a leadership transfer waited for a follower lease",
    LeaderBusy: "a leader's queue was full",
    LeaderForgotten: "a follower that may not campaign forgot its leader",
    LeaderRemoved: "a leader applied its own removal",
    LogFull: "a full log rejected a proposal",
    LogReadBack: "a leader read evicted entries for a follower",
    LogUnreadable: "a leader truncated entries that it could not read back",
    OpeningTwice: "a snapshot resumed from data lost in a crash",
    OutcomeShared: "two commits shared an outcome record",
    PublishAdvanced: "a staged transaction moved to a newer snapshot before its publish",
    PublishContended: "a publish was aborted because it wrote a contended key",
    ReadsGathered: "a large read set was coalesced into spans",
    RoundsMerged: "too many rounds for the read index were open",
    SenderDeposed: "a leader was deposed as its snapshot began",
    SnapshotNotTaken: "Raft rejected a fully received snapshot",
    StagedExpired: "a silent staged transaction was aborted",
    StagedTwice: "blocks were staged twice",
    TermOfSnapshot: "a restart recovered its term from the state",
    TooOldToValidate: "a commit was too old to validate",
    ValidatedByVersions: "a commit was validated against the store",
}

thread_local! {
    static HIT_COUNTS: [Cell<u64>; BRANCHES.len()] = const { [const { Cell::new(0) }; BRANCHES.len()] };
}

impl RareBranch {
    #[cold]
    pub(crate) fn reached(self) {
        let at = self as usize;
        HIT_COUNTS.with(|counts| counts[at].set(counts[at].get() + 1));
    }
}

/// Returns and resets this thread's hit count for each rare branch.
pub fn take_rare_branches() -> Vec<(&'static str, u64)> {
    HIT_COUNTS.with(|counts| BRANCHES.iter().copied().zip(counts.iter().map(Cell::take)).collect())
}
