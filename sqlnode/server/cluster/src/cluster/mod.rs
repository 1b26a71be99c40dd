//! Cluster membership and administration: how nodes join, track each other and serve operators' commands.
//!
//! ```text
//!   trust      TLS to a cluster that is known only by its CA's fingerprint
//!   table      the last known member list, in memory and on disk
//!   members    the SQL tables system.nodes and system.join_tokens
//!   ca_row     the replicated state of the certificate authorities
//!   client     calls to other nodes, with this node's certificate
//!   upgrade    checks that all members support a later cluster version
//!   summary    aggregates the members' status reports
//!   service    the gRPC services Membership and Admin
//!   audit      the gRPC service that reads the audit log, in which `audited_call` records operators' calls
//! ```

mod audit;
mod audited_call;
mod ca_row;
mod client;
mod convert;
pub(crate) mod local_socket;
mod members;
mod service;
mod summary;
mod table;
mod trust;
mod upgrade;

pub use audit::{AUDIT_RECORDS_MAX, AuditService};
pub use audited_call::AuditedCall;
pub use ca_row::{read_ca_state, write_ca_state};
pub(crate) use client::NODE_CONNECTION_WINDOW_BYTES;
pub use client::{NodeClient, join};
pub use client::{REMOVED_BUT_VOTING, describe_anonymously, join_with_keyring, root_cause};
pub use convert::{
    Addresses, ExternalStoreReport, JoinResult, MemberList, NodeReport, NodeStatus, ReplicaReport, ReplicaRole,
    ServedBackup, StatusReport,
};
pub use members::{Members, prepare_database};
pub use members::{TOKEN_TTL_MAX, create_system_tables, not_a_member_message};
pub use service::require_member;
pub use service::{AdminService, LocalNode, MembershipService, require_node};
pub use table::{MemberTable, read_members};
pub use upgrade::Upgrade;
