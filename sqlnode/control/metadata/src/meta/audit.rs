//! The table of the audit log, which the node writes.

/// Creates `system.audit_log`. The rows of each category are numbered consecutively.
pub const AUDIT_TABLES: &[&str] = &["CREATE TABLE IF NOT EXISTS system.audit_log (
    category text NOT NULL,
    number bigint NOT NULL,
    at timestamptz NOT NULL,
    node bigint NOT NULL,
    actor text NOT NULL,
    source text NOT NULL,
    action text NOT NULL,
    subject text NOT NULL,
    outcome text NOT NULL,
    detail text NOT NULL,
    format smallint NOT NULL,
    PRIMARY KEY (category, number)
)"];
