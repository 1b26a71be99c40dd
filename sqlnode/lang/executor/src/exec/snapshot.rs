//! The view of the tables from before the statement, for statements with a data-modifying WITH.
//!
//! Their parts run one after another. Each write first saves the key's original value in an undo log, and scans read
//! through that log. Constraint checks read the store itself. Other statements keep no log.

use std::cmp::Ordering;
use std::ops::Bound;

use rockpool_types::{Direction, Result, Scan, Store, ValueScan, scan_values};

use super::{Context, Runtime};

/// The memory that an entry of the undo log takes in addition to its bytes.
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// Writes a key of a table or index, or deletes it if `value` is `None`.
pub(super) fn write(store: &mut dyn Store, key: Vec<u8>, value: Option<Vec<u8>>, runtime: &Runtime<'_>) -> Result<()> {
    if let Some(log) = runtime.overwritten.borrow_mut().as_mut()
        && !log.contains_key(&key)
    {
        let original = store.peek(&key)?;
        runtime.charge_until_end(key.len() + original.as_ref().map_or(0, Vec::len) + ENTRY_OVERHEAD_BYTES)?;
        log.insert(key.clone(), original);
    }
    match value {
        Some(value) => Ok(store.put(key, value)?),
        None => Ok(store.delete(key)?),
    }
}

/// Returns true if an earlier part of the statement has written this key.
pub(super) fn is_written(key: &[u8], runtime: &Runtime<'_>) -> bool {
    runtime.overwritten.borrow().as_ref().is_some_and(|log| log.contains_key(key))
}

pub(super) fn get(key: &[u8], ctx: &Context<'_>) -> Result<Option<Vec<u8>>> {
    match ctx.runtime.overwritten.borrow().as_ref().and_then(|log| log.get(key)) {
        Some(original) => Ok(original.clone()),
        None => Ok(ctx.store.glance(key)?),
    }
}

pub(super) fn values<'a>(
    start: &[u8],
    end: &[u8],
    direction: Direction,
    ctx: &'a Context<'a>,
) -> Result<ValueScan<'a>> {
    if ctx.runtime.overwritten.borrow().is_none() {
        return Ok(ctx.store.glance_values(start, end, direction)?);
    }
    scan(start, end, direction, ctx).map(scan_values)
}

pub(super) fn scan<'a>(start: &[u8], end: &[u8], direction: Direction, ctx: &'a Context<'a>) -> Result<Scan<'a>> {
    let stored = ctx.store.glance_scan(start, end, direction)?;
    if ctx.runtime.overwritten.borrow().is_none() || start >= end {
        return Ok(stored);
    }
    let mut unread = (Bound::Included(start.to_vec()), Bound::Excluded(end.to_vec()));
    let mut next_original = move || {
        let log = ctx.runtime.overwritten.borrow();
        let mut rest = log.as_ref()?.range(unread.clone());
        let (key, original) = if direction == Direction::Forward { rest.next() } else { rest.next_back() }?;
        let passed = if direction == Direction::Forward { &mut unread.0 } else { &mut unread.1 };
        *passed = Bound::Excluded(key.clone());
        Some((key.clone(), original.clone()))
    };
    let (mut stored, mut logged) = (stored.peekable(), next_original());
    Ok(Box::new(std::iter::from_fn(move || {
        loop {
            let order = match (stored.peek(), &logged) {
                (Some(Err(_)), _) | (_, None) => return stored.next(),
                (None, Some(_)) => Ordering::Greater,
                (Some(Ok((key, _))), Some((other, _))) if direction == Direction::Forward => key.cmp(other),
                (Some(Ok((key, _))), Some((other, _))) => other.cmp(key),
            };
            match order {
                Ordering::Less => return stored.next(),
                Ordering::Equal => drop(stored.next()),
                Ordering::Greater => {}
            }
            if let Some((key, Some(original))) = std::mem::replace(&mut logged, next_original()) {
                return Some(Ok((key, original)));
            }
        }
    })))
}
