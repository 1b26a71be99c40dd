//! Tests of the metadata services and pool coordinators over real gRPC on loopback, on the store that `test_store` picks.
//!
//! Each node has its own runtime, so killing a node ends all its tasks. All nodes of a test share one store. Tests wait
//! for conditions with a deadline, instead of sleeping.

mod accounts;
mod administration;
mod auth;
mod balance;
mod broadcasts;
mod coordinator_failover;
mod coordinators;
mod devices;
mod fault_proxy;
mod invite_previews;
mod linking_and_recovery;
mod mailbox;
mod malformed_messages;
mod passkeys;
mod pictures;
mod pipes;
mod pools;
mod push_recorder;
mod query_plans;
mod reports;
mod resuming;
mod revocation;
mod stored_messages;
mod stream_forwarding;
mod support;
mod test_store;
mod transactions;
mod web;
