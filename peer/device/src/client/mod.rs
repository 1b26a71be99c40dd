//! The gRPC client of the cluster: RPCs with failover, and the signalling stream.
//!
//! ```text
//!   transport   the connection to a node: the only part that differs between native and browser
//!   cluster     node failover, token refresh; `errors`: conversion of statuses to user-facing errors
//!   authority   following a rotation of the cluster's certificate authority
//!   pools       RPCs for pools
//!   ledgers     reading a pool's ledger and writing commits; `invite`: invite links
//!   compat      pools and accounts that predate ledgers
//!   linking, recovery, profiles   login without a password; display names and guests
//!   passwords   trimming new passwords, and trying both forms of an existing one
//!   revocation, secrets, keyring  erasing a revoked device's keys; rotating the account's secret
//!   resync      after a restore of the cluster: resuming the session, and returning commits
//!   stored      RPCs for saved messages, notices and announcements
//!   mailbox     RPCs for mailboxes, unread counts and Web Push
//!   signalling  one stream per open pool, on any reachable node
//! ```
//!
//! The client holds no pool or message state. Losing the cluster only produces an event.

mod address;
mod authority;
mod broadcasts;
mod cluster;
mod compat;
mod diagnostics;
mod errors;
mod identity;
mod invite;
mod invite_previews;
mod keyring;
mod ledgers;
mod linking;
mod mailbox;
mod passkeys;
mod passwords;
mod pictures;
mod pools;
mod profiles;
mod recovery;
mod relay;
mod reports;
mod resync;
mod revocation;
mod secrets;
mod signalling;
mod stored;
mod transport;

pub use crate::home::password_form::trim_password;
pub use address::ServerAddress;
pub use cluster::Cluster;
pub(crate) use compat::UpgradeEvidence;
pub use compat::UpgradePlan;
pub use identity::DeviceIdentity;
pub use invite::Invite;
pub(crate) use resync::{PoolResync, UNKNOWN_DEVICE_CAUSE};
pub(crate) use secrets::SecretUse;
pub use signalling::{ClusterEvent, Signalling, SignallingHandle};
#[doc(hidden)]
pub use transport::IncomingPipe;
pub use transport::{Channel, Incoming, REPLY_BYTES_MAX, Transport};
