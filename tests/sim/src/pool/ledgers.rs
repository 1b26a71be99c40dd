//! The cluster's ledger service: a key-value model of `sqlnode/control/metadata/src/services/ledgers.rs` around the production
//! [`Sequencer`].
//!
//! ```text
//!   epoch/P       the last epoch; of two transactions that write the next one, only one commits
//!   commit/P/E    a commit with its receipt
//!   info/P        the newest GroupInfo
//! ```

use super::people::{People, account_keys, account_number, login_name, pool_id};
use super::tables::{Rows, TxnResult};
use crate::mutant::Mutant;
use rockpool_engine::TransactionError;
use rockpool_peer_core::{CallError, CallReply};
use rockpool_proto::Epoch;
use rockpool_trust::{
    Action, Commit, InviteId, InviteKey, Ledger, LedgerChange, LedgerReply, LedgerRequest, RuleViolation, Rules,
    Sequencer,
};

/// The number of commits per reply, kept small to exercise pagination.
const PAGE_COMMITS_MAX: u64 = 16;

pub(super) fn sequencer() -> Sequencer {
    Sequencer::new(&[0xcc; 32])
}

/// Returns the invite with which an account joins. For the founder's account number, returns the invite that all
/// initial members use.
pub(super) fn invite(account: u64) -> InviteKey {
    InviteKey::new(InviteId([account as u8; 16]), &[0x11; 16])
}

/// Returns the ledger action by which an account uses an invite.
pub(super) fn join_action(pool: u64, account: u64, invite: &InviteKey) -> Action {
    invite.accept(pool_id(pool), &account_keys(account), Some(login_name(account)))
}

/// A transaction's access to one pool's rows.
pub(super) struct PoolRows<'a> {
    pub(super) rows: Rows<'a>,
    pub(super) people: &'a People,
    pub(super) pool: u64,
    pub(super) now_ms: u64,
}

impl PoolRows<'_> {
    pub(super) fn epoch(&self) -> Result<u64, TransactionError> {
        Ok(self.rows.get(&format!("epoch/{}", self.pool))?.map_or(0, |[epoch]| epoch))
    }

    pub(super) fn commits(&self, after: u64, last: u64) -> Result<Vec<Commit>, TransactionError> {
        let commit = |epoch| {
            let row = self.rows.get_bytes(&format!("commit/{}/{epoch}", self.pool))?.unwrap_or_default();
            Ok(Commit::decode(&row).expect("a commit is written with its epoch"))
        };
        (after + 1..=last).map(commit).collect()
    }

    pub(super) fn ledger_at(&self, epoch: u64) -> Result<Ledger, TransactionError> {
        let mut ledger = Ledger::new(pool_id(self.pool));
        for commit in self.commits(0, epoch)? {
            ledger.restore(&commit).expect("the commit was accepted before");
        }
        Ok(ledger)
    }

    /// Creates the initial pool: founded by account 0, and joined by the accounts below `members`.
    pub(super) fn create_initial_pool(
        &mut self,
        members: u64,
        rules: Rules,
        mailbox: bool,
    ) -> Result<TxnResult, TransactionError> {
        if self.epoch()? > 0 {
            return Ok(TxnResult::Done);
        }
        let (pool, sequencer_key, key) = (self.pool, sequencer().key(), account_keys(0).public());
        let found = Action::Found { pool_name: "pool".into(), sequencer_key, key, login_name: login_name(0) };
        let mut actions = vec![(0, found), (0, invite(0).offer(members as u32, u64::MAX))];
        actions.extend((1..members).map(|account| (account, join_action(pool, account, &invite(0)))));
        actions.extend((rules != Rules::default()).then_some((0, Action::SetRules(rules))));
        actions.extend(mailbox.then(|| (0, Action::set_mailbox(true))));
        let mut ledger = Ledger::new(pool_id(pool));
        for (account, act) in actions {
            self.commit_as_account(&mut ledger, account, act)?.expect("the initial commits are valid");
            self.rows.admit_member(pool, account)?;
        }
        Ok(TxnResult::Done)
    }

    /// Accepts a device's commit if it has the next epoch, and returns the commits that the device lacks.
    pub(super) fn submit_and_fetch_commits(
        &mut self,
        request: &LedgerRequest,
        mutant: Option<Mutant>,
    ) -> Result<TxnResult, TransactionError> {
        let before = self.epoch()?;
        if let Some(commit) = request.commit.as_ref().filter(|commit| commit.epoch().0 == before + 1) {
            if self.rows.is_waiting(self.pool)? {
                return Ok(TxnResult::Called(Err(CallError::Refused("the pool waits for its devices".into()))));
            }
            let mut ledger = self.ledger_at(before)?;
            if let Err(breach) = self.append_commit(&mut ledger, commit, &request.group_info)? {
                return Ok(TxnResult::Called(Err(CallError::Refused(breach.to_string()))));
            }
            if mutant == Some(Mutant::VoteCountedTwice) && matches!(commit.act(), Action::Vote(..)) {
                self.count_vote_twice(&mut ledger, commit.act())?;
            }
        }
        let (after, epoch) = (request.after.0, self.epoch()?);
        let group_info = self.rows.get_bytes(&format!("info/{}", self.pool))?.filter(|_| request.wants_group_info);
        Ok(TxnResult::Called(Ok(CallReply::Ledger(LedgerReply {
            commits: self.commits(after, epoch.min(after + PAGE_COMMITS_MAX))?,
            epoch: Epoch(epoch),
            group_info: group_info.unwrap_or_default(),
            now_ms: self.now_ms,
            sequencer_key: sequencer().key(),
        }))))
    }

    /// Implements the `VoteCountedTwice` mutant. The production rules allow one vote per account, so the vote is
    /// repeated as an account that has not voted.
    fn count_vote_twice(&mut self, ledger: &mut Ledger, vote: &Action) -> Result<(), TransactionError> {
        for account in 0..self.people.account_count() {
            if self.commit_as_account(ledger, account, vote.clone())?.is_ok() {
                break;
            }
        }
        Ok(())
    }

    fn commit_as_account(
        &mut self,
        ledger: &mut Ledger,
        account: u64,
        act: Action,
    ) -> Result<Result<(), RuleViolation>, TransactionError> {
        match self.people.sign_next_commit(self.people.first_device_of(account), ledger, self.now_ms, act) {
            Ok(commit) => self.append_commit(ledger, &commit, &[]),
            Err(breach) => Ok(Err(breach)),
        }
    }

    /// Appends a commit, and applies its effects to the tables in the same transaction.
    fn append_commit(
        &mut self,
        ledger: &mut Ledger,
        commit: &Commit,
        group_info: &[u8],
    ) -> Result<Result<(), RuleViolation>, TransactionError> {
        let (commit, changes) = match sequencer().order(ledger, commit, group_info, self.now_ms) {
            Ok(ordered) => ordered,
            Err(breach) => return Ok(Err(breach)),
        };
        let (pool, epoch) = (self.pool, commit.epoch().0);
        self.rows.put(&format!("epoch/{pool}"), [epoch])?;
        self.rows.put_bytes(&format!("commit/{pool}/{epoch}"), commit.encode())?;
        if !group_info.is_empty() {
            self.rows.put_bytes(&format!("info/{pool}"), group_info.to_vec())?;
        }
        for change in changes {
            match change {
                LedgerChange::Left(account) => self.rows.remove_member(pool, account_number(account), self.now_ms)?,
                LedgerChange::Retracted(pin) => self.delete_stored_copies(pin.into())?,
                _ => {}
            }
        }
        Ok(Ok(()))
    }
}
