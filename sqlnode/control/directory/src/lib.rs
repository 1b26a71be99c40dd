//! The cluster's control plane as sans-IO state machines: devices' signalling streams, presence in each pool,
//! ownership of each pool's coordinator, and Raft membership.
//!
//! | state machine | decides |
//! |---|---|
//! | [`signalling::SignallingStream`] | how a device's stream is opened, relayed, throttled and ended |
//! | [`coordinator::Coordinator`] | a pool's roster and seats, the messages to devices, and when a presence ends |
//! | [`ownership`] | which node owns a pool's coordinator, and when another takes over |
//! | [`overload::JoinLimiter`] | which joins a busy node refuses, and when their devices retry |
//! | [`balance::Balancer`] | how many devices a node redirects, and to which nodes |
//! | [`reconciler::Reconciler`] | which nodes join and leave the Raft group, and when a node must stop |
//!
//! Each takes inputs and the current time and yields outputs, as `rockpool-base` describes. The node's drivers execute
//! the outputs over SQL, gRPC and streams, and make no decisions.

mod aliases;
pub mod balance;
pub mod coordinator;
pub mod overload;
pub mod ownership;
pub mod reconciler;
pub mod signalling;

pub use aliases::*;
