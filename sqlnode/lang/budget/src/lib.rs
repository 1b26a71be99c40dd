//! A SQL statement's budget of stack, heap and work, enforced cooperatively (decision 68).
//!
//! [`run`] gives the current thread a budget. The code below it calls [`check`] or [`checkpoint`] wherever it recurses,
//! copies or loops. These compare what the thread really uses with the limits, and notice a cancellation. Outside of
//! `run` they do nothing.

mod heap;
mod meter;
mod stack;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

pub use heap::{CountingAllocator, count_elsewhere, hand_over, uncounted};
pub use meter::{Usage, allow_steps, check, checkpoint, make_room, measure, run, settle, step};
pub use stack::{deeper, drop_deep, require_large_stack, with_enough_stack, with_large_stack, with_large_stack_if};

pub struct Budget {
    /// The memory that is not charged.
    pub free_bytes: usize,
    /// Reserves a new total of memory beyond that. Dropping it must release the reservation.
    pub reserve: Box<dyn FnMut(usize) -> Result<(), Exceeded>>,
    pub cancel: Option<Arc<AtomicBool>>,
}

/// Why a statement must stop.
#[derive(Debug)]
pub enum Exceeded {
    Stack,
    Steps,
    Memory { message: String, hint: Option<String> },
    Cancelled,
}
