//! The interface between the peer and its driver: inputs, outputs, events for the user, and calls to the cluster.

pub(crate) mod call;
pub(crate) mod delivery;
pub(crate) mod event;
pub(crate) mod input;
pub(crate) mod outbox;
pub(crate) mod output;
pub(crate) mod parcels;
pub(crate) mod range_job;
pub(crate) mod stored_messages;
