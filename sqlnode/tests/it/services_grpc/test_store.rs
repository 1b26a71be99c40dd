//! The store that the services' tests run on: the embedded engine, unless `make test-store` sets these variables.
//!
//! | variable | meaning |
//! |---|---|
//! | `ROCKPOOL_TEST_STORE` | the URL of a database, beside which each test creates its own with `psql` |
//! | `ROCKPOOL_STORE_PASSWORD` | the password of the URL's user |
//! | `ROCKPOOL_TEST_STORE_FAULTS` | the server's `IP:PORT`, which is then reached through a proxy that injects faults |

use std::process::Command;
use std::sync::Arc;

use rockpool_sql::{Caches, Direction, Store as _, Value};
use rockpool_sqlnode::config::Config;
use rockpool_sqlnode::database::{Database, DbError, Environment, Row, StoreConfig, SystemEnvironment, Tx};

use super::fault_proxy::FaultProxy;
use crate::store::Store;

const PASSWORD_VARIABLE: &str = "ROCKPOOL_STORE_PASSWORD";

pub(super) enum TestStore {
    /// All nodes use its first member.
    Embedded(Box<Store>),
    External(Box<ExternalDatabase>),
}

impl TestStore {
    /// A test asks for several `members` in order to partition them. An external database needs the proxy for that.
    pub(super) async fn start(members: u64) -> TestStore {
        let proxied = std::env::var("ROCKPOOL_TEST_STORE_FAULTS").ok();
        match std::env::var("ROCKPOOL_TEST_STORE") {
            Ok(url) if members == 1 || proxied.is_some() => {
                TestStore::External(Box::new(ExternalDatabase::create(url, proxied).await))
            }
            _ => TestStore::embedded(members).await,
        }
    }

    pub(super) async fn embedded(members: u64) -> TestStore {
        TestStore::Embedded(Box::new(Store::start(members).await))
    }

    pub(super) fn is_embedded(&self) -> bool {
        matches!(self, TestStore::Embedded(_))
    }

    pub(super) fn proxy(&self) -> Option<&FaultProxy> {
        match self {
            TestStore::Embedded(_) => None,
            TestStore::External(external) => external.proxy.as_ref(),
        }
    }

    pub(super) fn database(&self, environment: Arc<dyn Environment>) -> Database {
        match self {
            TestStore::Embedded(store) => Database::new(store.engine(1).clone(), Caches::default(), environment),
            TestStore::External(external) => Database::with_external_store(&external.config, environment).unwrap(),
        }
    }

    /// Makes the store unavailable, by cutting a member off or by holding back all messages to the database.
    pub(super) fn partition(&self, member: u64) {
        match self {
            TestStore::Embedded(store) => store.partition(member),
            TestStore::External(_) => self.proxy().unwrap().set_connected(false),
        }
    }

    pub(super) async fn heal_partition(&self) {
        match self {
            TestStore::Embedded(store) => store.heal_partition().await,
            TestStore::External(_) => self.proxy().unwrap().set_connected(true),
        }
    }

    /// Returns every key and value of the engine, or every text and byte string in the external tables.
    pub(super) async fn stored_bytes(&self) -> Vec<Vec<u8>> {
        let database = self.database(Arc::new(SystemEnvironment));
        if !self.is_embedded() {
            return database.transaction(read_all_strings).await.unwrap();
        }
        let transaction = database.begin().await.unwrap();
        let pairs = transaction.scan(&[], &[0xff; 64], Direction::Forward).unwrap();
        pairs.flat_map(|pair| <[Vec<u8>; 2]>::from(pair.unwrap())).collect()
    }
}

fn read_all_strings(tx: &mut Tx<'_>) -> Result<Vec<Vec<u8>>, DbError> {
    let tables = "SELECT table_schema::text || '.' || table_name::text FROM information_schema.tables \
                  WHERE table_schema::text IN ('meta', 'system')";
    let mut strings = Vec::new();
    for table in tx.query(tables, &[])? {
        let sql: &'static str = format!("SELECT * FROM {}", table.text(0)?).leak();
        strings.extend(tx.query(sql, &[])?.iter().flat_map(strings_of));
    }
    Ok(strings)
}

fn strings_of(row: &Row) -> Vec<Vec<u8>> {
    let string = |value: &Value| match value {
        Value::Bytea(bytes) => Some(bytes.to_vec()),
        other => other.as_str().map(|text| text.as_bytes().to_vec()),
    };
    (0..).map_while(|column| row.value(column).ok()).filter_map(string).collect()
}

/// A database of one test, which is dropped with it.
pub(super) struct ExternalDatabase {
    /// The URL of the database from which this one was created.
    parent_url: String,
    name: String,
    config: StoreConfig,
    proxy: Option<FaultProxy>,
}

impl ExternalDatabase {
    async fn create(parent_url: String, proxied: Option<String>) -> ExternalDatabase {
        let environment: Arc<dyn Environment> = Arc::new(SystemEnvironment);
        let name = format!("rockpool_test_{}", hex::encode(environment.random::<8>()));
        run_psql(&parent_url, &format!("CREATE DATABASE {name} TEMPLATE template0 ENCODING 'UTF8'")).unwrap();
        let (base, query) = parent_url.split_once('?').unwrap_or((&parent_url, ""));
        let mut url = format!("{}/{name}?{query}", base.rsplit_once('/').unwrap().0);
        let mut proxy = None;
        if let Some(server) = proxied {
            let started = FaultProxy::start(server.parse().unwrap()).await;
            url = url.replacen(&server, &started.address.to_string(), 1);
            proxy = Some(started);
        }
        let flags = [("store", url), ("store_durability", "unchecked".into()), ("store_connections_max", "8".into())];
        let password = |name: &str| std::env::var(name).ok().filter(|it| name == PASSWORD_VARIABLE && !it.is_empty());
        let config = Config::gather(&flags, password, None).unwrap().store;
        let database = Database::with_external_store(&config, environment).unwrap();
        let created = ExternalDatabase { parent_url, name, config, proxy };
        database.prepare_store().await.unwrap();
        created
    }
}

impl Drop for ExternalDatabase {
    fn drop(&mut self) {
        // A killed node's connections may still be open. Not every database knows `FORCE`.
        let drop_with = |option: &str| run_psql(&self.parent_url, &format!("DROP DATABASE {} {option}", self.name));
        if let Err(error) = drop_with("WITH (FORCE)").or_else(|_| drop_with("")) {
            eprintln!("the database {} is left: {error}", self.name);
        }
    }
}

fn run_psql(url: &str, sql: &str) -> Result<(), String> {
    let mut psql = Command::new("psql");
    psql.args(["-Xqw", "-c", sql, url]).envs(std::env::var(PASSWORD_VARIABLE).map(|password| ("PGPASSWORD", password)));
    let output = psql.output().map_err(|error| format!("psql can't be run: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}
