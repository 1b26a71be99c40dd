//! Brute-force protection for SQL logins.
//!
//! Failed logins are counted per role name, whether or not the role exists, and per client address. The counters are in
//! this node's memory, which is bounded. Once a role has logged in from an address, that pair is
//! counted on its own, so guesses from elsewhere cannot lock it out.
//!
//! An attempt counts from its start, so a hundred in parallel get no further than a hundred in sequence. But while
//! earlier attempts may still succeed, the next one waits instead of being refused, because a connection pool opens all
//! its connections at once.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_base::{Rate, RateLimiter, Time};
use rockpool_database::address::Network;
use rockpool_database::database::Environment;
use rockpool_database::roles::{Key, hmac};
use tokio::sync::Notify;

/// Rate limit on failed logins per address, or per pair of role and address that has logged in before.
const FAILURES_PER_ADDRESS_RATE: Rate = Rate::one_per(20, Duration::from_secs(10));
/// Rate limit on a role's failed logins from all addresses that it has not logged in from before.
const FAILURES_PER_ROLE_RATE: Rate = Rate::one_per(50, Duration::from_secs(5));
/// Maximum number of roles and addresses whose failed logins are counted individually. The rest share one counter.
const TRACKED_SUBJECTS_MAX: usize = 16_384;
/// Maximum number of remembered pairs of role and address that have logged in.
const KNOWN_CLIENTS_MAX: usize = 4_096;

/// A keyed hash of a role name, which has a fixed size whatever name a client sends.
type RoleHash = [u8; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum ThrottleSubject {
    Role(RoleHash),
    Address(Network),
    Known(RoleHash, Network),
    /// The shared failure counter for the roles and addresses beyond the tracking limit.
    Others,
}

impl ThrottleSubject {
    fn rate(self) -> Rate {
        match self {
            ThrottleSubject::Role(_) => FAILURES_PER_ROLE_RATE,
            ThrottleSubject::Address(_) | ThrottleSubject::Known(..) | ThrottleSubject::Others => {
                FAILURES_PER_ADDRESS_RATE
            }
        }
    }
}

/// A login attempt in progress.
#[derive(Debug)]
struct ActiveAttempt {
    role: RoleHash,
    address: Network,
    subjects: Vec<ThrottleSubject>,
}

/// The reason that a login attempt cannot start yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AttemptDenied {
    /// The login attempts in progress would exhaust the failure limit if they all failed. Retry when one has ended.
    Busy,
    /// There were too many failed logins; wait this long.
    Wait(Duration),
}

/// The counters of failed and in-progress logins, and the pairs of role and address that have logged in before.
#[derive(Debug, Default)]
struct ThrottleState {
    failures: RateLimiter<ThrottleSubject>,
    in_progress: HashMap<ThrottleSubject, u32>,
    /// The last successful login time of each pair of role and address.
    known: HashMap<(RoleHash, Network), Time>,
}

impl ThrottleState {
    /// Starts a login attempt for a role from an address, if the limits allow it.
    fn begin_attempt(&mut self, now: Time, role: RoleHash, address: Network) -> Result<ActiveAttempt, AttemptDenied> {
        let mut subjects = match self.known.contains_key(&(role, address)) {
            true => vec![ThrottleSubject::Known(role, address)],
            false => vec![ThrottleSubject::Address(address), ThrottleSubject::Role(role)],
        };
        for subject in &mut subjects {
            // Pairs of role and address that have logged in before are few, so they never fall back to the shared
            // failure counter.
            if !matches!(subject, ThrottleSubject::Known(..))
                && !self.failures.has_space_for(now, subject, TRACKED_SUBJECTS_MAX)
            {
                *subject = ThrottleSubject::Others;
            }
            let failures = self.failures.bucket(subject, subject.rate());
            let wait = failures.wait(now, 1);
            if !wait.is_zero() {
                return Err(AttemptDenied::Wait(wait));
            }
            let in_progress = self.in_progress.get(subject).copied().unwrap_or_default();
            if u64::from(in_progress) >= failures.available(now) {
                return Err(AttemptDenied::Busy);
            }
        }
        for subject in &subjects {
            *self.in_progress.entry(*subject).or_default() += 1;
        }
        Ok(ActiveAttempt { role, address, subjects })
    }

    /// Ends an attempt. An abandoned attempt counts as a failure.
    fn end_attempt(&mut self, now: Time, ended: &ActiveAttempt, right: bool) {
        for subject in &ended.subjects {
            if let Some(in_progress) = self.in_progress.get_mut(subject) {
                *in_progress -= 1;
                if *in_progress == 0 {
                    self.in_progress.remove(subject);
                }
            }
            if !right {
                // Ignore a failure to take a rate limit token: an empty bucket already means the maximum delay.
                let _ = self.failures.try_take(now, *subject, subject.rate(), 1);
            }
        }
        if right {
            self.remember_known_client(now, (ended.role, ended.address));
        }
    }

    fn remember_known_client(&mut self, now: Time, who: (RoleHash, Network)) {
        if self.known.len() >= KNOWN_CLIENTS_MAX && !self.known.contains_key(&who) {
            let oldest = self.known.iter().min_by_key(|(_, last)| **last).map(|(who, _)| *who);
            oldest.and_then(|oldest| self.known.remove(&oldest));
        }
        self.known.insert(who, now);
    }
}

/// The login throttle of one node's SQL listener.
pub(super) struct LoginThrottle {
    environment: Arc<dyn Environment>,
    /// Key for hashing role names, so that clients cannot find collisions.
    secret: Key,
    state: Mutex<ThrottleState>,
    ended: Notify,
}

/// Permission to attempt a login. It counts as a failure, however it ends, unless it [`succeeds`](Attempt::mark_succeeded).
pub struct Attempt<'a> {
    throttle: &'a LoginThrottle,
    begun: ActiveAttempt,
    right: bool,
}

impl LoginThrottle {
    pub(super) fn new(environment: Arc<dyn Environment>, secret: Key) -> Self {
        Self { environment, secret, state: Mutex::default(), ended: Notify::new() }
    }

    /// Starts a login attempt. If the attempts in progress could exhaust the failure limit, waits for them first. After
    /// too many failures, returns the time to wait as the error.
    pub(super) async fn begin_attempt(&self, user: &str, from: IpAddr) -> Result<Attempt<'_>, Duration> {
        let mut role = RoleHash::default();
        role.copy_from_slice(&hmac(&self.secret, user.as_bytes())[..16]);
        loop {
            // Register for the notification before checking, so that an attempt that ends in between is not missed.
            let ended = self.ended.notified();
            let begun = self.state.lock().begin_attempt(self.environment.wall_time(), role, Network::of(from));
            match begun {
                Ok(begun) => return Ok(Attempt { throttle: self, begun, right: false }),
                Err(AttemptDenied::Wait(wait)) => return Err(wait),
                Err(AttemptDenied::Busy) => ended.await,
            }
        }
    }
}

impl Attempt<'_> {
    /// Marks the login attempt as successful.
    pub fn mark_succeeded(mut self) {
        self.right = true;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.throttle.state.lock().end_attempt(self.throttle.environment.wall_time(), &self.begun, self.right);
        self.throttle.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: RoleHash = [1; 16];

    fn address(number: u32) -> Network {
        Network::of(std::net::IpAddr::V4(number.into()))
    }

    /// Fails logins until one is throttled. Returns the number of failures and the required wait.
    fn fail_until_throttled(
        state: &mut ThrottleState,
        role: RoleHash,
        mut from: impl FnMut(u32) -> Network,
    ) -> (u32, Duration) {
        for count in 0.. {
            match state.begin_attempt(Time(0), role, from(count)) {
                Ok(begun) => state.end_attempt(Time(0), &begun, false),
                Err(AttemptDenied::Wait(wait)) => return (count, wait),
                Err(AttemptDenied::Busy) => panic!("none is under way"),
            }
        }
        unreachable!("guessing ends")
    }

    #[test]
    fn address_is_throttled_after_too_many_failures() {
        let mut state = ThrottleState::default();
        assert_eq!(fail_until_throttled(&mut state, ROOT, |_| address(1)), (20, Duration::from_secs(10)));
        assert_eq!(fail_until_throttled(&mut state, [2; 16], |_| address(1)).0, 0, "whatever role it tries");
        state.begin_attempt(Time(0), ROOT, address(2)).expect("others are not held up");
    }

    #[test]
    fn distributed_guessing_does_not_lock_out_known_address() {
        let mut state = ThrottleState::default();
        let own = state.begin_attempt(Time(0), ROOT, address(7)).unwrap();
        state.end_attempt(Time(0), &own, true);
        assert_eq!(fail_until_throttled(&mut state, ROOT, |count| address(100 + count)), (50, Duration::from_secs(5)));
        state.begin_attempt(Time(0), ROOT, address(7)).expect("a known address is not throttled");
        state.begin_attempt(Time(0), [2; 16], address(100)).expect("another role");
    }

    #[test]
    fn concurrent_attempts_wait_instead_of_being_refused() {
        let mut state = ThrottleState::default();
        let mut in_progress: Vec<ActiveAttempt> =
            (0..20).map(|_| state.begin_attempt(Time(0), ROOT, address(1)).unwrap()).collect();
        assert_eq!(state.begin_attempt(Time(0), ROOT, address(1)).unwrap_err(), AttemptDenied::Busy);
        state.end_attempt(Time(0), &in_progress.pop().unwrap(), true);
        state.begin_attempt(Time(0), ROOT, address(1)).expect("a success frees a slot and makes the address known");
        in_progress.iter().for_each(|begun| state.end_attempt(Time(0), begun, false));
        let unknown = state.begin_attempt(Time(0), [2; 16], address(1)).unwrap();
        state.end_attempt(Time(0), &unknown, false);
        assert_eq!(
            state.begin_attempt(Time(0), [2; 16], address(1)).unwrap_err(),
            AttemptDenied::Wait(Duration::from_secs(10))
        );
    }

    #[test]
    fn login_throttle_memory_is_bounded() {
        let mut state = ThrottleState::default();
        for number in 0..40_000u32 {
            let mut role = [0; 16];
            role[..4].copy_from_slice(&number.to_be_bytes());
            if let Ok(begun) = state.begin_attempt(Time(0), role, address(number)) {
                state.end_attempt(Time(0), &begun, number % 2 == 0);
            }
        }
        assert!(state.failures.tracked() <= TRACKED_SUBJECTS_MAX + 2 && state.known.len() <= KNOWN_CLIENTS_MAX);
        assert!(state.in_progress.is_empty());
    }
}
