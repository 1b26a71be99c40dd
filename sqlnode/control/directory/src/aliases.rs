//! Former names of public items, retained so that existing code still compiles.

#[doc(hidden)]
pub use crate::coordinator as room;

pub(crate) mod coordinator {
    #[doc(hidden)]
    pub use crate::coordinator::Coordinator as Room;
    #[doc(hidden)]
    pub use crate::coordinator::DisconnectKind as Ending;
    #[doc(hidden)]
    pub use crate::coordinator::EMPTY_TIMEOUT as VACANT_MAX;
    #[doc(hidden)]
    pub use crate::coordinator::PoolSnapshot as Facts;
    #[doc(hidden)]
    pub use crate::coordinator::PresenceRecord as PresenceFact;
    #[doc(hidden)]
    pub use crate::coordinator::SEAT_RECLAIM_PERIOD as GATHER_FOR;
    #[doc(hidden)]
    pub use crate::coordinator::SILENCE_TIMEOUT as SILENCE_MAX;
    #[doc(hidden)]
    pub use crate::coordinator::SeatClaim as Claim;
}

pub(crate) mod ownership {
    #[doc(hidden)]
    pub use crate::ownership::ConnectFailure as NoLine;
    #[doc(hidden)]
    pub use crate::ownership::HEARTBEAT_INTERVAL as BEAT_EVERY;
    #[doc(hidden)]
    pub use crate::ownership::HEARTBEAT_TIMEOUT as BEAT_STOPPED_AFTER;
    #[doc(hidden)]
    pub use crate::ownership::Heartbeat as Beat;
    #[doc(hidden)]
    pub use crate::ownership::HeartbeatMonitor as Watch;
    #[doc(hidden)]
    pub use crate::ownership::HeldLease as Held;
    #[doc(hidden)]
    pub use crate::ownership::LEASE_DURATION as LEASE_FOR;
    #[doc(hidden)]
    pub use crate::ownership::LeaseManager as Keeper;
    #[doc(hidden)]
    pub use crate::ownership::LeaseOutcome as Holder;
}

pub(crate) mod reconciler {
    #[doc(hidden)]
    pub use crate::reconciler::POLL_INTERVAL as PERIOD;
}

impl crate::ownership::LeaseManager {
    #[doc(hidden)]
    pub fn told(&self, pool: rockpool_proto::PoolId) -> rockpool_proto::ChangeNumber {
        self.delivered_change(pool)
    }
}
