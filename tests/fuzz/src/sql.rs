//! Fuzz targets for SQL statements, from parsing to execution, and for the text and binary formats of values.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use rockpool_sql::{Caches, Savepoint, SessionInfo, SqlError, Store, Type, check_deferred, execute, parse, prepare};
use rockpool_stores::MemoryStore;
use rockpool_types::codec::{decode_value, encode_value};
use rockpool_types::{TextContext, decode_binary, decode_text, encode_binary, encode_text};

use crate::script::{encode_steps, parse_steps};

/// Interval at which the running statement is cancelled. A statement that ignores cancellation is a bug.
const CANCEL_INTERVAL: Duration = Duration::from_millis(100);
const MEMORY_BYTES_MAX: usize = 16 << 20;

/// An in-memory database with the tables that the seeds use.
struct Database {
    store: MemoryStore,
    caches: Caches,
    cancel: Arc<AtomicBool>,
}

thread_local! {
    static DATABASE: RefCell<Database> = RefCell::new(Database::new());
}

impl Database {
    fn empty() -> Database {
        Database { store: MemoryStore::new(), caches: Caches::new(), cancel: Arc::default() }
    }

    fn new() -> Database {
        let mut database = Database::empty();
        for sql in statements_of_tests() {
            let lower = sql.to_lowercase();
            let makes = ["create ", "insert "].iter().any(|word| lower.starts_with(word));
            if makes && !lower.contains("series") && database.run(&sql).is_ok() {
                database.store.commit();
            }
            database.store.rollback_to(Savepoint(0));
        }
        let cancel = Arc::downgrade(&database.cancel);
        thread::spawn(move || {
            while cancel.upgrade().map(|cancel| cancel.store(true, Ordering::SeqCst)).is_some() {
                thread::sleep(CANCEL_INTERVAL);
            }
        });
        database
    }

    fn run(&mut self, sql: &str) -> Result<(), SqlError> {
        let mut session = SessionInfo::new("root", "rockpool");
        self.cancel.store(false, Ordering::SeqCst);
        session.limits.cancel = Some(self.cancel.clone());
        session.limits.memory_bytes_max = MEMORY_BYTES_MAX;
        for statement in parse(sql)? {
            // Catalog versions are identified by random ids, so each statement needs a different seed.
            session.random_seed = blake3::keyed_hash(&session.random_seed, sql.as_bytes()).into();
            let (prepared, mut rows) = (prepare(&statement, &self.store, &session, &self.caches, &[])?, Vec::new());
            execute(&prepared, &[], &mut self.store, &session, &mut rows)?;
            for (value, column) in rows.first().into_iter().flatten().zip(prepared.columns().unwrap_or_default()) {
                if !value.is_null() {
                    encode_text(value, &column.ty, &TextContext::utc());
                    encode_binary(value, &column.ty, &mut Vec::new());
                }
            }
        }
        rockpool_sql::run_deferred_triggers(&mut self.store, &session, &self.caches)?;
        check_deferred(&self.store, &session, &self.caches)
    }
}

/// Collects every statement from the test scripts and recorded results of `rockpool-sql`.
fn statements_of_tests() -> Vec<String> {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../sqlnode/lang/sql/tests");
    let files = ["answers", "scripts"]
        .into_iter()
        .flat_map(|name| fs::read_dir(tests.join(name)).expect("the SQL test folder exists"));
    let mut files: Vec<_> = files.flatten().map(|file| file.path()).collect();
    files.sort();
    let text: String = files.iter().flat_map(fs::read_to_string).collect();
    text.lines().filter_map(|line| line.strip_prefix("> ")).map(str::to_owned).collect()
}

/// Fuzzes the parsing, binding, planning and execution of SQL statements.
pub(crate) fn fuzz_statements(input: &[u8]) -> bool {
    let Ok(sql) = str::from_utf8(input) else { return false };
    DATABASE.with_borrow_mut(|database| {
        database.store.rollback_to(Savepoint(0));
        // How many statements are cancelled depends on the machine's load, and says nothing of their validity.
        database.run(sql).err().is_none_or(|error| error.state == rockpool_types::SqlState::QUERY_CANCELED)
    })
}

/// Seeds that bring their own tables. The tests' files reuse table names, so some of their statements fail here.
const SELF_CONTAINED_SEEDS: [&str; 11] = [
    "CREATE DATABASE seed TEMPLATE = template0 ENCODING 'UTF8' CONNECTION LIMIT -1; COMMENT ON DATABASE seed IS 'x'; \
     ALTER DATABASE seed SET search_path TO a, 'b'; ALTER DATABASE seed RENAME TO other; DROP DATABASE other (FORCE)",
    "SELECT rank() OVER w, lag(n) OVER w, sum(n) OVER (ORDER BY n ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) \
     FROM generate_series(1, 5) n WINDOW w AS (PARTITION BY n % 2 ORDER BY n)",
    "SELECT a, b, grouping(a, b), count(*) FROM (VALUES (1, 2), (1, 3)) v(a, b) \
     GROUP BY GROUPING SETS ((a, b), (a), ())",
    "CREATE TABLE seed (a int); CREATE VIEW seed_view AS SELECT a FROM seed WHERE a > 0 WITH CHECK OPTION; \
     INSERT INTO seed_view VALUES (1); CREATE MATERIALIZED VIEW seed_copy AS SELECT a FROM seed_view; \
     REFRESH MATERIALIZED VIEW seed_copy; SELECT a FROM seed_copy",
    "CREATE TABLE seed (a int PRIMARY KEY, b int); INSERT INTO seed VALUES (1, 1), (2, 2); \
     MERGE INTO seed USING (VALUES (1), (2), (3)) s(n) ON a = n WHEN MATCHED AND n = 1 THEN DELETE \
     WHEN MATCHED THEN UPDATE SET b = b + n WHEN NOT MATCHED THEN INSERT VALUES (n, 0)",
    "CREATE TABLE seed (a int); WITH i AS (INSERT INTO seed VALUES (1) RETURNING a) SELECT a FROM i",
    r"SELECT regexp_match('abc01234xyz', '(?:(.*?)(\d+)(.*)){1,1}'), regexp_replace('aab', '(a)\1(?=b)', '\1', 'g')",
    "SELECT '192.168.1.5/24'::inet << '192.168/16'::cidr, host('2001:db8::1/64'::inet)",
    "SELECT B'1010' & B'0110', B'101'::varbit || B'1', 5::bit(4)",
    "SELECT '04:05:06.789-8'::timetz + interval '23 hours', '04:05:06+02'::timetz AT TIME ZONE 'EST'",
    r#"SELECT j -> 'a', j #>> '{a,1,x}' FROM (VALUES ('{"b":1, "a" : [1e2, {"x":"\u00e9"}], "b":2}'::json)) v(j)"#,
];

pub(crate) fn statement_seeds() -> Vec<Vec<u8>> {
    statements_of_tests().into_iter().chain(SELF_CONTAINED_SEEDS.map(str::to_owned)).map(String::into_bytes).collect()
}

fn all_types_with_arrays() -> impl Iterator<Item = Type> {
    Type::all().chain(Type::all().filter(|ty| ty.array_oid() != 0).map(Type::array_of))
}

/// Fuzzes a parameter value in both text and binary format; the step's kind selects the type. An accepted value must be
/// encodable for the client and survive a round trip through storage.
pub(crate) fn fuzz_parameter_values(input: &[u8]) -> bool {
    let Some((kind, bytes)) = parse_steps(input).next() else { return false };
    let Some(ty) = all_types_with_arrays().nth(kind.into()) else { return false };
    let of_text = str::from_utf8(&bytes).ok().and_then(|text| decode_text(text, &ty, &TextContext::utc()).ok());
    let taken: Vec<_> = of_text.into_iter().chain(decode_binary(&bytes, &ty)).collect();
    for value in &taken {
        encode_text(value, &ty, &TextContext::utc());
        encode_binary(value, &ty, &mut Vec::new());
        let mut stored = Vec::new();
        if !matches!(ty.element().unwrap_or(&ty), Type::Void | Type::Record) && encode_value(value, &mut stored).is_ok()
        {
            decode_value(&stored, &ty).expect("what was stored can be read");
        }
    }
    !taken.is_empty()
}

pub(crate) fn value_seeds() -> Vec<Vec<u8>> {
    let texts = [
        "1",
        "-12.50e3",
        "infinity",
        "\\x00ff",
        "2024-02-29 12:30:15.5+05:30",
        "January 8, 99 BC 4:05 PM Europe/Berlin",
        "1 year 2 mons -3 days 04:05:06.7 ago",
        "P1Y2M3DT4H5M6S",
        "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
        r#"{"a": [1.5, "\ud83d\ude00", null]}"#,
        "{{1,NULL},{0,\"1\"}}",
        "[0:1]={1,0}",
        "{2024-01-01}",
        "192.168.1.5/24",
        "2001:db8::/32",
        "::ffff:1.2.3.4",
        "{10.0.0.0/8,::1}",
        r#"strict $.a[0 to last] ? (@.b like_regex "^\u0078" flag "i" && -@.c.size() < $d).**{1}"#,
        "'fat cat':1A,3 rat:2",
        "!(fat:*AB <2> 'cat') & rat | mat",
        "101100101",
        "(1,\"20\"]",
        "{[2024-01-01,2024-03-01),empty,(,2000-01-01]}",
        "04:05:06.789-08",
        "{04:05:06+05:30}",
        r#"{"b":1,  "a" : [1e2], "b":2}"#,
    ];
    let mut seeds = Vec::new();
    for (kind, ty) in (0..).zip(all_types_with_arrays()) {
        for text in texts {
            let Ok(value) = decode_text(text, &ty, &TextContext::utc()) else { continue };
            let mut binary = Vec::new();
            encode_binary(&value, &ty, &mut binary);
            seeds.extend([encode_steps([(kind, text)]), encode_steps([(kind, binary)])]);
        }
    }
    seeds
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_self_contained_seed_is_accepted() {
        let mut database = Database::empty();
        for sql in SELF_CONTAINED_SEEDS {
            database.store.rollback_to(Savepoint(0));
            database.run(sql).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        }
    }
}
