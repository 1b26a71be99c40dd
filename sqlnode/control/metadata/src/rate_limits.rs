//! Rate limits ("budgets") for the calls of accounts and their devices, defined in one table.
//!
//! Every call with an access token is charged to a budget, and expensive calls have their own. A device gets the rate
//! in [`RATE_LIMITS`], and an account that of a few devices. The limits are far above normal use. They stop a program
//! from filling every node's disk, or from making all members of a pool reload the member list over and over.
//!
//! The token buckets are in one node's memory. They protect its CPU time and storage, which needs no exact cluster-wide
//! count, and a throttled client should not cause a write.

use std::time::Duration;

use parking_lot::Mutex;
use rockpool_base::{Rate, RateLimiter, Time};
use rockpool_proto::{AccountId, DeviceId};

use crate::database::{Refusal, RefusalKind};

/// The kinds of call that have separate rate limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallKind {
    /// Any call without a rate limit of its own.
    Any,
    /// A login from a known device.
    LogIn,
    /// An attempt to enter a device-linking code.
    ConfirmLink,
    /// A login by the recovery key.
    Recover,
    /// A token refresh. Each one leaves a row for a month.
    Refresh,
    /// A device connecting to a pool. Each connection leaves a presence interval row.
    Attach,
    /// A transfer for measuring bandwidth. One connection checkup makes up to 130.
    MeasureBandwidth,
    /// A change of a name that is shown in every pool of the account. Each pool then reloads its members.
    Rename,
    /// Filing, listing and dismissing abuse reports.
    Report,
    /// Calls for saved messages, notices and announcements. Each may write rows or read many.
    StoredMessages,
    /// Taking or renewing a broadcast lease. The broadcasting device writes the lease's row every five seconds.
    Broadcast,
    /// Creating a pool.
    CreatePool,
    /// Joining or leaving a pool.
    Membership,
    /// Creating an invite.
    Invite,
    /// A ledger commit, which every member of the pool stores permanently.
    Commit,
    /// Any call that asks for the password again.
    Password,
    /// Reading or rotating the account's secret, which precedes each use of saved messages.
    Secrets,
    /// An exchange with a pool's mailbox: a poll, or up to a page of entries.
    Mailbox,
    /// Counting what waits in all of an account's pools.
    Unread,
    /// Managing Web Push subscriptions.
    Push,
    /// An exchange about parcels.
    Parcels,
    /// Storing or fetching one part of a parcel.
    ParcelPart,
}

/// For each kind of call: its description in error messages, a device's burst, and the time to regain one call.
const RATE_LIMITS: [(CallKind, &str, u32, Duration); 22] = [
    (CallKind::Any, "made so many requests", 1_000, Duration::from_millis(50)),
    (CallKind::LogIn, "logged in so often", 30, Duration::from_secs(60)),
    (CallKind::ConfirmLink, "tried so many codes", 10, Duration::from_secs(60)),
    (CallKind::Recover, "was recovered so often", 10, Duration::from_secs(60)),
    (CallKind::Refresh, "renewed its session so often", 60, Duration::from_secs(120)),
    (CallKind::Attach, "connected to pools so often", 200, Duration::from_secs(2)),
    (CallKind::MeasureBandwidth, "measured its bandwidth so often", 1_000, Duration::from_secs(2)),
    (CallKind::Rename, "was given so many names", 30, Duration::from_secs(30)),
    (CallKind::Report, "filed and read so many reports", 100, Duration::from_secs(5)),
    (CallKind::StoredMessages, "accessed stored messages so often", 500, Duration::from_secs(2)),
    (CallKind::Broadcast, "started and stopped so many broadcasts", 100, Duration::from_secs(1)),
    (CallKind::CreatePool, "made so many pools", 300, Duration::from_secs(30)),
    (CallKind::Membership, "joined and left pools so often", 300, Duration::from_secs(10)),
    (CallKind::Invite, "made so many invites", 500, Duration::from_secs(10)),
    (CallKind::Commit, "changed pools so often", 1_000, Duration::from_secs(2)),
    (CallKind::Password, "was asked for the password so often", 10, Duration::from_secs(30)),
    (CallKind::Secrets, "fetched the account's secrets so often", 1_000, Duration::from_secs(1)),
    (CallKind::Mailbox, "used the mailbox so often", 1_000, Duration::from_millis(200)),
    (CallKind::Unread, "counted unread messages so often", 200, Duration::from_secs(2)),
    (CallKind::Push, "changed its push subscriptions so often", 60, Duration::from_secs(30)),
    (CallKind::Parcels, "asked for the mailbox's files so often", 1_000, Duration::from_millis(200)),
    (CallKind::ParcelPart, "moved so much through the mailbox", 4_000, Duration::from_millis(10)),
];

/// An account's rate limit, as a multiple of a device's.
const DEVICES_PER_ACCOUNT: u32 = 4;
/// Maximum number of tracked buckets, reached only with hundreds of thousands of busy accounts. Subjects beyond it are
/// not limited, so that no client is throttled for the activity of others.
const TRACKED_BUCKETS_MAX: usize = 262_144;

/// The rate limiters of all accounts and devices at one node.
#[derive(Default)]
pub(crate) struct RateLimits {
    spent: Mutex<RateLimiter<(CallKind, [u8; 16])>>,
}

impl RateLimits {
    /// Charges one call to the rate limits of a device and its account. The refusal says how long to wait.
    pub(crate) fn charge_call(
        &self,
        now: Time,
        call: CallKind,
        account: AccountId,
        device: DeviceId,
    ) -> Result<(), Refusal> {
        let (_, what, burst, interval) = RATE_LIMITS[call as usize];
        let of_device = Rate::one_per(burst.into(), interval);
        let of_account = Rate::one_per((burst * DEVICES_PER_ACCOUNT).into(), interval / DEVICES_PER_ACCOUNT);
        let mut spent = self.spent.lock();
        for (who, id, rate) in [("device", device.0, of_device), ("account", account.0, of_account)] {
            if spent.has_space_for(now, &(call, id), TRACKED_BUCKETS_MAX) {
                spent.try_take(now, (call, id), rate, 1).map_err(|wait| {
                    let seconds = wait.as_secs_f64().ceil();
                    let text = format!("This {who} {what} that the next time has to wait. Try again in {seconds} s.");
                    Refusal::temporary(RefusalKind::Exhausted, text, wait)
                })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_table_has_a_row_for_each_call_kind() {
        for (index, (call, _, burst, _)) in RATE_LIMITS.iter().enumerate() {
            assert_eq!(*call as usize, index);
            assert!(*burst >= 10);
        }
    }

    #[test]
    fn calls_count_against_device_and_account_limits() {
        let rate_limits = RateLimits::default();
        let (ann, bob) = (AccountId([1; 16]), AccountId([2; 16]));
        let spend = |account, device: u8| {
            let device = DeviceId([device; 16]);
            (0..)
                .find_map(|count| {
                    Some((count, rate_limits.charge_call(Time(0), CallKind::Refresh, account, device).err()?))
                })
                .unwrap()
        };
        let (count, refusal) = spend(ann, 10);
        assert_eq!((count, refusal.retry_after), (60, Some(Duration::from_secs(120))));
        let text = "This device renewed its session so often that the next time has to wait. Try again in 120 s.";
        assert_eq!(refusal.text, text);
        rate_limits.charge_call(Time(0), CallKind::Any, ann, DeviceId([10; 16])).expect("another call");
        assert_eq!([spend(ann, 11).0, spend(ann, 12).0, spend(ann, 13).0], [60, 60, 60]);
        let (count, refusal) = spend(ann, 14);
        assert!(count == 0 && refusal.text.starts_with("This account"), "{refusal}");
        assert_eq!(spend(bob, 20).0, 60, "other accounts are not limited");
    }
}
