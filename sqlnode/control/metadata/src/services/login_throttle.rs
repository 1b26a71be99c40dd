//! Brute-force protection for account logins, with exponential backoff.
//!
//! An attempt is counted *before* the password is checked, in the transaction that checks the limit, so a hundred
//! parallel guesses count like a hundred sequential ones, on any nodes. A correct password refunds its attempt. The
//! counters are in a table, so every node enforces them and they survive restarts.
//!
//! Attempts are counted per login name and per client address. A device that is registered to the account and has
//! proved its key has its own counter instead. So an attacker cannot lock out the owner, even from the same address,
//! which whole households and offices share.

use std::time::Duration;

use rockpool_proto::DeviceId;
use rockpool_types::Value;

use crate::database::{DbError, Refusal, RefusalKind, Tx, time};
use crate::network::Network;

/// The count of failed logins for an account, device or address resets after this long without a failure.
const RESET_AFTER_US: i64 = 60 * 60 * 1_000_000;
/// Counter rows are deleted after this long without a failure.
const SWEEP_AFTER_US: i64 = 24 * 60 * 60 * 1_000_000;
/// Maximum number of stale failure counter rows deleted for each new one.
const SWEEP_ROWS_MAX: i64 = 4;
/// The first delay imposed after too many failed logins; each further failure doubles it.
const DELAY_FIRST_US: i64 = 1_000_000;

/// The subject that a login attempt is counted against.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ThrottleSubject {
    /// A login name, for attempts from devices that the account does not know.
    Account(String),
    /// A device registered to the account.
    Device(DeviceId),
    /// The client's network address.
    Address(Option<Network>),
}

impl ThrottleSubject {
    fn key(&self) -> String {
        match self {
            Self::Account(login_key) => format!("account:{login_key}"),
            Self::Device(device) => format!("device:{device}"),
            Self::Address(Some(address)) => format!("address:{address}"),
            Self::Address(None) => "address:unknown".to_owned(),
        }
    }

    /// Returns the number of failures allowed without delay, since users mistype and many may share one address.
    fn failures_before_delay(&self) -> i64 {
        match self {
            Self::Account(_) | Self::Device(_) => 4,
            Self::Address(_) => 20,
        }
    }

    fn delay_max_us(&self) -> i64 {
        match self {
            Self::Account(_) | Self::Device(_) => 60 * 1_000_000,
            Self::Address(_) => 5 * 60 * 1_000_000,
        }
    }

    /// Returns the delay before the next attempt, after this many failures.
    fn delay_us(&self, failures: i64) -> i64 {
        let beyond = failures - self.failures_before_delay();
        if beyond <= 0 {
            return 0;
        }
        let doublings = u32::try_from(beyond - 1).unwrap_or(u32::MAX).min(20);
        (DELAY_FIRST_US << doublings).min(self.delay_max_us())
    }
}

/// Refuses a throttled client without counting an attempt. Call this before doing any expensive work for it.
pub(super) fn must_not_be_throttled(tx: &mut Tx<'_>, subjects: &[ThrottleSubject]) -> Result<(), DbError> {
    subjects.iter().try_for_each(|subject| check_recent_failures(tx, subject).map(drop))
}

/// Returns a subject's recent failure count, or `None` if it has no row. Refuses while the subject is throttled.
fn check_recent_failures(tx: &mut Tx<'_>, subject: &ThrottleSubject) -> Result<Option<i64>, DbError> {
    let now_us = tx.now_us();
    let row = tx.query_opt(
        "SELECT failures, last_failure_at, blocked_until FROM meta.login_attempts WHERE subject = $1",
        &[Value::text(subject.key())],
    )?;
    let Some(row) = row else { return Ok(None) };
    let wait_us = row.time_us(2)?.saturating_sub(now_us);
    if wait_us > 0 {
        let wait_us = wait_us.min(subject.delay_max_us());
        return Err(throttled_refusal(Duration::from_micros(wait_us.unsigned_abs())).into());
    }
    let forgotten = row.time_us(1)?.saturating_add(RESET_AFTER_US) <= now_us;
    Ok(Some(if forgotten { 0 } else { row.int(0)? }))
}

/// Counts an attempt against each subject, or refuses if one of them is throttled.
pub(super) fn count_attempt(tx: &mut Tx<'_>, subjects: &[ThrottleSubject]) -> Result<(), DbError> {
    let now_us = tx.now_us();
    for subject in subjects {
        let known = check_recent_failures(tx, subject)?;
        let failures = (known.unwrap_or_default() + 1).min(i64::from(i32::MAX));
        let blocked_until = time(now_us.saturating_add(subject.delay_us(failures)));
        let failures = Value::Int4(i32::try_from(failures).unwrap_or(i32::MAX));
        let params = [Value::text(subject.key()), failures, time(now_us), blocked_until];
        let sql = if known.is_some() {
            "UPDATE meta.login_attempts SET failures = $2, last_failure_at = $3, blocked_until = $4 WHERE subject = $1"
        } else {
            "INSERT INTO meta.login_attempts (subject, failures, last_failure_at, blocked_until) VALUES ($1, $2, $3, $4)"
        };
        tx.execute(sql, &params)?;
        if known.is_none() {
            // Each new row deletes some stale ones, so that attempts with made-up names cannot grow the table forever.
            delete_stale_counters(tx)?;
        }
    }
    Ok(())
}

/// Refunds counted login attempts after a correct password: all for the account or device, but only one for the
/// address. Otherwise an attacker could reset the address's counter with their own account.
pub(super) fn refund_attempt(tx: &mut Tx<'_>, subjects: &[ThrottleSubject]) -> Result<(), DbError> {
    for subject in subjects {
        let key = [Value::text(subject.key())];
        match subject {
            ThrottleSubject::Account(_) | ThrottleSubject::Device(_) => {
                tx.execute("DELETE FROM meta.login_attempts WHERE subject = $1", &key)?;
            }
            ThrottleSubject::Address(_) => {
                tx.execute(
                    "UPDATE meta.login_attempts SET failures = failures - 1, blocked_until = last_failure_at \
                     WHERE subject = $1 AND failures > 0",
                    &key,
                )?;
            }
        }
    }
    Ok(())
}

/// Deletes a few stale counter rows, so that made-up names do not fill the table.
fn delete_stale_counters(tx: &mut Tx<'_>) -> Result<(), DbError> {
    let before = time(tx.expiry_us().saturating_sub(SWEEP_AFTER_US));
    let stale = tx.query(
        "SELECT subject FROM meta.login_attempts WHERE last_failure_at < $1 ORDER BY last_failure_at LIMIT $2",
        &[before, Value::Int8(SWEEP_ROWS_MAX)],
    )?;
    for row in stale {
        tx.execute("DELETE FROM meta.login_attempts WHERE subject = $1", &[row.value(0)?.clone()])?;
    }
    Ok(())
}

fn throttled_refusal(wait: Duration) -> Refusal {
    let seconds = wait.as_secs_f64().ceil();
    let text = format!(
        "There were too many wrong passwords, so the next try has to wait. Try again in {seconds} s; \
         a device that logged in before is not slowed by others' guesses."
    );
    Refusal::temporary(RefusalKind::Exhausted, text, wait)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_delay_doubles_after_free_failures_up_to_a_cap() {
        let account = ThrottleSubject::Account("ann".into());
        let delays: Vec<i64> = [1, 4, 5, 6, 7, 10, 11, 1_000].map(|n| account.delay_us(n) / 1_000_000).into();
        assert_eq!(delays, [0, 0, 1, 2, 4, 32, 60, 60]);
        assert_eq!(ThrottleSubject::Address(None).delay_us(20), 0);
        assert_eq!(ThrottleSubject::Address(None).delay_us(i64::from(i32::MAX)), 300_000_000);
    }

    #[test]
    fn ipv6_prefix_shares_one_throttle_counter() {
        let subject = |text: &str| ThrottleSubject::Address(Some(Network::of(text.parse().unwrap()))).key();
        assert_eq!(subject("2001:db8:1:2:3::9"), subject("2001:db8:1:2:ffff::1"));
        assert_ne!(subject("10.0.0.1"), subject("10.0.0.2"));
        assert_eq!(subject("::ffff:10.0.0.1"), subject("10.0.0.1"), "as a listener on [::] sees it");
    }
}
