//! Conversions between the engine's types and SQL's.

use rockpool_engine::{LockDenial, LockNeed, LockStrength, LockWaitPolicy, LockingResult, TransactionError, kv};
use rockpool_session::{LockResult, LockingMode};
use rockpool_types::{Direction, LockReason, RowLockStrength, SqlError, SqlState, StoreError};

/// Converts an error from a transaction's reads or writes.
pub fn store_error(error: TransactionError) -> StoreError {
    let text = error.to_string();
    match error {
        TransactionError::TooOld | TransactionError::NoState(_) => StoreError::Retry(text),
        TransactionError::KeyTooLong { .. } | TransactionError::ValueTooLong { .. } => StoreError::Limit(text),
        TransactionError::TooLarge { .. } => StoreError::TransactionFull(text),
        TransactionError::Spill(kv::StoreError::Io { text, full: true }) => StoreError::disk_full(&format!(
            "the temporary files of large transactions ({text}); write less in one transaction, free \
             disk space or raise the node's --large-transaction-disk"
        )),
        TransactionError::Store(_) | TransactionError::Spill(_) => StoreError::Fatal(text),
    }
}

pub(crate) fn denial_error(denial: LockDenial, is_table: bool) -> SqlError {
    let (state, hint) = match denial {
        LockDenial::Busy => (SqlState::LOCK_NOT_AVAILABLE, "Another transaction holds it: pg_locks shows whose."),
        LockDenial::Deadlock => (
            SqlState::DEADLOCK_DETECTED,
            "Run the transaction again. Those that lock rows in one order never deadlock.",
        ),
        LockDenial::Full => (SqlState::OUT_OF_MEMORY, "Run the transaction again when others have ended."),
        LockDenial::Lost | LockDenial::NotYet => {
            let message = format!("the transaction must be run again: {denial}");
            return SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
                .with_hint("The transaction might succeed if retried.");
        }
    };
    let message = match denial {
        LockDenial::Busy if is_table => "could not obtain lock on relation".to_owned(),
        _ => denial.to_string(),
    };
    SqlError::new(state, message).with_hint(hint)
}

pub(crate) fn engine_direction(direction: Direction) -> kv::Direction {
    match direction {
        Direction::Forward => kv::Direction::Forward,
        Direction::Backward => kv::Direction::Backward,
    }
}

/// Returns how strongly a statement requires a row lock, or `None` if the statement's locking mode does not take that
/// lock.
pub(crate) fn lock_need(reason: LockReason, mode: LockingMode) -> Option<LockNeed> {
    match reason {
        LockReason::Wait => Some(LockNeed::Named(LockWaitPolicy::Wait)),
        LockReason::NoWait => Some(LockNeed::Named(LockWaitPolicy::Fail)),
        LockReason::SkipLocked => Some(LockNeed::Named(LockWaitPolicy::Skip)),
        LockReason::Change if mode.changes => Some(LockNeed::Implied),
        LockReason::Change => Some(LockNeed::Upgrade),
        LockReason::Constraint => mode.constraints.then_some(LockNeed::Implied),
    }
}

pub(crate) fn engine_lock_strength(strength: RowLockStrength) -> LockStrength {
    match strength {
        RowLockStrength::Claim => LockStrength::Claim,
        RowLockStrength::KeyShare => LockStrength::KeyShare,
        RowLockStrength::Share => LockStrength::Share,
        RowLockStrength::NoKeyUpdate => LockStrength::NoKeyUpdate,
        RowLockStrength::Update => LockStrength::Update,
    }
}

/// Converts the engine's lock strength to SQL's row lock strength, for lock listings.
pub fn sql_lock_strength(strength: LockStrength) -> RowLockStrength {
    match strength {
        LockStrength::Claim => RowLockStrength::Claim,
        LockStrength::KeyShare => RowLockStrength::KeyShare,
        LockStrength::Share => RowLockStrength::Share,
        LockStrength::NoKeyUpdate => RowLockStrength::NoKeyUpdate,
        LockStrength::Update => RowLockStrength::Update,
    }
}

pub(crate) fn lock_result(result: LockingResult) -> LockResult {
    match result {
        LockingResult::Stands => LockResult::Unchanged,
        LockingResult::Waited => LockResult::Waited,
        LockingResult::Again => LockResult::Incomplete,
        LockingResult::Stale => LockResult::Changed,
    }
}
