//! Row locks, and moving a transaction on to what their last holder left.

use super::{Engine, unexpected};
use crate::error::EngineError;
use crate::inbox::Inbox;
use rockpool_engine::{
    GroupId, Input, ListedLock, LockCall, LockDenial, LockOutcome, Reply, RetryReason, Timestamp, Transaction,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Whose locks they are. Dropping it frees them.
pub struct LockOwner {
    number: u64,
    group: GroupId,
    inbox: Option<Arc<Inbox>>,
}

impl LockOwner {
    /// For [`RowLocks::call`](rockpool_engine::RowLocks::call).
    pub fn number(&self) -> u64 {
        self.number
    }

    /// A commit with its ticket was answered, which has freed the locks.
    pub fn committed(mut self) {
        self.inbox = None;
    }
}

impl Drop for LockOwner {
    fn drop(&mut self) {
        if let Some(inbox) = &self.inbox {
            // Never refused; there is one for each owner at most.
            inbox.push_answer(Input::Unlock { group: self.group, owner: self.number });
        }
    }
}

impl Engine {
    /// An owner for one transaction's locks.
    pub fn lock_owner(&self) -> LockOwner {
        let number = self.shared.next_request.fetch_add(1, Ordering::Relaxed);
        LockOwner { number, group: self.shared.group, inbox: Some(self.shared.inbox.clone()) }
    }

    /// Asks the leader, and waits for as long as others hold what is wanted. With the outcome comes a timestamp for
    /// [`Engine::advance_to`]. A call that is no longer waited for goes on until its owner's next one, or its end.
    pub async fn lock(&self, call: LockCall) -> Result<(LockOutcome, Timestamp), EngineError> {
        let group = self.shared.group;
        match self.request(|request| Input::Lock { request, group, call }).await? {
            Reply::Lock { outcome, read_timestamp } => Ok((outcome, read_timestamp)),
            other => Err(unexpected(other)),
        }
    }

    /// The row locks of the whole cluster.
    pub async fn locks(&self) -> Result<Vec<ListedLock>, EngineError> {
        let owner = self.lock_owner();
        match self.lock(LockCall::List { owner: owner.number }).await?.0 {
            LockOutcome::Listed(locks) => Ok(locks),
            LockOutcome::Denied(LockDenial::NotYet) => Ok(Vec::new()),
            _ => Err(EngineError::Retry(RetryReason::NoLeader)),
        }
    }

    /// Lets a transaction see everything committed before the call. A conflict, if that touches what it has read or written.
    pub async fn advance(&self, transaction: &mut Transaction) -> Result<(), EngineError> {
        let newer = self.begin().await?;
        self.move_on(transaction, newer).await
    }

    /// The same up to a timestamp that [`Engine::lock`] named.
    pub async fn advance_to(&self, transaction: &mut Transaction, at: Timestamp) -> Result<(), EngineError> {
        let newer = self.transaction_at(at)?;
        self.move_on(transaction, newer).await
    }

    async fn move_on(&self, transaction: &mut Transaction, newer: Transaction) -> Result<(), EngineError> {
        let (group, since, until) = (self.shared.group, transaction.read_timestamp(), newer.read_timestamp());
        let mut written = None;
        if since < until
            && !transaction.advances_cheaply()
            && let Reply::Written(keys) =
                self.request(|request| Input::Written { request, group, since, until }).await?
        {
            written = keys;
        }
        match transaction.advance(newer, written).map_err(EngineError::Transaction)? {
            Some(key) => Err(EngineError::Conflict { key }),
            None => Ok(()),
        }
    }
}
