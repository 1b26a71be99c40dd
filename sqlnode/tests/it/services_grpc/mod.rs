//! Tests of the metadata services and pool coordinators over real gRPC on loopback, backed by the replicated engine.
//!
//! Each node has its own runtime, so killing a node ends all its tasks. All nodes of a test share one store. Tests wait
//! for conditions with a deadline, instead of sleeping.

mod accounts;
mod administration;
mod auth;
mod broadcasts;
mod coordinator_failover;
mod coordinators;
mod devices;
mod invite_previews;
mod linking_and_recovery;
mod mailbox;
mod malformed_messages;
mod passkeys;
mod pictures;
mod pools;
mod push_recorder;
mod query_plans;
mod reports;
mod revocation;
mod stored_messages;
mod stream_forwarding;
mod support;
mod web;
