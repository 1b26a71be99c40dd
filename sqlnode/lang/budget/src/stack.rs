//! The two stacks of a statement: its thread's, which costs nothing, and a large one that is mapped on demand.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::meter::METER;
use crate::{Exceeded, checkpoint};

/// Half of it may be used. The rest is for recursion without checks, in destructors and in `sqlparser`.
const LARGE_BYTES: usize = 128 << 20;
/// Beyond this much of a thread's stack, work that can move to the large one does.
const SHALLOW_BYTES: usize = 768 << 10;
/// The end of a thread's stack, which is left for calls without checks.
const RESERVE_BYTES: usize = 384 << 10;

#[derive(Clone, Copy)]
pub(crate) struct Stack {
    kind: Kind,
    /// The address from which use is measured. Stacks grow downwards.
    base: usize,
    bytes_max: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Thread,
    /// The thread's stack, under [`with_enough_stack`].
    Trial,
    Large,
}

/// Unwinds a trial.
struct Restart;

/// Restores the earlier stack and its mark.
struct Switch(Option<Stack>, usize);

impl Drop for Switch {
    fn drop(&mut self) {
        METER.with(|meter| {
            meter.stack.set(self.0);
            meter.stack_mark.set(self.1);
        });
    }
}

fn address() -> usize {
    let local = 0u8;
    (&raw const local).addr()
}

pub(crate) fn current() -> Option<Stack> {
    METER.with(|meter| meter.stack.get())
}

impl Stack {
    fn from_here(kind: Kind, bytes_max: usize) -> Stack {
        Stack { kind, base: address(), bytes_max }
    }

    fn select(self) -> Switch {
        METER.with(|meter| Switch(meter.stack.replace(Some(self)), meter.stack_mark.replace(0)))
    }

    pub(crate) fn used_bytes(self) -> usize {
        self.base.abs_diff(address())
    }

    /// Returns the bytes in use, if they are within the limit.
    pub(crate) fn check(self) -> Result<usize, Exceeded> {
        match self.used_bytes() {
            used if used <= self.bytes_max => Ok(used),
            _ if self.kind == Kind::Trial => resume_unwind(Box::new(Restart)),
            _ => Err(Exceeded::Stack),
        }
    }
}

pub(crate) fn enter<T>(work: impl FnOnce() -> T) -> T {
    let bytes_max = stacker::remaining_stack().unwrap_or(0).saturating_sub(RESERVE_BYTES);
    let _switch = Stack::from_here(Kind::Thread, bytes_max).select();
    with_large_stack_if(bytes_max < SHALLOW_BYTES, work)
}

/// Calls `work` on the large stack, which takes a few system calls unless it is in use already.
pub fn with_large_stack<T>(work: impl FnOnce() -> T) -> T {
    require_large_stack();
    let kind = current().map(|stack| stack.kind);
    if kind == Some(Kind::Large) {
        return work();
    }
    stacker::grow(LARGE_BYTES, || {
        let _switch = kind.map(|_| Stack::from_here(Kind::Large, LARGE_BYTES / 2).select());
        work()
    })
}

pub fn with_large_stack_if<T>(is_needed: bool, work: impl FnOnce() -> T) -> T {
    if is_needed { with_large_stack(work) } else { work() }
}

/// Calls `work`, which has no side effects. If it goes deep, it is interrupted and starts again on the large stack.
pub fn with_enough_stack<T>(mut work: impl FnMut() -> T) -> T {
    let Some(stack) = current().filter(|stack| stack.kind == Kind::Thread) else { return work() };
    let trial = catch_unwind(AssertUnwindSafe(|| {
        let _switch = Stack { kind: Kind::Trial, bytes_max: SHALLOW_BYTES, ..stack }.select();
        work()
    }));
    trial.unwrap_or_else(|cause| if cause.is::<Restart>() { with_large_stack(work) } else { resume_unwind(cause) })
}

/// Moves the enclosing [`with_enough_stack`] to the large stack.
pub fn require_large_stack() {
    if current().is_some_and(|stack| stack.kind == Kind::Trial) {
        resume_unwind(Box::new(Restart));
    }
}

/// A checkpoint for one level of a recursion whose depth is not known in advance. It changes stacks when necessary.
#[inline]
pub fn deeper<T>(work: impl FnOnce() -> T) -> T {
    if has_room() { work() } else { with_large_stack(work) }
}

fn has_room() -> bool {
    checkpoint();
    match current() {
        Some(stack) => stack.kind != Kind::Thread || stack.used_bytes() < SHALLOW_BYTES,
        None => stacker::remaining_stack().is_some_and(|left| left > RESERVE_BYTES),
    }
}

/// Drops a deep tree, on any thread and at any time.
pub fn drop_deep<T>(tree: T) {
    stacker::maybe_grow(LARGE_BYTES / 2, LARGE_BYTES, || drop(tree));
}
