//! Rotation of the cluster's certificate authority while it serves.
//!
//! ```text
//!   credentials   this node's keyring: follows the replicated state, in the folder and in every listener
//!   members       calls to the members, and the rules for when enough of them are ready
//!   service       the gRPC service behind `rockpool-node ca`, which commits the steps
//!   follower      every node's task: follows the state, and hands keys to members that lack them
//! ```
//!
//! The steps themselves are `identity::CaState`. Keys never enter the replicated store, where snapshots and backups
//! without keys would keep them.

mod credentials;
mod follower;
mod members;
mod service;

pub use credentials::{NodeCredentials, link_tls_options};
pub use follower::{follow_rotations, locked_out_error, wait_until_locked_out};
pub use members::{Progress, member_progress};
pub use service::RotationService;
