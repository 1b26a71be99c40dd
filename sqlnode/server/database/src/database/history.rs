//! Snapshots of the past, for `AS OF SYSTEM TIME`.

use rockpool_runtime::{Engine, EngineError, Timestamp, TransactionError};
use rockpool_session::PastTime;
use rockpool_sql::{SqlError, SqlState, Type};
use rockpool_types::{TextContext, encode_text};

use super::{Database, Transaction, sql_error, time};

impl Database {
    /// Converts a point in the past to a timestamp up to which this replica has every commit.
    #[doc(hidden)]
    pub async fn resolve_past_time(&self, past: PastTime) -> Result<Timestamp, SqlError> {
        let latest = self.begin().await.map_err(sql_error)?.read_timestamp();
        match past {
            // Nothing has changed between the last commit and a later time.
            PastTime::WallMs(ms) => Ok(Timestamp(Timestamp::from_wall_ms(ms.saturating_add(1)).0 - 1).min(latest)),
            PastTime::Timestamp(at) if at <= latest.0 => Ok(Timestamp(at)),
            PastTime::Timestamp(at) => {
                let message = format!("timestamp {at} is later than this cluster's last commit, {}", latest.0);
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
            }
        }
    }

    /// Begins a transaction that reads the state at a point in the past. It must not be committed.
    #[doc(hidden)]
    pub async fn begin_at(&self, past: PastTime) -> Result<Transaction, SqlError> {
        match self.engine().map_err(sql_error)?.begin_at(self.resolve_past_time(past).await?) {
            Err(EngineError::Transaction(TransactionError::TooOld)) => Err(self.too_old_error()),
            begun => Transaction::from_begin_result(self.state.id, begun).map_err(sql_error),
        }
    }

    fn too_old_error(&self) -> SqlError {
        let error = SqlError::new(SqlState::SNAPSHOT_TOO_OLD, "the rows of that time are no longer stored")
            .with_hint("Nodes keep old versions for --keep-versions. For an earlier time, restore a backup.");
        let Ok(Ok(oldest)) = self.engine().map(Engine::safe_point) else { return error };
        let unix_us = i64::try_from(oldest.wall_ms() * 1_000).unwrap_or(i64::MAX);
        let oldest = encode_text(&time(unix_us), &Type::Timestamptz(None), &TextContext::utc());
        error.with_detail(format!("The earliest time that can be read is {oldest}."))
    }
}
