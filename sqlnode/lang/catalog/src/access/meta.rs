//! The columns of the cluster's own tables that may be granted to ordinary roles.

use crate::catalog::Table;

pub const META_SCHEMA: &str = "meta";

/// The tables of `meta` with their grantable columns. Whatever is not listed is secret, so a new column is hidden until
/// it is added here. Hashes, keys, tokens, ciphertext, session ids and network addresses never belong here.
const GRANTABLE: [(&str, &str); 22] = [
    ("accounts", "account_id login_name login_key display_name created_at kind expires_at"),
    ("broadcasts", "pool_id device_id broadcast_id began_at ends_at"),
    ("coordinator_leases", "pool_id node_id incarnation lease_epoch acquired_at"),
    ("coordinators", "node_id incarnation beat beat_at"),
    ("deleted_pools", "pool_id deleted_at"),
    ("devices", "device_id account_id name kind created_at revoked_at last_seen_at"),
    ("former_members", "pool_id account_id joined_at left_at since_change"),
    ("guests", "account_id expires_at"),
    ("invites", "pool_id created_by created_at expires_at uses_allowed uses_left"),
    ("mailbox_usage", "pool_id device_id bytes"),
    ("members", "pool_id account_id role joined_at since_change reads_from muted"),
    ("migrations", "version title applied_at"),
    ("passkeys", "account_id name created_at used_at"),
    ("pool_names", "pool_id name"),
    ("pools", "pool_id name created_by created_at change_number invites_from history keep_seconds keep_since"),
    ("presence", "device_id account_id pool_id presence_epoch node_id since"),
    ("presence_intervals", "device_id presence_epoch account_id pool_id joined_at left_at heard_at"),
    ("quotas", "kind subject name maximum"),
    ("reports", "pool_id device_id account_id cheat filed_at"),
    ("restrictions", "kind subject deleted reason since"),
    ("sessions", "account_id device_id access_expires_at refresh_expires_at created_at ended_at end_reason"),
    ("suspensions", "pool_id device_id ends_at"),
];

/// Returns true for the schemas of the cluster's own tables.
pub fn is_internal_schema(schema: &str) -> bool {
    schema == META_SCHEMA || schema == "system"
}

pub fn is_grantable(table: &Table, column: usize) -> bool {
    let listed = GRANTABLE.iter().find(|(name, _)| table.schema == META_SCHEMA && table.name == *name);
    listed
        .zip(table.columns.get(column))
        .is_some_and(|((_, names), column)| names.split(' ').any(|name| name == column.name))
}
