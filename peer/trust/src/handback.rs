//! Ledger recovery after a cluster restore: devices return the commits that the cluster has signed and lost.
//!
//! ```text
//!   device: its newest head               cluster: Needs { after }
//!   device: a page of commits after that  cluster: Needs { after } ... then Level, or Forked
//! ```
//!
//! Each commit must carry this cluster's receipt and pass the ledger's rules, so it does not matter who returns it, or
//! in which order devices return copies of different lengths.

use rockpool_proto::{DeviceId, Epoch, PoolId};

use crate::commit::{Commit, Head};
use crate::ledger::{Ledger, LedgerChange};
use crate::sequencer::Sequencer;
use crate::violation::RuleViolation;

/// The maximum size of a page of returned commits, which must fit in one RPC.
const PAGE_BYTES_MAX: usize = 192 * 1024;

/// How the cluster's ledger compares with a device's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handback {
    /// The cluster has all of the device's commits.
    Level,
    /// The cluster needs the device's commits that follow this epoch.
    Needs { after: Epoch },
    /// The cluster has ordered this head in place of the first commit of the page.
    Forked(Head),
}

/// Returns the page of a device's commits that follows an epoch. `commits` is its whole copy of the ledger.
pub fn handback_page(commits: &[Commit], after: Epoch) -> &[Commit] {
    let rest = usize::try_from(after.0).ok().and_then(|after| commits.get(after..)).unwrap_or_default();
    let mut bytes = 0;
    let fitting = rest.iter().take_while(|commit| {
        bytes += commit.wire_bytes();
        bytes <= PAGE_BYTES_MAX
    });
    &rest[..fitting.count()]
}

impl Sequencer {
    /// Returns whether this cluster has ordered a commit, in any pool. It then also checked the author's account,
    /// device and login name.
    pub fn has_ordered(&self, commit: &Commit) -> bool {
        commit.head().is_some_and(|head| head.is_signed_by_sequencer(commit.pool, &self.key()))
    }

    /// Appends the commits of `page` that continue the ledger, and compares the result with the device's newest `head`.
    /// Also returns the changes that they made. After an error the ledger must be discarded.
    pub fn take_back(
        &self,
        pool: PoolId,
        ledger: &mut Ledger,
        head: Head,
        page: &[Commit],
    ) -> Result<(Handback, Vec<(Epoch, LedgerChange)>), RuleViolation> {
        let known = page.iter().take_while(|commit| ledger.contains(commit)).count();
        let (lost, mut changes) = (&page[known..], Vec::new());
        // A ledger checks receipts with the key in its first commit, which a forger would choose.
        let is_ours = |commit: &Commit| commit.pool == pool && self.has_ordered(commit);
        if !head.is_signed_by_sequencer(pool, &self.key()) || !lost.iter().all(is_ours) {
            return Err(RuleViolation::Forged);
        }
        if let Some(first) = lost.first() {
            let before = Epoch(first.epoch.0.saturating_sub(1));
            if ledger.head(before).map_or([0; 32], |head| head.hash) != first.previous {
                return Ok((Handback::Needs { after: Epoch(0) }, changes));
            }
            match ledger.head(first.epoch) {
                // Ask again from the fork, so that the page holds as much of the other branch as possible.
                Some(_) if known > 0 => return Ok((Handback::Needs { after: before }, changes)),
                Some(ours) => return Ok((Handback::Forked(ours), changes)),
                None => ledger.expect_upgrade(first),
            }
        }
        for commit in lost {
            changes.extend(ledger.append(commit)?.into_iter().map(|change| (commit.epoch, change)));
        }
        let handback = match (ledger.head(head.epoch), page.last()) {
            (Some(ours), _) if ours.hash == head.hash => Handback::Level,
            (_, Some(last)) => Handback::Needs { after: last.epoch },
            (None, None) => Handback::Needs { after: ledger.epoch() },
            // The copies differ somewhere, so compare them from the start.
            (Some(_), None) => Handback::Needs { after: Epoch(0) },
        };
        Ok((handback, changes))
    }
}

impl Ledger {
    /// Returns the unrevoked devices of the current members. Any of them may have written the next commit.
    pub fn admitted_devices(&self) -> impl Iterator<Item = DeviceId> {
        let devices = self.people().values().flat_map(|person| &person.devices);
        devices.map(|key| key.device_id()).filter(|device| self.admits(*device))
    }
}

impl Commit {
    /// Returns the commit's time by the cluster's clock, in milliseconds since 1970-01-01 UTC.
    pub fn at_ms(&self) -> u64 {
        self.at_ms
    }
}

#[cfg(test)]
mod tests {
    use rockpool_proto::AccountId;

    use super::*;
    use crate::{AccountKeys, Action, Author, DeviceKeys, InviteId, InviteKey};

    fn founder() -> AccountKeys {
        AccountKeys::new(AccountId([1; 16]), &[1; 32])
    }

    fn pool() -> PoolId {
        founder().public().pool_id([0; 3])
    }

    fn cluster() -> Sequencer {
        Sequencer::new(&[9; 32])
    }

    /// Builds a ledger that is founded and then gets one invite for each number.
    fn chain(sequencer: &Sequencer, invites: &[u8]) -> (Ledger, Vec<Commit>) {
        let (account, device, mut ledger) = (founder(), DeviceKeys::from_secret(&[2; 32]), Ledger::new(pool()));
        let (pool_name, login_name) = ("reef".into(), "ann".into());
        let found = Action::Found { pool_name, sequencer_key: sequencer.key(), key: account.public(), login_name };
        let invites = invites.iter().map(|id| InviteKey::new(InviteId([*id; 16]), &[0; 16]).offer(1, u64::MAX));
        let commits = [found].into_iter().chain(invites).map(|act| {
            let commit = ledger.draft(Author { device: &device, account: &account }, 1, act).unwrap();
            sequencer.order(&mut ledger, &commit, &[], 1).unwrap().0
        });
        let commits = commits.collect();
        (ledger, commits)
    }

    /// Runs the exchange to its end, with at most two commits a page.
    fn hand_back(ledger: &mut Ledger, commits: &[Commit]) -> Result<Handback, RuleViolation> {
        let (head, mut page) = (commits.last().and_then(Commit::head).unwrap(), &commits[..0]);
        for _ in 0..20 {
            match cluster().take_back(pool(), ledger, head, page)?.0 {
                Handback::Needs { after } => page = handback_page(commits, after).chunks(2).next().unwrap(),
                done => return Ok(done),
            }
        }
        panic!("the exchange does not end");
    }

    #[test]
    fn copies_of_any_length_in_any_order_restore_the_longest() {
        let (whole, commits) = chain(&cluster(), &[1, 2, 3, 4, 5]);
        for lengths in [[2, 6, 4], [6, 1, 3], [3, 5, 6]] {
            let mut ledger = Ledger::new(pool());
            for length in lengths {
                assert_eq!(hand_back(&mut ledger, &commits[..length]), Ok(Handback::Level));
            }
            assert_eq!(ledger, whole);
        }
    }

    #[test]
    fn fork_is_found_at_its_first_epoch_and_changes_nothing() {
        let (ours, _) = chain(&cluster(), &[1, 2, 7, 8]);
        for theirs in [&[1, 2, 3][..], &[1, 2, 3, 4], &[1, 2, 3, 4, 5, 6]] {
            let mut ledger = ours.clone();
            let handback = hand_back(&mut ledger, &chain(&cluster(), theirs).1);
            assert_eq!(handback, Ok(Handback::Forked(ours.head(Epoch(4)).unwrap())));
            assert_eq!(ledger, ours);
        }
    }

    #[test]
    fn ledger_with_another_sequencers_receipts_is_refused() {
        let (genuine, forged) = (chain(&cluster(), &[]).1, chain(&Sequencer::new(&[8; 32]), &[]).1);
        for (head, page) in [(&forged, &genuine), (&genuine, &forged)] {
            let taken = cluster().take_back(pool(), &mut Ledger::new(pool()), head[0].head().unwrap(), page);
            assert_eq!(taken, Err(RuleViolation::Forged));
        }
    }

    #[test]
    fn page_is_bounded_and_empty_past_the_end() {
        let many = vec![chain(&cluster(), &[]).1.remove(0); 2_000];
        let page = handback_page(&many, Epoch(1));
        assert!(!page.is_empty() && page.iter().map(Commit::wire_bytes).sum::<usize>() <= PAGE_BYTES_MAX);
        assert!(handback_page(&many, Epoch(u64::MAX)).is_empty());
    }
}
