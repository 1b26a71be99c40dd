//! The choice of indexes, join orders and join methods.

use crate::database::Database;

fn shop() -> Database {
    Database::new(
        "CREATE TABLE buyer (id int PRIMARY KEY, town int, name text);
         CREATE TABLE sale (id int PRIMARY KEY, buyer int, state text, day date, price numeric(8, 2));
         CREATE INDEX ON sale (state); CREATE INDEX ON sale (buyer); CREATE INDEX ON sale (day);
         INSERT INTO buyer SELECT n, n % 100, 'b' || n FROM generate_series(1, 500) n;
         INSERT INTO sale SELECT n, n % 500 + 1, CASE WHEN n % 1000 = 0 THEN 'open' ELSE 'done' END,
             date '2020-01-01' + n / 4, n % 997 FROM generate_series(1, 4000) n;
         ANALYZE",
    )
}

#[test]
fn queries_read_little_more_than_their_best_plan() {
    let mut db = shop();
    for (work_max, rest) in [
        // A common value or a wide range is cheaper without its index.
        (4_000, "sale WHERE state = 'done'"),
        (4_000, "sale WHERE day > '2020-03-01'"),
        (100, "sale WHERE state = 'open'"),
        (100, "sale WHERE state = 'unheard of'"),
        (100, "sale WHERE state = 'done' AND buyer = 7"),
        (200, "sale WHERE state = 'done' AND day BETWEEN '2021-01-01' AND '2021-01-03'"),
        (100, "sale WHERE day > '2020-03-01' ORDER BY day LIMIT 5"),
        (4_500, "sale s JOIN buyer b ON b.id = s.buyer"),
        (700, "sale s JOIN buyer b ON b.id = s.buyer WHERE b.name = 'b7'"),
        (200, "buyer b JOIN sale s ON b.id = s.buyer WHERE s.state = 'open'"),
        (800, "sale s LEFT JOIN sale t ON t.id = s.id + 1 JOIN buyer b ON b.id = s.buyer WHERE b.name = 'b7'"),
        (1_100, "sale WHERE buyer IN (SELECT id FROM buyer WHERE town = 3)"),
        (800, "sale s, buyer b WHERE b.id = s.buyer AND (name = 'b1' AND price > 5 OR name = 'b2' AND price < 9)"),
        (200, "buyer b JOIN sale s ON b.id = s.buyer ORDER BY s.day DESC LIMIT 5"),
        (200, "buyer b JOIN sale s ON b.id = s.buyer LIMIT 5"),
    ] {
        let sql = format!("SELECT * FROM {rest}");
        let plan = db.explain(&sql);
        let (_, work) = db.measure(|db| db.run(&sql));
        assert!(work <= work_max + 50, "{sql} read {work}\n{plan}");
    }
}

#[test]
fn a_tiny_table_is_still_read_by_key() {
    let mut db =
        Database::new("CREATE TABLE t (a int PRIMARY KEY, b int UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2); ANALYZE");
    let plan = db.explain("SELECT * FROM t x JOIN t y ON y.b = x.a WHERE x.b IN (1, 2)");
    assert!(!plan.contains("Full Scan"), "{plan}");
}

#[test]
fn a_join_of_many_tables_is_planned_without_cross_products() {
    let mut db = Database::new("CREATE TABLE t AS SELECT generate_series(1, 20) a; ANALYZE");
    let joins: String = (1..24).map(|n| format!(" JOIN t t{n} ON t{n}.a = t{}.a", n / 3)).collect();
    let sql = format!("SELECT t0.a FROM t t0{joins}");
    assert_eq!(db.explain(&sql).matches("Hash Join").count(), 23);
    assert_eq!(db.run(&sql).len(), 20);
}

#[test]
fn a_partial_index_is_used_only_if_the_conditions_imply_its_predicate() {
    let mut db = Database::new(
        "CREATE TABLE t (id int PRIMARY KEY, a int, b int, s varchar(5), done bool);
         INSERT INTO t SELECT n, n % 3, nullif(n % 13, 0), chr(97 + n % 4), n % 5 = 0 FROM generate_series(1, 80) n",
    );
    for (predicate, implying, others) in [
        (
            "b > 5",
            &["b > 5", "5 < b", "b = 6", "b IN (7, 9)", "b = 6 OR b > 8"][..],
            &["b >= 5", "b > a", "b = 6 OR id = 1"][..],
        ),
        ("b IS NOT NULL", &["b = 3", "b < id"], &["b IS NULL", "b IS NOT DISTINCT FROM NULL", "coalesce(b, 1) = 1"]),
        ("b IS NULL", &["b IS NULL"], &["b > 3", "true"]),
        ("NOT done", &["NOT done", "done = false"], &["done", "done IS NOT TRUE"]),
        ("s IN ('a', 'b')", &["s = 'a'"], &["s = 'c'", "s LIKE 'a%'", "s = current_user"]),
        ("s LIKE 'a%b'", &["s LIKE 'a%b'"], &["s = 'a'"]),
        ("b > 2 AND done", &["done AND b BETWEEN 3 AND 9"], &["done", "b > 2"]),
        ("b % 2 = 0 OR done", &["done", "b % 2 = 0"], &["b % 3 = 0"]),
    ] {
        db.run(&format!("DROP INDEX IF EXISTS part; CREATE INDEX part ON t (a) WHERE {predicate}"));
        for condition in implying.iter().chain(others) {
            let sql = format!("SELECT * FROM t WHERE a = 1 AND ({condition})");
            assert_eq!(db.explain(&sql).contains("by part"), implying.contains(condition), "{predicate}: {sql}");
            db.assert_same_unoptimized(&sql);
        }
    }
}

#[test]
fn tables_join_through_an_implied_equality() {
    let mut db = Database::new(
        "CREATE TABLE a (x int); CREATE TABLE b (x int); CREATE TABLE c (x int);
         INSERT INTO a SELECT generate_series(1, 20); INSERT INTO c VALUES (3), (NULL), (99);
         INSERT INTO b SELECT i % 20 FROM generate_series(1, 2000) i; ANALYZE",
    );
    let query = "SELECT count(*) FROM a, b, c WHERE a.x = b.x AND b.x = c.x";
    let plan = db.explain(query);
    assert!(plan.lines().any(|line| line.ends_with("on a.x = c.x") || line.ends_with("on c.x = a.x")), "{plan}");
    db.assert_same_unoptimized(query);
}
