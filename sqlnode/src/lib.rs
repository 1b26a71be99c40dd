//! `rockpool-node`: the server program that an operator runs.
//!
//! ```text
//!   cli           commands, exit codes                   config       flags, environment, configuration file
//!   node          starts and stops a node                identity     data folder, CA, keys
//!   cluster       joining, members, status               listen       gRPC, web and HTTP listeners
//!   pg            PostgreSQL wire protocol, TLS, login   metrics      Prometheus metrics
//!   roles         SQL roles and passwords                cancel       statement cancellation
//!   database      transactions over the engine           admission    connection limits and eviction
//!   locks         cluster-wide advisory locks            address      parsing of hosts and ports
//!   error         startup and command errors             backup       backup and restore
//!   administration  accounts and pools, for the operator
//!   console       the operator's web page                traces       OpenTelemetry spans
//!   doctor        checks of the host and its network     feed         the change feed
//!   audit         the audit log                          rotation     replacing the cluster's CA
//! ```
//!
//! The gRPC services that devices call are in `rockpool-metadata`, and run on `database`.
//! RocksDB's and raft's types stay below the engine; pgwire's stay in `pg`.

mod address;
mod administration;
pub mod admission;
mod aliases;
mod audit;
mod backup;
mod cancel;
pub mod cli;
pub mod cluster;
mod compat;
pub mod config;
mod console;
pub mod database;
mod doctor;
pub mod error;
mod feed;
pub mod identity;
pub mod listen;
pub mod locks;
mod memory;
pub mod metrics;
pub mod node;
pub mod pg;
pub mod roles;
mod rotation;
mod traces;

pub use aliases::*;
