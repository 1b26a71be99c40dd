//! Tests of sequence values that the caller reserves and passes in.

use std::sync::Arc;

use rockpool_sql::{
    Caches, CommandTag, Outcome, Prepared, Row, SequenceValues, SessionInfo, Value, execute, execute_with, parse,
    prepare, reserve_sequence_values,
};
use rockpool_stores::MemoryStore;

struct Database {
    store: MemoryStore,
    session: SessionInfo,
    caches: Caches,
}

impl Database {
    fn new(sql: &str) -> Self {
        let (store, session, caches) = (MemoryStore::new(), SessionInfo::new("root", "rockpool"), Caches::new());
        let mut db = Database { store, session, caches };
        for statement in parse(sql).unwrap() {
            let prepared = prepare(&statement, &db.store, &db.session, &db.caches, &[]).unwrap();
            execute(&prepared, &[], &mut db.store, &db.session, &mut Vec::<Row>::new()).unwrap();
        }
        db
    }

    fn prepare(&self, sql: &str) -> Arc<Prepared> {
        prepare(&parse(sql).unwrap()[0], &self.store, &self.session, &self.caches, &[]).unwrap()
    }

    fn run(&mut self, sql: &str, numbers: &mut SequenceValues) -> (Outcome, Vec<Row>) {
        let (prepared, mut rows) = (self.prepare(sql), Vec::new());
        let outcome = execute_with(&prepared, &[], &mut self.store, &self.session, numbers, &mut rows).unwrap();
        (outcome, rows)
    }
}

const CREATE_TABLES_SQL: &str =
    "CREATE SEQUENCE s; CREATE TABLE t (id serial PRIMARY KEY, n int, m int DEFAULT nextval('s'))";

#[test]
fn prepared_statement_predicts_its_sequence_use() {
    let db = Database::new(CREATE_TABLES_SQL);
    for (sql, counts) in [
        ("INSERT INTO t (n) VALUES (1), (2), (3)", &[3, 3][..]),
        ("INSERT INTO t (m, n) VALUES (DEFAULT, 2), (3, 4) ON CONFLICT DO NOTHING", &[1, 2]),
        ("INSERT INTO t (n) SELECT n FROM generate_series(1, 100) AS n", &[1, 1]),
        ("SELECT nextval('s'), nextval('s')", &[2]),
        ("SELECT currval('s'), setval('s', 5)", &[]),
        ("INSERT INTO t VALUES (1, 2, 3)", &[]),
        ("SELECT * FROM t", &[]),
    ] {
        let wanted = db.prepare(sql).sequences(&db.store).unwrap();
        assert_eq!(wanted.iter().map(|wanted| wanted.count()).collect::<Vec<_>>(), counts, "{sql}");
    }
}

#[test]
fn statement_out_of_sequence_values_rolls_back_and_reruns() {
    let mut db = Database::new(CREATE_TABLES_SQL);
    let (mut numbers, mut runs) = (SequenceValues::default(), 0);
    let sql = "INSERT INTO t (n) SELECT n FROM generate_series(1, 100) AS n RETURNING id, m";
    let rows = loop {
        runs += 1;
        let (outcome, rows) = db.run(sql, &mut numbers);
        match outcome {
            Outcome::Done(tag) => {
                assert_eq!(tag, CommandTag::Insert(100));
                break rows;
            }
            Outcome::NeedNumbers(wanted) => {
                assert!(rows.is_empty());
                assert_eq!(db.run("SELECT 1 FROM t", &mut SequenceValues::default()).1.len(), 0);
                let taken = reserve_sequence_values(&mut db.store, &wanted, wanted.count()).unwrap().unwrap();
                numbers.give(&wanted, taken);
            }
        }
    };
    assert!(runs < 12, "{runs} runs");
    let expected: Vec<Row> = (1..=100).map(|id| vec![Value::Int4(id), Value::Int4(id)]).collect();
    assert_eq!(rows, expected);
    // A query must not send rows from attempts that ran out of sequence values.
    let (mut numbers, mut told) = (SequenceValues::default(), 0);
    while let (Outcome::NeedNumbers(wanted), rows) = db.run("SELECT nextval('s') FROM t", &mut numbers) {
        told += rows.len();
        numbers.give(&wanted, reserve_sequence_values(&mut db.store, &wanted, wanted.count()).unwrap().unwrap());
    }
    assert_eq!(told, 0);
}

#[test]
fn unused_sequence_values_return_to_an_adjacent_block() {
    let mut db = Database::new("CREATE SEQUENCE s INCREMENT 2; CREATE SEQUENCE round MAXVALUE 3 CYCLE");
    let wanted = db.prepare("SELECT nextval('s')").sequences(&db.store).unwrap().remove(0);
    let mut block = reserve_sequence_values(&mut db.store, &wanted, 10).unwrap().unwrap();
    let mut numbers = SequenceValues::default();
    numbers.give(&wanted, block.split(4));
    let (_, rows) = db.run("SELECT nextval('s')", &mut numbers);
    assert_eq!(rows, [[Value::Int8(1)]]);
    let (key, rest) = numbers.into_unused().next().unwrap();
    assert_eq!((key, rest.count(), block.count()), (wanted.key(), 3, 6));
    let mut moved_on = block.clone();
    moved_on.split(1);
    moved_on.put_back(&rest);
    assert_eq!(moved_on.count(), 5, "the blocks are no longer adjacent");
    block.put_back(&rest);
    assert_eq!(block.count(), 9);
    let mut numbers = SequenceValues::default();
    numbers.give(&wanted, block);
    assert_eq!(db.run("SELECT nextval('s')", &mut numbers).1, [[Value::Int8(3)]]);
    // A block of values wraps around if its sequence cycles.
    let wanted = db.prepare("SELECT nextval('round')").sequences(&db.store).unwrap().remove(0);
    let mut numbers = SequenceValues::default();
    numbers.give(&wanted, reserve_sequence_values(&mut db.store, &wanted, 5).unwrap().unwrap());
    let (_, rows) = db.run("SELECT nextval('round') FROM generate_series(1, 5)", &mut numbers);
    let drawn: Vec<_> = rows.iter().filter_map(|row| row[0].as_i64()).collect();
    assert_eq!(drawn, [1, 2, 3, 1, 2]);
}

#[test]
fn in_transaction_reservation_leaves_no_sequence_gaps() {
    let mut db = Database::new("CREATE SEQUENCE s");
    for expected in [5, 11] {
        let sql = "SELECT nextval('s') FROM generate_series(1, 5)";
        let mut rows: Vec<Row> = Vec::new();
        execute(&db.prepare(sql), &[], &mut db.store, &db.session, &mut rows).unwrap();
        assert_eq!(rows.last().unwrap()[0], Value::Int8(expected));
        execute(&db.prepare("SELECT nextval('s')"), &[], &mut db.store, &db.session, &mut rows).unwrap();
        assert_eq!(rows.last().unwrap()[0], Value::Int8(expected + 1));
    }
}

#[test]
fn only_cheap_primary_key_statements_are_short() {
    let db = Database::new(CREATE_TABLES_SQL);
    for sql in
        ["SELECT n FROM t WHERE id = $1", "UPDATE t SET n = n + 1 WHERE id = $1", "INSERT INTO t (n) VALUES ($1)"]
    {
        assert!(db.prepare(sql).is_short(), "{sql}");
    }
    for sql in [
        "SELECT n FROM t WHERE id > $1",
        "SELECT id FROM t WHERE n = $1",
        "SELECT repeat('x', id::int) FROM t WHERE id = $1",
        "SELECT (SELECT max(n) FROM t) FROM t WHERE id = $1",
        "DELETE FROM t WHERE n = $1",
        "INSERT INTO t (n) SELECT n FROM t",
    ] {
        assert!(!db.prepare(sql).is_short(), "{sql}");
    }
}
