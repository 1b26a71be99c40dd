//! Tables whose expressions name the table itself or its sequences.

use crate::{Database, own_file, restore_plain};

#[test]
fn a_table_that_names_itself_is_created_and_restored() {
    let original = Database::from_script(&own_file("own_names.sql"));
    let copy = restore_plain("own_names.sql", &original.dump(&[]));
    for (table, row) in [
        ("a", "1|2|a|{a,a[]}|t"),
        ("tenant.a", "1|1|tenant.a"),
        ("copied.a", "3|4|a|{a,a[]}|t"),
        ("p", "|p"),
        ("q", "|q"),
    ] {
        let insert = format!("INSERT INTO {table} DEFAULT VALUES RETURNING *");
        for database in [&original, &copy] {
            assert_eq!(database.psql([insert.as_str()]).trim_end(), row, "{table}");
        }
    }
}
