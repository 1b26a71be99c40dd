//! The names of the peer's timers.

/// A reason for the peer to wake up. Each part that waits for something has one timer, for its earliest deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A connection attempt times out or is retried, or a connection is probed.
    Negotiation,
    /// A Hello is repeated, a handshake times out, a media pacer may send, or extra connections are reviewed.
    Channels,
    /// The overlay tree follows the roster again after a freeze, or unneeded links are closed.
    Topology,
    /// The search on the LAN starts, or one of its datagrams is due.
    Lan,
    /// A routed packet is retransmitted.
    Routing,
    /// A missing link is announced, or counts as failed.
    Detours,
    /// The limit allows the next mailbox note.
    Notes,
    /// A silent tunnel is closed.
    Tunnels,
    /// Delivery receipts are issued or routed.
    Receipts,
    /// A typing indicator expires.
    Typing,
    /// A request for entries times out, or a paused chain is requested again.
    Sync,
    /// The user is warned of messages that may have been missed.
    MissedMessages,
    /// The member list is requested, to identify unknown authors.
    UnknownAuthors,
    /// The wait for the neighbours to report how much of our own chain they have ends.
    OwnChain,
    /// The cluster is polled for ledger commits, or a wait for ledger heads, a new key or a commit ends.
    Ledger,
    /// A removal entry is submitted to the cluster.
    Removal,
    /// A download's request times out, or a throttled download may send its next request.
    Downloads,
    /// The upload limit allows the next frame.
    Uploads,
    /// The searches for seeders are reviewed.
    SeederSearch,
    /// A relay's request or a client's lease times out.
    Relays,
    /// A broadcast's next packet is sent or played.
    Broadcast,
    /// This device's strokes on the board are compacted.
    BoardCompaction,
    /// A call about stored messages is retried.
    StoredMessages,
    /// The mailbox is polled, or a call to it is retried.
    Mailbox,
    /// The same for its parcels.
    Parcels,
    /// An unanswered request is probed, or a report of misbehaviour is sent.
    Reports,
    /// Expired messages are deleted.
    Retention,
}

impl Timer {
    pub(super) const ALL: [Timer; 27] = [
        Timer::Negotiation,
        Timer::Channels,
        Timer::Topology,
        Timer::Lan,
        Timer::Routing,
        Timer::Detours,
        Timer::Notes,
        Timer::Tunnels,
        Timer::Receipts,
        Timer::Typing,
        Timer::Sync,
        Timer::MissedMessages,
        Timer::UnknownAuthors,
        Timer::OwnChain,
        Timer::Ledger,
        Timer::Removal,
        Timer::Downloads,
        Timer::Uploads,
        Timer::SeederSearch,
        Timer::Relays,
        Timer::Broadcast,
        Timer::BoardCompaction,
        Timer::StoredMessages,
        Timer::Mailbox,
        Timer::Parcels,
        Timer::Reports,
        Timer::Retention,
    ];
}
