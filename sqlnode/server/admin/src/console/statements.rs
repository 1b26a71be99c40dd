//! Adds up the statement statistics of several nodes.

use std::collections::BTreeMap;

use rockpool_database::database::statement_stats::StatementRow;

/// Returns one row for each role and shape, most expensive first. With `only_role`, other roles' statements and the
/// nodes' own are left out.
pub(super) fn sum_statements<'a>(
    rows: impl Iterator<Item = &'a StatementRow>,
    only_role: Option<&str>,
) -> Vec<StatementRow> {
    let mut sums = BTreeMap::<(&str, &str), StatementRow>::new();
    for row in rows.filter(|row| only_role.is_none_or(|role| role == row.role)) {
        sums.entry((row.id.as_str(), row.role.as_str()))
            .and_modify(|sum| {
                sum.calls = sum.calls.saturating_add(row.calls);
                sum.failures = sum.failures.saturating_add(row.failures);
                sum.rows = sum.rows.saturating_add(row.rows);
                sum.total_us = sum.total_us.saturating_add(row.total_us);
                sum.longest_us = sum.longest_us.max(row.longest_us);
            })
            .or_insert_with(|| row.clone());
    }
    let mut sums: Vec<_> = sums.into_values().collect();
    sums.sort_by_key(|sum| std::cmp::Reverse(sum.total_us));
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(role: &str, us: u64) -> StatementRow {
        let (id, role, text) = (format!("1 {role}"), role.to_owned(), "SELECT ?".to_owned());
        StatementRow { id, role, text, calls: 2, failures: 1, rows: 3, total_us: us, longest_us: us }
    }

    #[test]
    fn statements_are_summed_by_role_without_overflow() {
        let rows = [row("ann", 5), row("", u64::MAX), row("ann", 7), row("", 1), row("bob", 9)];
        let totals: Vec<_> = sum_statements(rows.iter(), None).iter().map(|sum| sum.total_us).collect();
        assert_eq!(totals, [u64::MAX, 12, 9]);
        let own = sum_statements(rows.iter(), Some("ann"));
        assert_eq!((own.len(), own[0].calls, own[0].failures, own[0].rows, own[0].longest_us), (1, 4, 2, 6, 7));
    }
}
