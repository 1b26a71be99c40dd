//! Migration of the first release's tables. New columns and indexes are filled afterwards, in batches, so a table may
//! be larger than one transaction can hold.
//!
//! This is safe because a cluster of that release keeps its services closed until all migrations have run.

use crate::database::{Backend, DbError, Tx};
use crate::log_targets;

/// The last migration whose existing rows are filled afterwards, in batches. Up to this one, only a cluster of the
/// first release has existing rows.
const BACKFILLED_UP_TO: i32 = 16;

/// Runs a statement of the migration to `version`, and leaves existing rows to [`finish`] where that is safe.
pub(in crate::meta) fn execute_migration(tx: &mut Tx<'_>, version: i32, statement: &str) -> Result<(), DbError> {
    match version <= BACKFILLED_UP_TO {
        true => tx.execute_without_backfill(statement),
        false => tx.execute_script(statement),
    }
}

/// Fills the columns and indexes that migrations left unfilled.
pub(in crate::meta) async fn finish(database: &dyn Backend) -> Result<(), DbError> {
    let mut batches = 0u64;
    while database.transaction(|tx| tx.backfill_next_batch()).await? {
        batches += 1;
        if batches.is_multiple_of(100) {
            tracing::info!(
                target: log_targets::SCHEMA, batches,
                "filling new columns and indexes of the metadata tables"
            );
        }
    }
    Ok(())
}
