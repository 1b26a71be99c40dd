//! `AS OF SYSTEM TIME` on statements and on transaction blocks.

use rockpool_sql::{SqlError, SqlState, Statement};
use rockpool_types::NoCatalog;

use super::{TransactionBlock, no_transaction_block_error};
use crate::past_time::PastTime;

impl TransactionBlock {
    /// Parses a statement's own clause, if it has one.
    pub(crate) fn parse_system_time(&self, statement: &Statement, now_us: i64) -> Result<Option<PastTime>, SqlError> {
        statement.system_time().map(|text| PastTime::parse(text, now_us, &self.text_context(&NoCatalog))).transpose()
    }

    /// Returns the time at which a statement reads, or `None` for the present.
    pub(crate) fn past_time_of(&self, statement: &Statement, now_us: i64) -> Result<Option<PastTime>, SqlError> {
        match (self.parse_system_time(statement, now_us)?, self.past_time) {
            (Some(_), Some(_)) => {
                let message = "a statement cannot have AS OF SYSTEM TIME in a transaction that has it";
                Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
            }
            (own, of_block) => Ok(own.or(of_block)),
        }
    }

    /// Makes the open transaction block read-only, and all its statements read at `time`. `read_only` is the access
    /// mode that the same statement names.
    pub(crate) fn set_past_time(&mut self, time: PastTime, read_only: Option<bool>) -> Result<(), SqlError> {
        if !self.in_block() {
            return Err(no_transaction_block_error("SET TRANSACTION AS OF SYSTEM TIME"));
        }
        if self.modes_fixed {
            let message = "a transaction's AS OF SYSTEM TIME must be set before any query";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        self.past_time = Some(time);
        self.change_modes(read_only.or(Some(true)), None)
    }
}
