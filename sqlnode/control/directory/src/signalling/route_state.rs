//! A stream's knowledge of its route, for answering pings and for resuming.

use std::time::Duration;

use rockpool_base::{Rate, Time, TokenBucket};

use super::messages::AttachRequest;

/// How often a stream may resume. One whose route keeps breaking is better opened at another node.
const RESUME_RATE: Rate = Rate::one_per(8, Duration::from_secs(10));

/// The state of a stream's route to its coordinator.
#[derive(Debug)]
pub(super) struct RouteState {
    /// The request with which the route is opened again.
    pub(super) request: Option<AttachRequest>,
    /// Whether the device has accepted further Welcomes.
    pub(super) is_resumable: bool,
    pub(super) is_resuming: bool,
    pub(super) resumes: TokenBucket,
    /// When the route was opened, or a ping last forwarded.
    pub(super) checked_at: Time,
    /// Whether a signal was forwarded after the last ping.
    pub(super) has_new_signal: bool,
    pub(super) is_keepalive_due: bool,
    /// The spread of reconnects that the device was last sent.
    pub(super) reconnect_spread: Duration,
}

impl Default for RouteState {
    fn default() -> Self {
        Self {
            request: None,
            is_resumable: false,
            is_resuming: false,
            resumes: TokenBucket::new(RESUME_RATE),
            checked_at: Time::default(),
            has_new_signal: false,
            is_keepalive_due: false,
            reconnect_spread: Duration::ZERO,
        }
    }
}
