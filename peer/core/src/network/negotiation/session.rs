//! The negotiation state of one connection. The parent module has the state diagram.

use rockpool_proto::PresenceEpoch;

use crate::common::time::Time;
use crate::network::overlay::Role;
use crate::network::signal::{Candidate, Fingerprint};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The connection is not wanted, or there is no route for signals.
    Idle,
    Waiting {
        ask_at: Time,
    },
    Offering {
        deadline: Time,
    },
    Connecting {
        deadline: Time,
    },
    Up {
        /// When to restart ICE, after it lost the path.
        restart_at: Option<Time>,
        /// When to give up on the ICE restart in progress.
        restart_deadline: Option<Time>,
    },
    Backoff {
        until: Time,
    },
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) state: State,
    /// Our role: offering or answering. While a connection attempt is open, this is the role in that attempt; before
    /// that, the role that the overlay assigns.
    pub(super) role: Option<Role>,
    pub(super) generation: u64,
    pub(super) round: u32,
    /// The other side's presence epoch when this connection attempt began.
    pub(super) remote_epoch: PresenceEpoch,
    /// The newest presence epoch for which the overlay wanted this connection.
    pub(super) wanted_epoch: PresenceEpoch,
    pub(super) expected: Option<Fingerprint>,
    /// Whether the remote description of the current offer/answer round was passed to the driver.
    pub(super) described: bool,
    /// The number of local descriptions that the driver is still creating. Only the last belongs to the current round.
    pub(super) describing: u32,
    /// ICE candidates that arrived before their description, each with its connection's generation number and its ICE
    /// restart round.
    pub(super) early: Vec<(u64, u32, Option<Candidate>)>,
    /// The number of remote candidates passed to the driver in this round.
    pub(super) candidates: usize,
    /// Those of them that were trickled. In a restart each comes twice: over the link, and through the cluster.
    pub(super) trickled: Vec<Option<Candidate>>,
    pub(super) failures: u32,
}

impl Session {
    pub(super) fn new() -> Session {
        Session {
            state: State::Idle,
            role: None,
            generation: 0,
            round: 0,
            remote_epoch: PresenceEpoch(0),
            wanted_epoch: PresenceEpoch(0),
            expected: None,
            described: false,
            describing: 0,
            early: Vec::new(),
            candidates: 0,
            trickled: Vec::new(),
            failures: 0,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }

    /// Returns whether the driver has a WebRTC connection for the current attempt.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.state, State::Offering { .. } | State::Connecting { .. } | State::Up { .. })
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match self.state {
            State::Idle => None,
            State::Waiting { ask_at } => Some(ask_at),
            State::Offering { deadline } | State::Connecting { deadline } => Some(deadline),
            State::Up { restart_at, restart_deadline } => restart_at.into_iter().chain(restart_deadline).min(),
            State::Backoff { until } => Some(until),
        }
    }
}
