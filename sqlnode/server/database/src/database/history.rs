//! Snapshots of the past, for `AS OF SYSTEM TIME`.

use rockpool_runtime::{Engine, EngineError, Timestamp, TransactionError};
use rockpool_session::PastTime;
use rockpool_sql::{SqlError, SqlState, Type};
use rockpool_types::{DatabaseId, TextContext, encode_text};

use super::cluster_rows::{delete_row, read_row, write_row};
use super::{Database, DbError, Transaction, Tx, sql_error, time};
use crate::clock::{TOLERANCE_MS, Timeline};

const TIMELINE_ROW: &str = "timeline_1";

/// There is no row before the first break in the cluster's time, and no table before its first start has ended.
pub fn read_timeline(tx: &mut Tx<'_>) -> Result<Timeline, DbError> {
    match read_row(tx, TIMELINE_ROW) {
        Err(DbError::Sql(error))
            if [SqlState::UNDEFINED_TABLE, SqlState::INVALID_SCHEMA_NAME].contains(&error.state) =>
        {
            Ok(Timeline::default())
        }
        read => Ok(read?.unwrap_or_default()),
    }
}

pub fn write_timeline(tx: &mut Tx<'_>, timeline: &Timeline) -> Result<(), DbError> {
    write_row(tx, TIMELINE_ROW, timeline)
}

/// Deletes the timeline of another store, after its rows were copied.
pub fn delete_timeline(tx: &mut Tx<'_>) -> Result<(), DbError> {
    delete_row(tx, TIMELINE_ROW)
}

impl Database {
    /// Returns the timeline in this node's replica, which is at least as new as any transaction that has begun here.
    #[doc(hidden)]
    pub fn timeline(&self) -> Result<Timeline, DbError> {
        let main = self.open(DatabaseId::MAIN);
        main.run_in_open_transaction(&mut main.begin_stale()?, read_timeline)
    }

    fn resolve_wall_time(&self, wall_ms: u64, latest: Timestamp) -> Result<Timestamp, SqlError> {
        let (timeline, now_ms) = (self.timeline().map_err(sql_error)?, self.environment().wall_time().0 / 1_000);
        // The timeline follows a step of the clock only after the engine has, and not below cluster version 8.
        let is_current = self.engine().map_err(sql_error)?.commit_clock().wall_ms.abs_diff(now_ms) <= TOLERANCE_MS
            && timeline.time_of(latest) <= now_ms + TOLERANCE_MS;
        timeline.resolve(wall_ms).filter(|_| is_current).ok_or_else(|| {
            let message = "the commits of that time are not known, because the cluster's clock was wrong or in doubt";
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_hint("Give another time, or a commit timestamp.")
        })
    }

    /// Converts a point in the past to a timestamp up to which this replica has every commit.
    #[doc(hidden)]
    pub async fn resolve_past_time(&self, past: PastTime) -> Result<Timestamp, SqlError> {
        let latest = self.begin().await.map_err(sql_error)?.read_timestamp();
        match past {
            // Nothing has changed between the last commit and a later time.
            PastTime::WallMs(ms) => Ok(self.resolve_wall_time(ms, latest)?.min(latest)),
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
        let (Ok(Ok(oldest)), Ok(timeline)) = (self.engine().map(Engine::safe_point), self.timeline()) else {
            return error;
        };
        let unix_us = i64::try_from(timeline.time_of(oldest) * 1_000).unwrap_or(i64::MAX);
        let oldest = encode_text(&time(unix_us), &Type::Timestamptz(None), &TextContext::utc());
        error.with_detail(format!("The earliest time that can be read is {oldest}."))
    }
}
