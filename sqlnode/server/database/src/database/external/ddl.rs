//! Recognizes `CREATE … IF NOT EXISTS`, so that the catalog can be asked first. PostgreSQL locks an index's table before
//! it looks, and every writer of that table then queues behind the statement.

/// Returns a row if the schema `$1` exists, with the table or index `$2` unless that is empty.
pub(super) const OBJECT_EXISTS: &str = "SELECT 1 FROM pg_catalog.pg_namespace n WHERE n.nspname = $1::text::name \
    AND ($2::text = '' OR EXISTS (SELECT 1 FROM pg_catalog.pg_class WHERE relnamespace = n.oid AND relname = $2::text::name))";

/// Returns the parameters of [`OBJECT_EXISTS`] for each statement, or `None` if the script may do anything else.
pub(super) fn created_objects(script: &str) -> Option<Vec<(&str, &str)>> {
    script.split(';').filter(|statement| !statement.trim().is_empty()).map(created_object).collect()
}

fn created_object(statement: &str) -> Option<(&str, &str)> {
    let words = statement.split('(').next()?.split_whitespace().filter(|word| *word != "UNIQUE");
    match words.collect::<Vec<_>>()[..] {
        ["CREATE", "SCHEMA", "IF", "NOT", "EXISTS", schema] => Some((schema, "")),
        ["CREATE", "TABLE", "IF", "NOT", "EXISTS", table] => table.split_once('.'),
        ["CREATE", "INDEX", "IF", "NOT", "EXISTS", index, "ON", table] => Some((table.split_once('.')?.0, index)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scripts_that_create_nothing_but_missing_objects_are_recognized() {
        let script = "CREATE SCHEMA IF NOT EXISTS s; CREATE TABLE IF NOT EXISTS s.t (a int);
                      CREATE UNIQUE INDEX IF NOT EXISTS i ON s.t (a);";
        assert_eq!(created_objects(script), Some(vec![("s", ""), ("s", "t"), ("s", "i")]));
        for other in ["DROP TABLE s.t", "CREATE TABLE s.t (a int)", "CREATE TABLE IF NOT EXISTS t (a int)"] {
            assert_eq!(created_objects(&format!("{script} {other}")), None);
        }
    }
}
