//! The ways in which a schema change may treat a table's existing rows.

/// A table with fewer rows than this is changed within the statement's transaction.
const JOB_ROWS_MIN: usize = 1_000;

/// How a session's schema changes treat existing rows. The caller sets it before each one, with
/// `rockpool_sql::set_schema_change_mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SchemaChangeMode {
    /// The statement's transaction deletes, rewrites and checks every row itself. Nothing is stored that a node at
    /// cluster version 2 cannot read.
    #[default]
    Eager,
    /// Dropping, truncating and adding a column with a non-volatile default change only the catalog, and a
    /// `rockpool_sql::Reclaimer` finds the unused rows. Other work on rows is part of the transaction.
    Transactional,
    /// Like `Transactional`, but work on the rows of a large table starts a job. The statement must be the only one in
    /// its transaction, and after the commit the caller runs the job from `rockpool_sql::take_started_job`.
    Online {
        /// The number of rows from which a table counts as large.
        rows_min: usize,
    },
}

impl SchemaChangeMode {
    /// Returns the mode for a statement in a cluster of version 4 or later. `alone` says that it is the only one in its
    /// transaction. After a conflict even a small table gets a job, since writes could keep a transaction that reads
    /// all rows from ever committing.
    pub fn for_statement(alone: bool, after_conflict: bool) -> SchemaChangeMode {
        match alone {
            true => SchemaChangeMode::Online { rows_min: if after_conflict { 0 } else { JOB_ROWS_MIN } },
            false => SchemaChangeMode::Transactional,
        }
    }
}

/// A session's mode, and the job that its last schema change started.
#[derive(Clone, Copy, Debug, Default)]
pub struct SchemaChanges {
    pub mode: SchemaChangeMode,
    /// The job's id, and the token of its first runner.
    pub started_job: Option<(u32, u64)>,
}
