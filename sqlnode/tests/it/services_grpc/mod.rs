//! The metadata services and the rooms over real gRPC on loopback, with the replicated engine under them.
//!
//! Each node runs in a runtime of its own, so that killing one kills everything that it was doing, and all nodes of a test
//! share one store. Nothing here waits for a fixed time: tests wait for what should happen, with a deadline.

mod accounts;
mod auth;
mod broadcasts;
mod devices;
mod entrances;
mod kept;
mod lines;
mod passkeys;
mod plans;
mod pools;
mod reports;
mod rooms;
mod support;
mod takeover;
mod web;
mod wire;
