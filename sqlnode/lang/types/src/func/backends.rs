//! PostgreSQL's functions that signal sessions or delay a statement.

use std::time::Duration;

use super::arguments::{float_arg, int_arg, interval_arg, raw_time_arg};
use super::datetime::add_interval_in_zone;
use super::entry::{Call, Entry};
use crate::backends::{BackendSignal, Backends};
use crate::datum::calendar::Zone;
use crate::datum::{UNIX_OFFSET_MICROS, Value};
use crate::error::{Result, SqlError, SqlState};

fn backends<'a>(call: &Call<'a>) -> Result<&'a dyn Backends> {
    call.context.backends().ok_or_else(|| SqlError::unsupported("sleeping outside of a session"))
}

fn signal(a: &[Value], call: &Call<'_>, signal: BackendSignal) -> Result<Value> {
    let wait_ms = u64::try_from(a.get(1).map_or(0, int_arg))
        .map_err(|_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "\"timeout\" must not be negative"))?;
    let (pid, wait) = (int_arg(&a[0]) as i32, Duration::from_millis(wait_ms));
    call.context.signal_backend(pid, signal, wait).map(Value::Bool)
}

fn sleep(a: &[Value], call: &Call<'_>) -> Result<Value> {
    // `max` turns NaN into zero too, so the conversion fails only for a duration that is too long.
    let duration = Duration::try_from_secs_f64(float_arg(&a[0]).max(0.0)).unwrap_or(Duration::MAX);
    backends(call)?.sleep(duration).map(|()| Value::text(""))
}

/// Sleeps until the time that `end` computes from the current one.
fn sleep_until(call: &Call<'_>, end: impl FnOnce(i64) -> Result<i64>) -> Result<Value> {
    let backends = backends(call)?;
    let now = backends.now_us() - UNIX_OFFSET_MICROS;
    let micros = u64::try_from(end(now)?.saturating_sub(now)).unwrap_or(0);
    backends.sleep(Duration::from_micros(micros)).map(|()| Value::text(""))
}

fn sleep_for(a: &[Value], call: &Call<'_>) -> Result<Value> {
    sleep_until(call, |now| add_interval_in_zone(&Zone::session(call.context.time_zone), now, &interval_arg(&a[0])))
}

fn terminate(a: &[Value], call: &Call<'_>) -> Result<Value> {
    signal(a, call, BackendSignal::Terminate)
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("pg_cancel_backend", "int4", "bool", |a, call| signal(a, call, BackendSignal::Cancel)).volatile(),
    Entry::scalar("pg_terminate_backend", "int4", "bool", terminate).volatile(),
    Entry::scalar("pg_terminate_backend", "int4 int8", "bool", terminate).volatile(),
    Entry::scalar("pg_sleep", "float8", "void", sleep).volatile(),
    Entry::scalar("pg_sleep_for", "interval", "void", sleep_for).volatile(),
    Entry::scalar("pg_sleep_until", "timestamptz", "void", |a, call| sleep_until(call, |_| Ok(raw_time_arg(&a[0]))))
        .volatile(),
];
