//! PostgreSQL's advisory lock functions. The calling session holds the locks.

use super::arguments::int_arg;
use super::entry::{Call, Entry};
use crate::datum::Value;
use crate::error::{Result, SqlError};
use crate::locks::{AdvisoryLocks, LockKey, LockMode, LockScope};

fn session_advisory_locks<'a>(call: &'a Call<'_>) -> Result<&'a dyn AdvisoryLocks> {
    call.context.locks.ok_or_else(|| SqlError::unsupported("an advisory lock outside of a session"))
}

fn lock_key_from_args(a: &[Value]) -> LockKey {
    match a {
        [first, second] => LockKey::Two(int_arg(first) as i32, int_arg(second) as i32),
        _ => LockKey::One(a.first().map_or(0, int_arg)),
    }
}

const EXCLUSIVE: LockMode = LockMode::Exclusive;
const SHARED: LockMode = LockMode::Shared;
const SESSION: LockScope = LockScope::Session;
const TRANSACTION: LockScope = LockScope::Transaction;

fn lock(a: &[Value], call: &Call<'_>, mode: LockMode, scope: LockScope) -> Result<Value> {
    session_advisory_locks(call)?.acquire(lock_key_from_args(a), mode, scope, true)?;
    Ok(Value::text(""))
}

fn try_lock(a: &[Value], call: &Call<'_>, mode: LockMode, scope: LockScope) -> Result<Value> {
    session_advisory_locks(call)?.acquire(lock_key_from_args(a), mode, scope, false).map(Value::Bool)
}

fn unlock(a: &[Value], call: &Call<'_>, mode: LockMode) -> Result<Value> {
    session_advisory_locks(call)?.release(lock_key_from_args(a), mode).map(Value::Bool)
}

fn unlock_all(_: &[Value], call: &Call<'_>) -> Result<Value> {
    session_advisory_locks(call)?.release_all()?;
    Ok(Value::text(""))
}

/// Declares each function twice: for one `int8` key and for two `int4` keys.
macro_rules! with_both_key_forms {
    ($($name:literal $result:literal $body:expr;)*) => {
        &[
            $(
                Entry::scalar($name, "int8", $result, $body).volatile(),
                Entry::scalar($name, "int4 int4", $result, $body).volatile(),
            )*
            Entry::scalar("pg_advisory_unlock_all", "", "void", unlock_all).volatile(),
        ]
    };
}

pub(super) const FUNCTIONS: &[Entry] = with_both_key_forms! {
    "pg_advisory_lock" "void" |a, call| lock(a, call, EXCLUSIVE, SESSION);
    "pg_advisory_lock_shared" "void" |a, call| lock(a, call, SHARED, SESSION);
    "pg_advisory_xact_lock" "void" |a, call| lock(a, call, EXCLUSIVE, TRANSACTION);
    "pg_advisory_xact_lock_shared" "void" |a, call| lock(a, call, SHARED, TRANSACTION);
    "pg_try_advisory_lock" "bool" |a, call| try_lock(a, call, EXCLUSIVE, SESSION);
    "pg_try_advisory_lock_shared" "bool" |a, call| try_lock(a, call, SHARED, SESSION);
    "pg_try_advisory_xact_lock" "bool" |a, call| try_lock(a, call, EXCLUSIVE, TRANSACTION);
    "pg_try_advisory_xact_lock_shared" "bool" |a, call| try_lock(a, call, SHARED, TRANSACTION);
    "pg_advisory_unlock" "bool" |a, call| unlock(a, call, EXCLUSIVE);
    "pg_advisory_unlock_shared" "bool" |a, call| unlock(a, call, SHARED);
};
