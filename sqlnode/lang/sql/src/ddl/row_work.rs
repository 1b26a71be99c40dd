//! The work on existing rows that a schema change leaves to a job.

use rockpool_catalog::ColumnConversion;

/// Collects what a statement would do to rows, while it changes only its copy of the table's definition.
#[derive(Debug, Default)]
pub(super) struct RowWork {
    /// True if every row must be read.
    pub(super) scans: bool,
    /// True if every row must be written again.
    pub(super) rewrites: bool,
    /// True if the statement needs something that a job cannot do.
    pub(super) needs_transaction: bool,
    pub(super) conversions: Vec<ColumnConversion>,
    /// The old and new OID of each index that is rebuilt.
    pub(super) renumbered: Vec<(u32, u32)>,
}
