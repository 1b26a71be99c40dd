//! Enforces a statement's limits on what it really uses.
//!
//! Operators reserve estimates in advance, by which they decide to spill. The budget charges whatever those leave out.

use rockpool_budget::{Budget, Exceeded};
use rockpool_types::{Result, SqlError, SqlState};

use super::Limits;

/// Below this, a statement never touches the accounts that sessions share.
const UNCHARGED_BYTES: usize = 4 << 20;

impl Limits {
    /// Runs a stage of a statement, which may be interrupted at any checkpoint. The caller has reserved `prepaid_bytes`
    /// for it.
    #[doc(hidden)]
    pub fn enforce<T>(&self, prepaid_bytes: usize, stage: impl FnOnce() -> Result<T>) -> Result<T> {
        rockpool_budget::run(|| self.budget(prepaid_bytes), stage)?
    }

    /// Fails if the statement was cancelled. This is for loops that run outside [`Self::enforce`].
    #[doc(hidden)]
    pub fn check_cancel(&self) -> Result<()> {
        let is_cancelled = self.cancel.as_ref().is_some_and(|flag| flag.load(std::sync::atomic::Ordering::Relaxed));
        if is_cancelled { Err(Exceeded::Cancelled.into()) } else { Ok(()) }
    }

    /// Fails if one statement may not use this much memory.
    #[doc(hidden)]
    #[inline]
    pub fn check_memory(&self, bytes: usize) -> Result<()> {
        check_memory(bytes, self.memory_bytes_max)
    }

    fn budget(&self, prepaid_bytes: usize) -> Budget {
        let (mut held, bytes_max) = (self.memory.empty_reservation(), self.memory_bytes_max);
        let reserve = move |bytes: usize| {
            if bytes == held.bytes() {
                return Ok(());
            }
            let reserved = check_memory(bytes, bytes_max).and_then(|()| held.resize(bytes));
            reserved.map_err(|error| Exceeded::Memory { message: error.message.clone(), hint: error.hint.clone() })
        };
        Budget { free_bytes: UNCHARGED_BYTES + prepaid_bytes, reserve: Box::new(reserve), cancel: self.cancel.clone() }
    }
}

#[inline]
fn check_memory(bytes: usize, max: usize) -> Result<()> {
    if bytes <= max {
        return Ok(());
    }
    Err(SqlError::new(SqlState::OUT_OF_MEMORY, format!("the statement needs more than its {max} bytes of memory"))
        .with_hint("Reduce the number or size of the rows that are sorted, grouped, joined or built."))
}
