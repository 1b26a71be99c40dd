//! The engine's row lock API, and refreshing a transaction to see the previous holder's writes.

use super::{Engine, reply_to_error};
use crate::clock;
use crate::error::EngineError;
use crate::inbox::Inbox;
use rockpool_engine::{
    GroupId, Input, ListedLock, LockCall, LockDenial, LockOutcome, Reply, RetryReason, Timestamp, Transaction,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A guard that owns one transaction's row locks. Dropping it releases them.
pub struct LockOwner {
    number: u64,
    group: GroupId,
    inbox: Option<Arc<Inbox>>,
}

impl LockOwner {
    /// Returns the owner id for [`RowLocks::call`](rockpool_engine::RowLocks::call).
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Stops the guard from releasing the row locks on drop. Call this once a commit that carried the lock ticket was
    /// answered, since that has released them.
    pub fn committed(mut self) {
        self.inbox = None;
    }
}

impl Drop for LockOwner {
    fn drop(&mut self) {
        if let Some(inbox) = &self.inbox {
            // The inbox's queue for internal inputs is unbounded, but each lock owner adds at most one `Unlock`.
            inbox.push_internal(Input::Unlock { group: self.group, owner: self.number });
        }
    }
}

impl Engine {
    /// Creates a lock owner for one transaction.
    pub fn lock_owner(&self) -> LockOwner {
        let number = self.shared.next_request.fetch_add(1, Ordering::Relaxed);
        LockOwner { number, group: self.shared.group, inbox: Some(self.shared.inbox.clone()) }
    }

    /// Sends a lock call to the leader and waits as long as others hold the locks. Also returns a timestamp for
    /// [`Engine::advance_to`]. If the future is dropped, the call stays queued until its lock owner makes another call
    /// or ends.
    pub async fn lock(&self, call: LockCall) -> Result<(LockOutcome, Timestamp), EngineError> {
        let group = self.shared.group;
        match self.request(|request| Input::Lock { request, group, call }).await? {
            Reply::Lock { outcome, read_timestamp } => Ok((outcome, read_timestamp)),
            other => Err(reply_to_error(other)),
        }
    }

    /// Lists the row locks of the whole cluster.
    pub async fn locks(&self) -> Result<Vec<ListedLock>, EngineError> {
        let owner = self.lock_owner();
        match self.lock(LockCall::List { owner: owner.number }).await?.0 {
            LockOutcome::Listed(locks) => Ok(locks),
            LockOutcome::Denied(LockDenial::NotYet) => Ok(Vec::new()),
            _ => Err(EngineError::Retry(RetryReason::NoLeader)),
        }
    }

    /// Refreshes a transaction to see everything committed before this call. Fails with a conflict if one of those
    /// commits changed a key in its read or write set.
    pub async fn advance(&self, transaction: &mut Transaction) -> Result<(), EngineError> {
        let newer = self.begin().await?;
        self.refresh_transaction(transaction, newer).await
    }

    /// Refreshes a transaction to this replica's applied state, which may be stale.
    pub async fn advance_locally(&self, transaction: &mut Transaction) -> Result<(), EngineError> {
        let newer = self.begin_local(Timestamp::ZERO).await?;
        self.refresh_transaction(transaction, newer).await
    }

    /// Returns true if [`Engine::begin`] and [`Engine::advance`] need no other node at present.
    pub fn has_read_lease(&self) -> bool {
        self.shared.position.lock().lease.is_some_and(|lease| clock::now().time < lease.until)
    }

    /// Refreshes a transaction to a timestamp returned by [`Engine::lock`].
    pub async fn advance_to(&self, transaction: &mut Transaction, at: Timestamp) -> Result<(), EngineError> {
        let newer = self.transaction_at(at)?;
        self.refresh_transaction(transaction, newer).await
    }

    async fn refresh_transaction(&self, transaction: &mut Transaction, newer: Transaction) -> Result<(), EngineError> {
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
