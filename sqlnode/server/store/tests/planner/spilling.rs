//! Operators that outgrow the statement's memory return the same rows, in the same order, from disk.

use rockpool_sql::{Limits, SqlState};

use crate::database::Database;

fn assert_spills(queries: impl IntoIterator<Item = String>) {
    let mut db = Database::new(
        "CREATE TABLE t AS SELECT n id, nullif(n * 7919 % 1009, 5) a, nullif(n * 31 % 1500, 62) b, md5((n % 900)::text) s
         FROM generate_series(1, 2000) n",
);
    for sql in queries {
        (db.session.limits, db.can_spill) = (Limits::default(), false);
        // `Debug` also shows what equality ignores, such as a number's scale.
        let expected = format!("{:?}", db.run(&sql));
        db.session.limits.memory_bytes_max = 48 << 10;
        assert_eq!(db.try_run(&sql).err().map(|error| error.state), Some(SqlState::OUT_OF_MEMORY), "{sql}");
        db.can_spill = true;
        assert!(format!("{:?}", db.run(&sql)) == expected, "{sql}");
    }
}

#[test]
fn sorts_groups_and_distinct_spill() {
    assert_spills([
"SELECT * FROM t ORDER BY a DESC NULLS LAST",
"SELECT * FROM t ORDER BY b NULLS FIRST, s LIMIT 900 OFFSET 5",
"SELECT t, ARRAY[t], '[-1:0]={1,NULL}'::int[], to_jsonb(t), a * 1.50, a * interval '1 mon' FROM t ORDER BY s",
"SELECT a, count(*), count(DISTINCT b), string_agg(id::text, ',') FROM t GROUP BY a",
"SELECT a, b, sum(id) FROM t GROUP BY ROLLUP (a, b)",
"SELECT DISTINCT s FROM t",
"SELECT DISTINCT ON (a) a, id FROM t ORDER BY a, id DESC",
"SELECT a FROM t UNION SELECT b FROM t",
].map(str::to_owned));
}

#[test]
fn hash_joins_spill() {
    let conditions = ["x.a = y.b", "x.a = y.b AND x.id < y.id"];
    assert_spills(conditions.into_iter().flat_map(|on| {
        let joins =
            ["INNER", "LEFT", "RIGHT", "FULL"].map(|kind| format!("SELECT x.id, y.s FROM t x {kind} JOIN t y ON {on}"));
        let semi = ["", "NOT"].map(|not| format!("SELECT id FROM t x WHERE {not} EXISTS (SELECT FROM t y WHERE {on})"));
        joins.into_iter().chain(semi)
    }));
}
