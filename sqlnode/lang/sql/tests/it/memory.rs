//! Checks the parser's memory estimates against a counting allocator, the only way to measure a syntax tree's real
//! size.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use rockpool_sql::{Caches, MemoryBudget, SessionInfo, SqlState, parse, parse_with_budget, prepare};
use rockpool_stores::MemoryStore;

/// An allocator that tracks current and peak allocated bytes per thread.
struct CountingAllocator;

thread_local! {
    static ALLOCATED_BYTES: Cell<isize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<isize> = const { Cell::new(0) };
}

fn record_allocation(bytes: isize) {
    // An exiting thread may free memory after its thread-local counters are destroyed.
    let _ = ALLOCATED_BYTES.try_with(|held| {
        held.set(held.get() + bytes);
        let _ = PEAK_BYTES.try_with(|most| most.set(most.get().max(held.get())));
    });
}

// SAFETY: all calls are forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record_allocation(layout.size() as isize);
        // SAFETY: the caller upholds the `GlobalAlloc` contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        record_allocation(-(layout.size() as isize));
        // SAFETY: the caller upholds the `GlobalAlloc` contract.
        unsafe { System.dealloc(memory, layout) }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        record_allocation(size as isize - layout.size() as isize);
        // SAFETY: the caller upholds the `GlobalAlloc` contract.
        unsafe { System.realloc(memory, layout, size) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Calls `run` and returns its result, the bytes still allocated, and the peak allocation.
fn measure_allocations<T>(run: impl FnOnce() -> T) -> (T, usize, usize) {
    let before = ALLOCATED_BYTES.get();
    PEAK_BYTES.set(before);
    let done = run();
    (done, (ALLOCATED_BYTES.get() - before) as usize, (PEAK_BYTES.get() - before) as usize)
}

#[test]
fn parsing_long_sql_allocates_at_most_ten_times_its_length() {
    const SQL_TEXT_BYTES: usize = 8 << 20;
    let filled = |head: &str, unit: &str| format!("{head}{}", unit.repeat((SQL_TEXT_BYTES - head.len()) / unit.len()));
    let row = format!(",(1, '{}')", "x".repeat(2_000));
    for (sql, refused) in [
        (filled("SELECT 1", ",1"), true),
        (filled("SELECT 1", ", 1"), true),
        (filled("SELECT 1 FROM a", ",a"), true),
        (filled("INSERT INTO t VALUES (1)", ",(1)"), true),
        (filled("", "END;"), true),
        (filled("SELECT 1", " "), true),
        (filled("SELECT 1 /*", "'") + "*/", false),
        (filled("INSERT INTO t VALUES (0, '')", &row), false),
        (filled("SELECT '", "many words, and a few commas, ") + "'", false),
    ] {
        let begins = &sql[..40];
        let (parsed, _, most) = measure_allocations(|| parse(&sql));
        assert!(most <= 10 * sql.len(), "{begins}: {most} bytes for {}", sql.len());
        match parsed {
            Ok(_) => assert!(!refused, "{begins}"),
            Err(error) => assert!(refused && error.state == SqlState::STATEMENT_TOO_COMPLEX, "{begins}: {error}"),
        }
    }
}

#[test]
fn memory_estimate_covers_actual_allocation() {
    let (store, session, caches) = (MemoryStore::new(), SessionInfo::new("root", "rockpool"), Caches::new());
    // Warm up lazily initialized statics, so that they are not counted.
    prepare(&parse("SELECT count(*) FROM pg_am").unwrap()[0], &store, &session, &caches, &[]).unwrap();
    for (head, unit, count) in [
        ("SELECT 1", ",1", 1_600),
        ("SELECT 1", ",NULL", 1_600),
        ("SELECT 1", ", -1 + 2", 1_600),
        ("SELECT 1", ", abs(1)", 1_600),
        ("SELECT 1", ", (SELECT 1)", 500),
        ("SELECT 1", ", CASE 1 WHEN 2 THEN 3 END", 1_000),
        ("SELECT 1 WHERE 1 IN (1", ", 2", 20_000),
        ("VALUES (1)", ", (1)", 20_000),
        ("VALUES (1, 'a', 2.5)", ", (1, 'a', 2.5)", 20_000),
        ("SELECT 1", " UNION ALL SELECT 2", 500),
    ] {
        let sql = format!("{head}{}{}", unit.repeat(count), if head.contains("IN (") { ")" } else { "" });
        let account = MemoryBudget::of_node(1 << 30);
        let (parsed, trees, most) = measure_allocations(|| parse_with_budget(&sql, &account));
        let (statements, estimate) = parsed.unwrap_or_else(|error| panic!("{head}{unit}: {error}"));
        let (_prepared, plan, planning) =
            measure_allocations(|| prepare(&statements[0], &store, &session, &caches, &[]).unwrap());
        println!("{head}{unit}: trees {trees} (most {most}), plan {plan} (most {planning}), said {}", estimate.bytes());
        assert!(
            trees + plan <= estimate.bytes(),
            "{head}{unit}: {trees} + {plan} bytes, but the estimate is {}",
            estimate.bytes()
        );
        assert!(
            estimate.bytes() <= 12 * (trees + plan),
            "{head}{unit}: {trees} + {plan} bytes, not {}",
            estimate.bytes()
        );
        assert_eq!(account.bytes(), estimate.bytes());
    }
}

#[test]
fn plan_cache_does_not_retain_long_source_texts() {
    let (store, session, caches) = (MemoryStore::new(), SessionInfo::new("root", "rockpool"), Caches::new());
    let ((), kept, _) = measure_allocations(|| {
        for number in 0..20 {
            let text = format!("SELECT {number}; /*{}*/", "x".repeat(1 << 20));
            prepare(&parse(&text).unwrap()[0], &store, &session, &caches, &[]).unwrap();
        }
    });
    assert!(kept < 4 << 20, "{kept} bytes are kept");
}
