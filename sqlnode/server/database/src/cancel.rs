//! Cancellation of running SQL statements: by a cancel request, a timeout, node shutdown or the end of their session.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use parking_lot::Mutex;
use rockpool_proto::NodeId;
use rockpool_sql::{SqlError, SqlState};
use subtle::ConstantTimeEq;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// The reason for cancelling a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CancelCause {
    Request,
    Timeout,
    Shutdown,
    LocksLost,
    RoleLost,
    Terminated,
    Disconnected,
}

/// Cancellation state of one connection's session and its running statement.
#[derive(Debug, Default)]
pub struct CancelSlot {
    state: Mutex<SlotState>,
    /// The cancellation flag that the SQL executor polls. It is set while there is a cause.
    flag: Arc<AtomicBool>,
    notify: Notify,
    /// Cancelled when the session must end.
    pub ended: CancellationToken,
}

#[derive(Debug, Default)]
struct SlotState {
    /// Whether a statement is running.
    running: bool,
    /// True from the first statement of a query or pipeline until its end. Outside of that, nothing can be cancelled.
    in_batch: bool,
    cause: Option<CancelCause>,
    /// True once the session must end. Its cause then cancels every later statement too.
    ended: bool,
}

impl CancelSlot {
    /// Marks the start of a statement, and returns its cancellation flag.
    pub fn begin_statement(&self) -> Arc<AtomicBool> {
        self.set_running(true);
        Arc::clone(&self.flag)
    }

    /// Marks the end of the statement. A cancellation that it has not noticed stays for the next, but a timeout does not.
    pub fn end_statement(&self) {
        self.set_running(false);
    }

    /// Marks the end of a query or pipeline, unless a statement is still running.
    pub fn end_batch(&self) {
        let mut state = self.state.lock();
        if !state.running {
            state.in_batch = false;
            self.clear_cause(&mut state);
        }
    }

    fn set_running(&self, running: bool) {
        let mut state = self.state.lock();
        state.running = running;
        state.in_batch |= running;
        if state.cause == Some(CancelCause::Timeout) {
            self.clear_cause(&mut state);
        }
    }

    fn clear_cause(&self, state: &mut SlotState) {
        if !state.ended && state.cause.take().is_some() {
            self.flag.store(false, Ordering::SeqCst);
        }
    }

    pub fn is_running(&self) -> bool {
        self.state.lock().running
    }

    /// Cancels the running statement, or else the next one of its query or pipeline.
    pub fn cancel(&self, cause: CancelCause) {
        let mut state = self.state.lock();
        if state.running || (state.in_batch && cause != CancelCause::Timeout) {
            state.cause = state.cause.filter(|earlier| *earlier != CancelCause::Timeout).or(Some(cause));
            self.raise_flag();
        }
    }

    /// Ends the session, whether or not a statement is running.
    pub fn end_session(&self, cause: CancelCause) {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.ended, true) {
            state.cause = Some(cause);
            self.raise_flag();
            self.ended.cancel();
        }
    }

    fn raise_flag(&self) {
        self.flag.store(true, Ordering::SeqCst);
        self.notify.notify_waiters();
    }

    pub fn is_cancelled(&self) -> bool {
        self.flag.load(Ordering::SeqCst)
    }

    /// Fails with the error for the client if the session must end.
    pub fn check_not_ended(&self) -> Result<(), SqlError> {
        let ended = self.state.lock().ended;
        if ended { Err(self.cancellation_error()) } else { Ok(()) }
    }

    /// Resolves when the running statement is cancelled.
    pub async fn cancelled(&self) {
        loop {
            let notified = self.notify.notified();
            if self.flag.load(Ordering::SeqCst) {
                return;
            }
            notified.await;
        }
    }

    /// Returns the error that reports the cancellation to the client.
    pub fn cancellation_error(&self) -> SqlError {
        let cancelled =
            |why: &str| SqlError::new(SqlState::QUERY_CANCELED, format!("canceling statement due to {why}"));
        let terminated = |why: &str| SqlError::new(SqlState::ADMIN_SHUTDOWN, format!("terminating connection {why}"));
        match self.state.lock().cause {
            Some(CancelCause::Request) | None => cancelled("user request"),
            Some(CancelCause::Timeout) => cancelled("statement timeout"),
            Some(CancelCause::Shutdown) => terminated("because the node is stopping"),
            Some(CancelCause::LocksLost) => locks_lost_error(),
            Some(CancelCause::RoleLost) => role_cannot_log_in_error(),
            Some(CancelCause::Terminated) => terminated("due to administrator command"),
            Some(CancelCause::Disconnected) => terminated("because the client has closed it"),
        }
    }
}

/// Returns the error for a session that has lost its advisory locks.
pub fn locks_lost_error() -> SqlError {
    SqlError::new(SqlState::ADMIN_SHUTDOWN, "terminating connection because its advisory locks were lost").with_hint(
        "The node was cut off from the others for too long, so that they may have taken the locks. Connect again, and \
         take them again.",
    )
}

/// Returns the error for a session whose role can no longer log in.
pub fn role_cannot_log_in_error() -> SqlError {
    SqlError::new(SqlState::ADMIN_SHUTDOWN, "terminating connection because its role may not log in any more")
        .with_hint("The role was dropped, or altered with NOLOGIN.")
}

/// Size of each node's range of backend process ids: those of n2 start at 2,000,001. A pid in `pg_locks` thus
/// identifies the holder's node.
const PIDS_PER_NODE: i32 = 1_000_000;

/// The number of ranges of process ids that fit an `i32`, besides the range that starts at zero.
const PID_RANGES: u64 = (i32::MAX / PIDS_PER_NODE - 1) as u64;

/// Returns the start of a node's range of process ids. A restored cluster's node ids are large, so the ranges wrap
/// around. They stay distinct, since a cluster numbers its nodes consecutively.
fn pid_base(node: NodeId) -> i32 {
    (node.0.saturating_sub(1) % PID_RANGES + 1) as i32 * PIDS_PER_NODE
}

/// Returns whether a process id lies in a node's range.
pub fn is_pid_of(process: i32, node: NodeId) -> bool {
    process - process % PIDS_PER_NODE == pid_base(node)
}

/// Registry of every connection's cancel slot and secret key, by process id.
#[derive(Debug, Default)]
pub struct CancelRegistry {
    /// Start of this node's range of process ids.
    base: i32,
    next_process: AtomicI32,
    slots: Mutex<HashMap<i32, (i32, Arc<CancelSlot>)>>,
}

/// A connection's entry in the cancel registry. Dropping it unregisters the connection.
#[derive(Debug)]
pub struct CancelRegistration {
    pub process: i32,
    pub secret: i32,
    pub slot: Arc<CancelSlot>,
    cancels: Arc<CancelRegistry>,
}

impl CancelRegistry {
    pub fn for_node(node: NodeId) -> CancelRegistry {
        CancelRegistry { base: pid_base(node), ..CancelRegistry::default() }
    }

    /// Registers a connection with a secret cancel key that only its client receives.
    pub fn register(self: &Arc<Self>, secret: i32) -> CancelRegistration {
        let slot = Arc::new(CancelSlot::default());
        let mut slots = self.slots.lock();
        let process = loop {
            // Process ids wrap around, and those still in use are skipped.
            let count = self.next_process.fetch_add(1, Ordering::Relaxed);
            let process = self.base + 1 + count.rem_euclid(PIDS_PER_NODE - 1);
            if !slots.contains_key(&process) {
                break process;
            }
        };
        slots.insert(process, (secret, Arc::clone(&slot)));
        CancelRegistration { process, secret, slot, cancels: Arc::clone(self) }
    }

    /// Handles a cancel request. A wrong secret has no effect and reveals nothing.
    pub fn handle_cancel_request(&self, process: i32, secret: &[u8]) {
        let slot = match self.slots.lock().get(&process) {
            Some((own, slot)) if bool::from(own.to_be_bytes().ct_eq(secret)) => Arc::clone(slot),
            _ => return,
        };
        slot.cancel(CancelCause::Request);
    }

    /// Cancels every running statement, for node shutdown.
    pub fn cancel_all(&self) {
        for (_, slot) in self.slots.lock().values() {
            slot.cancel(CancelCause::Shutdown);
        }
    }
}

impl Drop for CancelRegistration {
    fn drop(&mut self) {
        self.cancels.slots.lock().remove(&self.process);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_ids_identify_their_node_also_in_a_restored_cluster() {
        assert_eq!(Arc::new(CancelRegistry::for_node(NodeId(2))).register(0).process, 2_000_001);
        for first in [1, 2_145, 731_001, u64::MAX - 3] {
            let nodes = [first, first + 1, first + 2].map(NodeId);
            for node in nodes {
                let pid = Arc::new(CancelRegistry::for_node(node)).register(0).process;
                assert_eq!(nodes.into_iter().filter(|other| is_pid_of(pid, *other)).collect::<Vec<_>>(), [node]);
            }
        }
    }

    #[test]
    fn a_session_that_ends_between_statements_cancels_the_next() {
        let slot = CancelSlot::default();
        slot.end_session(CancelCause::Terminated);
        assert!(slot.begin_statement().load(Ordering::SeqCst));
        assert_eq!(slot.check_not_ended().unwrap_err().state, SqlState::ADMIN_SHUTDOWN);
    }

    #[test]
    fn cancel_request_needs_right_secret_and_running_statement() {
        let cancels = Arc::new(CancelRegistry::default());
        let one = cancels.register(7);
        let two = cancels.register(8);
        assert_ne!(one.process, two.process);
        let flag = one.slot.begin_statement();
        cancels.handle_cancel_request(one.process, &8i32.to_be_bytes());
        cancels.handle_cancel_request(one.process, b"");
        assert!(!flag.load(Ordering::SeqCst));
        cancels.handle_cancel_request(one.process, &7i32.to_be_bytes());
        assert!(flag.load(Ordering::SeqCst));
        assert_eq!(one.slot.cancellation_error().state, SqlState::QUERY_CANCELED);
        let flag = one.slot.begin_statement();
        one.slot.end_statement();
        one.slot.end_batch();
        cancels.handle_cancel_request(one.process, &7i32.to_be_bytes());
        assert!(!flag.load(Ordering::SeqCst));
        let process = one.process;
        drop(one);
        cancels.handle_cancel_request(process, &7i32.to_be_bytes());
        assert_eq!(cancels.slots.lock().len(), 1);
    }
}
