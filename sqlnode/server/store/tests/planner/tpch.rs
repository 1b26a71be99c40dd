//! With statistics, the queries of TPC-H keep their answers and read each table only a few times.

use crate::database::Database;
use crate::tpch_queries::{QUERIES, SCHEMA, query};

/// The number of rows in all tables.
const ROWS: usize = 26_000;

#[test]
fn every_query_has_a_cheap_plan() {
    let mut db = Database::new(&format!("{SCHEMA}{}", include_str!("tpch_rows.sql")));
    let queries: Vec<String> = (1..=QUERIES).map(|number| query(number, 0.003).unwrap()).collect();
    let without: Vec<_> = queries.iter().map(|sql| db.measure(|db| db.sorted_rows(sql))).collect();
    db.run("ANALYZE");
    let mut works = Vec::new();
    for (number, (sql, (expected, work_without))) in (1..).zip(queries.iter().zip(without)) {
        let (rows, work) = db.measure(|db| db.sorted_rows(sql));
        let plan = if sql.contains("create view") { String::new() } else { db.explain(sql) };
        println!("query {number}: {} rows, read {work}, or {work_without} without statistics\n{plan}", rows.len());
        assert!(rows == expected, "query {number}");
        works.push(work);
    }
    assert!(works.iter().all(|work| *work < 2 * ROWS), "{works:?}");
    assert!(works.iter().sum::<usize>() < QUERIES * ROWS * 3 / 4, "{works:?}");
}
