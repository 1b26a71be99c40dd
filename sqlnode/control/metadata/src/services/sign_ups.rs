//! A node's sign-up policy, and its rate limit on new accounts per address. The burst size equals the hourly rate.
//!
//! Each address has its own token bucket. Addresses beyond the tracking limit share one.

use std::time::Duration;

use parking_lot::Mutex;
use rockpool_base::{Rate, RateLimiter, Time};

use super::Services;
use crate::database::{DbError, Refusal, RefusalKind};
use crate::meta::model::SignUpRule;
use crate::meta::sign_up_rule;
use crate::network::Network;

const HOUR: Duration = Duration::from_secs(60 * 60);
/// Maximum number of addresses with their own bucket.
const TRACKED_ADDRESSES_MAX: usize = 16_384;

/// The rate limit on new accounts.
pub(super) struct SignUps {
    rate: Rate,
    /// Buckets by address. `None` is shared by unknown addresses and those beyond the tracking limit.
    made: Mutex<RateLimiter<Option<Network>>>,
}

impl SignUps {
    /// Creates the limiter for `per_hour` accounts per address, with a minimum of one.
    pub(super) fn new(per_hour: u32) -> Self {
        let burst = per_hour.max(1);
        Self { rate: Rate::one_per(burst.into(), HOUR / burst), made: Mutex::default() }
    }

    /// Charges one sign-up to an address's bucket. The refusal says when to retry.
    pub(super) fn charge_sign_up(&self, now: Time, address: Option<Network>) -> Result<(), Refusal> {
        let mut made = self.made.lock();
        let address = address.filter(|_| made.has_space_for(now, &address, TRACKED_ADDRESSES_MAX));
        made.try_take(now, address, self.rate, 1).map_err(|wait| {
            let text = format!(
                "Many accounts were made from your address, so the next one has to wait. Try again in {} min, or through \
                 another node. An account that exists can be logged in to at any time.",
                wait.as_secs().div_ceil(60).max(1)
            );
            Refusal::temporary(RefusalKind::Exhausted, text, wait)
        })
    }
}

impl Services {
    /// Sets this node's own rule for sign-ups. `None` leaves it to the cluster.
    #[doc(hidden)]
    pub fn with_sign_up_setting(self, sign_up_setting: Option<SignUpRule>) -> Self {
        Self { sign_up_setting, ..self }
    }

    pub(super) async fn must_allow_sign_up(&self, is_invited: bool) -> Result<(), DbError> {
        let rule = self.database().transaction(|tx| sign_up_rule::in_force(tx, self.sign_up_setting)).await?;
        Ok(check_rule(rule, is_invited)?)
    }
}

/// Refuses a sign-up that the rule forbids. The invite itself is validated when it is used.
fn check_rule(rule: SignUpRule, is_invited: bool) -> Result<(), Refusal> {
    let text = match rule {
        SignUpRule::Open => return Ok(()),
        SignUpRule::Invited if is_invited => return Ok(()),
        SignUpRule::Invited => {
            "New accounts need an invite here. Ask somebody who is in a pool of this cluster for one, and sign up with it."
        }
        SignUpRule::Closed => {
            "No new accounts are made here. Ask whoever runs this cluster. With an account that exists you can log in."
        }
    };
    Err(Refusal::new(RefusalKind::Forbidden, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> Option<Network> {
        Some(Network::of(std::net::IpAddr::V4(number.into())))
    }

    #[test]
    fn address_gets_burst_then_hourly_sign_up_rate() {
        let sign_ups = SignUps::new(4);
        for _ in 0..4 {
            sign_ups.charge_sign_up(Time(0), address(1)).unwrap();
        }
        let refusal = sign_ups.charge_sign_up(Time(0), address(1)).unwrap_err();
        assert_eq!(refusal.retry_after, Some(Duration::from_secs(15 * 60)));
        assert!(refusal.text.contains("15 min"), "{refusal}");
        sign_ups.charge_sign_up(Time(0), address(2)).unwrap();
    }

    #[test]
    fn addresses_beyond_tracking_limit_share_one_bucket() {
        let sign_ups = SignUps::new(1);
        for number in 0..TRACKED_ADDRESSES_MAX as u32 {
            sign_ups.charge_sign_up(Time(0), address(number)).unwrap();
        }
        sign_ups.charge_sign_up(Time(0), address(u32::MAX)).unwrap();
        sign_ups.charge_sign_up(Time(0), address(u32::MAX - 1)).unwrap_err();
    }

    #[test]
    fn sign_up_policy_rejects_uninvited_or_all_clients() {
        let admits = |rule, is_invited| check_rule(rule, is_invited).is_ok();
        assert!(admits(SignUpRule::Open, false) && admits(SignUpRule::Invited, true));
        assert!(!admits(SignUpRule::Invited, false) && !admits(SignUpRule::Closed, true));
    }
}
