//! A stable merge sort that stops when its statement is cancelled, which the standard library's sort cannot.

use std::cmp::Ordering;

use rockpool_types::{EvalContext, Result};

/// The number of items that are sorted without a check for cancellation.
const RUN_ITEMS: usize = 1_024;

pub(super) fn sort_cancellably<T>(
    items: &mut Vec<T>,
    order: impl Fn(&T, &T) -> Ordering,
    context: &EvalContext<'_>,
) -> Result<()> {
    if items.len() <= RUN_ITEMS {
        items.sort_by(order);
        return Ok(());
    }
    let (mut unsorted, mut runs) = (std::mem::take(items).into_iter(), Vec::new());
    while unsorted.len() > 0 {
        context.check_cancel()?;
        let mut run: Vec<T> = unsorted.by_ref().take(RUN_ITEMS).collect();
        run.sort_by(&order);
        runs.push(run);
    }
    drop(unsorted);
    while runs.len() > 1 {
        let mut pairs = std::mem::take(&mut runs).into_iter();
        while let Some(left) = pairs.next() {
            runs.push(merge(left, pairs.next().unwrap_or_default(), &order, context)?);
        }
    }
    *items = runs.pop().unwrap_or_default();
    Ok(())
}

fn merge<T>(
    mut left: Vec<T>,
    right: Vec<T>,
    order: impl Fn(&T, &T) -> Ordering,
    context: &EvalContext<'_>,
) -> Result<Vec<T>> {
    if left.last().zip(right.first()).is_none_or(|(last, first)| order(last, first).is_le()) {
        left.extend(right);
        return Ok(left);
    }
    let mut merged = Vec::with_capacity(left.len() + right.len());
    let (mut left, mut right) = (left.into_iter(), right.into_iter());
    while let (Some(one), Some(other)) = (left.as_slice().first(), right.as_slice().first()) {
        context.check_cancel()?;
        merged.extend(if order(one, other).is_le() { left.next() } else { right.next() });
    }
    merged.extend(left.chain(right));
    Ok(merged)
}
