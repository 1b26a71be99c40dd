//! Static catalog data from PostgreSQL 15, with one entry per line, space-separated fields and `#` comments.

/// The system relations and their columns.
pub(super) const COLUMNS_DATA: &str = include_str!("data/columns");
pub(super) const TYPES_DATA: &str = include_str!("data/types");
pub(super) const FUNCTIONS_DATA: &str = include_str!("data/functions");
pub(super) const OPERATORS_DATA: &str = include_str!("data/operators");
pub(super) const OPERATOR_CLASSES: &str = include_str!("data/operator_classes");
pub(super) const CASTS_DATA: &str = include_str!("data/casts");
pub(super) const KEYWORDS: &str = rockpool_types::KEY_WORDS;
/// PostgreSQL's settings, with fields separated by `|`.
pub(super) const SETTINGS_DATA: &str = include_str!("data/settings");

/// Returns the entries of a data file, skipping comments and blank lines.
pub(super) fn data_lines(list: &'static str) -> impl Iterator<Item = &'static str> {
    list.lines().filter(|line| !line.starts_with('#') && !line.is_empty())
}

/// Splits an entry into `N` fields. Missing ones are empty.
pub(super) fn split_fields<const N: usize>(line: &'static str, between: char) -> [&'static str; N] {
    let mut words = line.split(between);
    std::array::from_fn(|_| words.next().unwrap_or(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_file_entries_have_the_expected_field_count() {
        let lists = [
            (TYPES_DATA, 19),
            (FUNCTIONS_DATA, 9),
            (OPERATORS_DATA, 11),
            (OPERATOR_CLASSES, 6),
            (CASTS_DATA, 6),
            (KEYWORDS, 3),
        ];
        for (list, count) in lists {
            for line in data_lines(list) {
                assert_eq!(line.split(' ').count(), count, "{line}");
            }
        }
        for line in data_lines(SETTINGS_DATA) {
            assert_eq!(line.split('|').count(), 8, "{line}");
        }
    }
}
