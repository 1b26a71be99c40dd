//! Counts the bytes that each thread has allocated and not freed.

use std::alloc::{GlobalAlloc, Layout};

use crate::meter::METER;

/// Wraps a program's allocator. Without it, budgets don't limit the heap.
pub struct CountingAllocator<A>(pub A);

fn count(bytes: isize) {
    METER.with(|meter| meter.heap.set(meter.heap.get().wrapping_add(bytes)));
}

// SAFETY: every call is forwarded unchanged, and counting neither allocates nor unwinds.
unsafe impl<A: GlobalAlloc> GlobalAlloc for CountingAllocator<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        unsafe { self.0.dealloc(memory, layout) }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as isize - layout.size() as isize);
        unsafe { self.0.realloc(memory, layout, size) }
    }
}

/// Exempts bytes that another limit covers. A negative number takes that back.
pub fn count_elsewhere(bytes: isize) {
    count(bytes.wrapping_neg());
}

/// Exempts memory that another thread will free, given an upper bound of its size.
pub fn hand_over(bytes_max: usize) {
    let counted = METER.with(|meter| meter.heap.get()).max(0);
    count_elsewhere(bytes_max.min(counted.unsigned_abs()) as isize);
}

/// Calls `work` without counting what it allocates and frees.
pub fn uncounted<T>(work: impl FnOnce() -> T) -> T {
    let before = METER.with(|meter| meter.heap.get());
    let done = work();
    METER.with(|meter| meter.heap.set(before));
    done
}
