//! Hierarchical memory accounting.
//!
//! ```text
//!   node           all sessions together, limited by a setting
//!     role         the sessions of one role, limited by its quota if it has one
//!       session    state between statements: prepared statements, parameters, buffered rows
//!         statement  working memory (`Runtime`), syntax tree and plan
//! ```
//!
//! A reservation is charged to its own account and to all ancestors. The first account with too little left fails it
//! with SQLSTATE 53200. A reservation is a [`MemoryReservation`] guard, stored next to the data that it covers and
//! released on drop. Sizes are estimates, and `budget` charges what a running statement uses beyond them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rockpool_types::{Result, SqlError, SqlState};

/// A handle to a memory budget. The default is unlimited, and clones share the same budget.
#[derive(Clone, Debug, Default)]
pub struct MemoryBudget(Option<Arc<Account>>);

#[derive(Debug)]
struct Account {
    error_text: OutOfMemoryText,
    bytes_max: usize,
    bytes: AtomicUsize,
    parent: MemoryBudget,
}

/// The parts of a memory budget's out-of-memory error message.
#[derive(Clone, Copy, Debug)]
struct OutOfMemoryText {
    whose: &'static str,
    hint: &'static str,
}

impl MemoryBudget {
    /// Creates the root budget for all sessions of a node.
    pub fn of_node(bytes_max: usize) -> MemoryBudget {
        let error_text = OutOfMemoryText {
            whose: "the SQL sessions of this node",
            hint: "Try again when others have finished, or on another node. The sql_memory setting controls this limit.",
        };
        MemoryBudget::default().child_budget(error_text, bytes_max)
    }

    /// Creates a child budget for one role's sessions.
    pub fn of_role(&self, bytes_max: usize) -> MemoryBudget {
        let error_text = OutOfMemoryText {
            whose: "the sessions of this role",
            hint: "Try again when its other sessions have finished, or have a superuser raise its quota.memory.",
        };
        self.child_budget(error_text, bytes_max)
    }

    /// Creates a child budget for one session.
    pub fn of_session(&self, bytes_max: usize) -> MemoryBudget {
        let error_text = OutOfMemoryText {
            whose: "this session",
            hint: "Close portals, cursors and prepared statements that are not needed, or send less at once.",
        };
        self.child_budget(error_text, bytes_max)
    }

    fn child_budget(&self, error_text: OutOfMemoryText, bytes_max: usize) -> MemoryBudget {
        MemoryBudget(Some(Arc::new(Account {
            error_text,
            bytes_max,
            bytes: AtomicUsize::new(0),
            parent: self.clone(),
        })))
    }

    /// Reserves memory until the returned guard is dropped.
    pub fn hold(&self, bytes: usize) -> Result<MemoryReservation> {
        let mut held = self.empty_reservation();
        held.resize(bytes).map(|()| held)
    }

    pub(super) fn empty_reservation(&self) -> MemoryReservation {
        MemoryReservation { memory: self.clone(), bytes: 0 }
    }

    /// Returns the number of bytes currently reserved.
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |account| account.bytes.load(Ordering::Relaxed))
    }

    /// Returns how many more bytes can be reserved, taking all ancestor budgets into account.
    pub fn available_bytes(&self) -> usize {
        let room = |account: &Account| {
            let left = account.bytes_max.saturating_sub(account.bytes.load(Ordering::Relaxed));
            left.min(account.parent.available_bytes())
        };
        self.0.as_deref().map_or(usize::MAX, room)
    }

    fn reserve_bytes(&self, bytes: usize) -> Result<()> {
        let Some(account) = &self.0 else { return Ok(()) };
        let before = account.bytes.fetch_add(bytes, Ordering::Relaxed);
        let taken = match before.saturating_add(bytes) > account.bytes_max {
            true => Err(account.out_of_memory_error()),
            false => account.parent.reserve_bytes(bytes),
        };
        if taken.is_err() {
            account.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        taken
    }

    fn release(&self, bytes: usize) {
        if let Some(account) = &self.0 {
            account.bytes.fetch_sub(bytes, Ordering::Relaxed);
            account.parent.release(bytes);
        }
    }
}

impl Account {
    fn out_of_memory_error(&self) -> SqlError {
        let message = format!("out of memory: {} may hold {} bytes", self.error_text.whose, self.bytes_max);
        SqlError::new(SqlState::OUT_OF_MEMORY, message).with_hint(self.error_text.hint)
    }
}

/// A memory reservation, released on drop.
#[derive(Debug, Default)]
pub struct MemoryReservation {
    memory: MemoryBudget,
    bytes: usize,
}

impl MemoryReservation {
    /// Returns the size of the reservation.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows or shrinks the reservation. On failure it is unchanged.
    pub fn resize(&mut self, bytes: usize) -> Result<()> {
        match bytes.checked_sub(self.bytes) {
            Some(more) => self.memory.reserve_bytes(more).or_else(|_| {
                rockpool_budget::settle(more);
                self.memory.reserve_bytes(more)
            })?,
            None => self.memory.release(self.bytes - bytes),
        }
        rockpool_budget::count_elsewhere(bytes.wrapping_sub(self.bytes) as isize);
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.memory.release(self.bytes);
            rockpool_budget::count_elsewhere(self.bytes.wrapping_neg() as isize);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservation_is_charged_to_all_ancestors_until_dropped() {
        let node = MemoryBudget::of_node(100);
        let (one, two) = (node.of_session(80), node.of_session(80));
        let mut held = one.hold(60).unwrap();
        assert_eq!((node.bytes(), one.bytes(), two.bytes()), (60, 60, 0));
        assert_eq!((one.available_bytes(), two.available_bytes()), (20, 40));
        let refused = one.hold(30).unwrap_err();
        assert_eq!(refused.state, SqlState::OUT_OF_MEMORY);
        assert!(refused.message.contains("this session"), "{refused}");
        assert!(two.hold(50).unwrap_err().message.contains("this node"));
        assert_eq!((node.bytes(), one.bytes(), two.bytes()), (60, 60, 0), "failed reservations are not charged");
        held.resize(10).unwrap();
        assert!(held.resize(90).is_err());
        assert_eq!((held.bytes(), node.bytes(), two.hold(80).unwrap().bytes()), (10, 10, 80));
        drop(held);
        assert_eq!(node.bytes(), 0);
        assert!(MemoryBudget::default().hold(usize::MAX).is_ok());
    }
}
