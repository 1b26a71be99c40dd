//! Tests of which tables' definitions a statement adds to its transaction's read set.

use std::cell::RefCell;

use rockpool_sql::{Caches, Direction, Row, Savepoint, Scan, SessionInfo, Store, StoreError, execute, parse, prepare};
use rockpool_stores::MemoryStore;

const TABLES: [&str; 5] = ["grandparent", "parent", "sibling", "child", "grandchild"];

struct RecordingStore {
    inner: MemoryStore,
    noted: RefCell<Vec<Vec<u8>>>,
}

impl Store for RecordingStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.inner.get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.inner.scan(start, end, direction)
    }

    fn note(&self, key: &[u8]) -> Result<(), StoreError> {
        self.noted.borrow_mut().push(key.to_vec());
        Ok(())
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        self.inner.put(key, value)
    }

    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        self.inner.delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.inner.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.inner.rollback_to(savepoint);
    }
}

#[test]
fn statement_depends_on_the_tables_that_it_reads_looks_up_or_cascades_to() {
    let mut store = RecordingStore { inner: MemoryStore::new(), noted: RefCell::default() };
    let (session, caches) = (SessionInfo::new("root", "rockpool"), Caches::new());
    let mut dependencies = |sql: &str| -> Vec<&str> {
        for statement in parse(sql).unwrap() {
            let prepared = prepare(&statement, &store, &session, &caches, &[]).unwrap();
            execute(&prepared, &[], &mut store, &session, &mut Vec::<Row>::new()).unwrap();
        }
        let noted = store.noted.take();
        TABLES.into_iter().filter(|name| noted.iter().any(|key| key.get(2..) == Some(name.as_bytes()))).collect()
    };
    dependencies(
        "CREATE TABLE grandparent (id int PRIMARY KEY); \
         CREATE TABLE parent (id int PRIMARY KEY REFERENCES grandparent); \
         CREATE TABLE sibling (id int PRIMARY KEY REFERENCES parent); \
         CREATE TABLE child (id int PRIMARY KEY REFERENCES parent ON DELETE CASCADE); \
         CREATE TABLE grandchild (id int PRIMARY KEY REFERENCES child ON DELETE CASCADE)",
    );
    assert_eq!(dependencies("SELECT * FROM child"), ["child"]);
    assert_eq!(dependencies("DELETE FROM child"), ["parent", "child", "grandchild"]);
    assert_eq!(dependencies("INSERT INTO grandchild SELECT id FROM sibling"), ["sibling", "child", "grandchild"]);
    assert_eq!(dependencies("DELETE FROM parent"), TABLES);
}

#[test]
fn only_statements_that_use_a_type_depend_on_changes_to_types() {
    let mut store = RecordingStore { inner: MemoryStore::new(), noted: RefCell::default() };
    let (session, caches, types_key) = (SessionInfo::new("root", "rockpool"), Caches::new(), vec![1, 0x15]);
    let mut depends = |sql: &str| {
        for statement in parse(sql).unwrap() {
            let prepared = prepare(&statement, &store, &session, &caches, &[]).unwrap();
            execute(&prepared, &[], &mut store, &session, &mut Vec::<Row>::new()).unwrap();
        }
        store.noted.take().contains(&types_key)
    };
    depends("CREATE DOMAIN d int; CREATE TABLE typed (a d); CREATE TABLE plain (a int)");
    assert!(depends("INSERT INTO typed VALUES (1)"));
    assert!(depends("INSERT INTO plain VALUES (1::d)"));
    assert!(!depends("INSERT INTO plain VALUES (1)"));
    assert!(store.get(&types_key).unwrap().is_some());
}
