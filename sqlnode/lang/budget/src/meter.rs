//! The thread's counters, and the checks that compare them with its budget.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::Ordering;

use crate::stack::{self, Stack};
use crate::{Budget, Exceeded, uncounted};

/// A check consults the budget only after this much growth, or this many checks.
const HEAP_STEP_BYTES: usize = 256 << 10;
const STACK_STEP_BYTES: usize = 32 << 10;
const QUICK_CHECKS_MAX: u32 = 64;

/// It has no destructor, so the allocator can use it while a thread exits.
pub(crate) struct Meter {
    pub(crate) heap: Cell<isize>,
    heap_mark: Cell<isize>,
    /// `None` while the thread has no budget.
    pub(crate) stack: Cell<Option<Stack>>,
    /// The deepest use of that stack so far, rounded up.
    pub(crate) stack_mark: Cell<usize>,
    quick_checks_left: Cell<u32>,
    steps_left: Cell<usize>,
}

thread_local! {
    pub(crate) static METER: Meter = const {
        Meter {
            heap: Cell::new(0),
            heap_mark: Cell::new(0),
            stack: Cell::new(None),
            stack_mark: Cell::new(0),
            quick_checks_left: Cell::new(0),
            steps_left: Cell::new(0),
        }
    };
    static BUDGET: RefCell<Option<Budget>> = const { RefCell::new(None) };
}

/// Calls `work` under a budget. Within another `run`, it shares that one's budget and is interrupted with it.
pub fn run<T>(budget: impl FnOnce() -> Budget, work: impl FnOnce() -> T) -> Result<T, Exceeded> {
    if stack::current().is_some() {
        return Ok(work());
    }
    replace_budget(Some(budget()));
    let outcome = catch_unwind(AssertUnwindSafe(|| stack::enter(work)));
    replace_budget(None);
    outcome.map_err(|cause| *cause.downcast::<Exceeded>().unwrap_or_else(|panic| resume_unwind(panic)))
}

fn replace_budget(budget: Option<Budget>) {
    BUDGET.replace(budget);
    METER.with(|meter| {
        meter.heap.set(0);
        meter.heap_mark.set(0);
        meter.steps_left.set(0);
    });
}

/// Fails if the statement has exceeded its budget. It notices a cancellation within a few dozen calls.
pub fn check() -> Result<(), Exceeded> {
    check_ahead(0)
}

#[inline(always)]
fn check_ahead(bytes: usize) -> Result<(), Exceeded> {
    METER.with(|meter| {
        let Some(stack) = meter.stack.get() else { return Ok(()) };
        let left = meter.quick_checks_left.get();
        let heap = meter.heap.get().saturating_add_unsigned(bytes);
        if left == 0 || heap > meter.heap_mark.get() || stack.used_bytes() > meter.stack_mark.get() {
            return meter.consult_budget(stack, heap);
        }
        meter.quick_checks_left.set(left - 1);
        Ok(())
    })
}

/// Like [`check`], for code that cannot return an error: it unwinds to [`run`]. Never call it from a destructor, from
/// the initializer of a static, or while state that outlives the statement is half changed.
pub fn checkpoint() {
    if let Err(exceeded) = check() {
        resume_unwind(Box::new(exceeded));
    }
}

/// A [`checkpoint`] that charges an allocation before it is made. It does nothing for a small one.
pub fn make_room(bytes: usize) {
    if bytes >= HEAP_STEP_BYTES
        && let Err(exceeded) = check_ahead(bytes)
    {
        resume_unwind(Box::new(exceeded));
    }
}

/// Releases what has been freed since the last check, and `moved_bytes` that an estimate is about to cover.
pub fn settle(moved_bytes: usize) {
    let used = METER.with(|meter| {
        meter.quick_checks_left.set(0);
        meter.stack_mark.get().saturating_add_signed(meter.heap.get())
    });
    BUDGET.with(|budget| {
        // It is borrowed if the budget's own reservation is the caller.
        if let Ok(Some(budget)) = budget.try_borrow_mut().as_deref_mut() {
            // The next check reports a failure.
            let _ = budget.charge(used.saturating_sub(moved_bytes));
        }
    });
}

/// Allows more calls of [`step`].
pub fn allow_steps(count: usize) {
    METER.with(|meter| meter.steps_left.set(meter.steps_left.get().saturating_add(count)));
}

/// A [`checkpoint`] in work that should be proportional to a text's length, but can backtrack without using memory.
pub fn step() {
    let left = METER.with(|meter| meter.steps_left.replace(meter.steps_left.get().saturating_sub(1)));
    if left == 0 && stack::current().is_some() {
        resume_unwind(Box::new(Exceeded::Steps));
    }
    checkpoint();
}

impl Budget {
    fn charge(&mut self, bytes: usize) -> Result<(), Exceeded> {
        let bytes = bytes.saturating_sub(self.free_bytes).min(isize::MAX as usize);
        uncounted(|| (self.reserve)(bytes.next_multiple_of(HEAP_STEP_BYTES)))
    }
}

impl Meter {
    #[cold]
    fn consult_budget(&self, stack: Stack, heap: isize) -> Result<(), Exceeded> {
        // After a failure the next check fails too, in case the caller ignores this one.
        self.quick_checks_left.set(0);
        let touched = self.stack_mark.get().max(stack.check()?.next_multiple_of(STACK_STEP_BYTES));
        self.stack_mark.set(touched);
        BUDGET.with_borrow_mut(|budget| {
            let Some(budget) = budget else { return Ok(()) };
            if budget.cancel.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed)) {
                return Err(Exceeded::Cancelled);
            }
            budget.charge(touched.saturating_add_signed(heap))
        })?;
        self.heap_mark.set(heap.saturating_add_unsigned(HEAP_STEP_BYTES));
        self.quick_checks_left.set(QUICK_CHECKS_MAX);
        Ok(())
    }
}

pub struct Usage {
    /// The deepest use of the stack at any check.
    pub stack_bytes: usize,
    /// What is still allocated afterwards.
    pub heap_bytes: usize,
}

pub fn measure<T>(work: impl FnOnce() -> T) -> (T, Usage) {
    let stack = stack::current().map_or(0, Stack::used_bytes);
    let (heap, mark) = METER.with(|meter| (meter.heap.get(), meter.stack_mark.replace(stack)));
    let done = work();
    let usage = METER.with(|meter| Usage {
        stack_bytes: meter.stack_mark.replace(meter.stack_mark.get().max(mark)).saturating_sub(stack),
        heap_bytes: meter.heap.get().wrapping_sub(heap).max(0).unsigned_abs(),
    });
    (done, usage)
}
