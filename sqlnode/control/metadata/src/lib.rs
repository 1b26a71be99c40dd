//! The metadata services: the gRPC API through which devices log in, manage pools and find each other.
//!
//! ```text
//!   services      request handlers: validate, run one or two transactions, reply
//!   administration  the operator's commands for accounts and pools
//!   coordinators  signalling streams, and the driver of each pool's coordinator
//!   meta          the tables of accounts, pools and presence, and the SQL on them; `meta::compat` supports older data
//!   rate_limits   limits on the calls of accounts and devices
//!   ice           STUN and TURN servers for devices
//!   relay         the node's own relay: the TURN server's driver, and pipes
//!   web_push      the allowed push services, and VAPID
//!   network       client addresses, as limits count them
//!   database      the transaction interface
//! ```
//!
//! This crate knows no storage engine, listener or configuration. The program that hosts it supplies:
//!
//! | trait | provides |
//! |---|---|
//! | [`database::Backend`], [`database::Executor`] | serializable transactions that run SQL |
//! | [`database::Environment`] | the clock and the RNG |
//! | [`coordinators::Nodes`] | the cluster's members, and channels to them |
//!
//! It then calls [`coordinators::Coordinators::start`] and [`services::Services::open`], mounts
//! [`services::Services::routes`] on its listener, and periodically runs [`meta::sweep::sweep`] and
//! [`meta::guests::remove_expired`].

pub mod administration;
mod aliases;
pub mod coordinators;
pub mod database;
pub mod ice;
mod log_targets;
pub mod meta;
pub mod network;
mod rate_limits;
#[doc(hidden)]
pub mod relay;
pub mod services;
pub mod web_push;
