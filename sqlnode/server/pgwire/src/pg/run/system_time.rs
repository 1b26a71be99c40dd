//! Runs statements with `AS OF SYSTEM TIME` on a second snapshot. The transaction's own snapshot still decides what the
//! session's role may do, so a privilege that was revoked cannot be used by going back in time.

use rockpool_sql::{SqlError, Statement};

use super::{Connection, begun};

impl Connection {
    /// Opens the snapshot of the past that a statement reads, or closes an earlier statement's. `parsed` is the
    /// statement of a Parse message; otherwise it is the current one.
    pub(in crate::pg) async fn select_snapshot(&mut self, parsed: Option<&Statement>) -> Result<(), SqlError> {
        let time = match parsed.or_else(|| self.session.current_statement().map(|run| run.statement)) {
            Some(statement) => self.session.past_time(statement)?,
            None => None,
        };
        let (transaction, slot) = (begun(&mut self.transaction)?, &self.registered.slot);
        // All statements of a transaction with AS OF SYSTEM TIME share one snapshot.
        if transaction.past_time() == time {
            return Ok(());
        }
        transaction.set_past(None);
        let Some(time) = time else { return Ok(()) };
        let past = tokio::select! {
            biased;
            past = Box::pin(self.database.begin_at(time)) => past?,
            () = slot.cancelled() => return Err(slot.cancellation_error()),
        };
        transaction.set_past(Some((time, past)));
        Ok(())
    }
}
