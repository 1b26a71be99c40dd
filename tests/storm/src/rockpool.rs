//! Rockpool as a system under test: each list is a row, accessed through a PostgreSQL driver.

use std::collections::HashMap;
use std::ops::Range;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rockpool_e2e::node::http_get;
use rockpool_e2e::{Node, sql};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Row, SimpleQueryMessage, Statement};

use crate::history::{Element, Key, Lists, Step};
use crate::host::Host;
use crate::system::{Action, CLIENT_TIMEOUT, Connection, Failure, Plan, System, non_ephemeral_port, retry_until_ok};
use crate::table_changes;

/// Short, so that garbage collection runs during faults.
const KEEP_VERSIONS: &str = "5s";
/// Small, so that statements on all rows of `stock` spill to disk and are staged.
const LARGE_TRANSACTION_MEMORY: &str = "128kB";

const CREATE_TABLES_SQL: &str = "CREATE TABLE IF NOT EXISTS lists (k bigint PRIMARY KEY, v text NOT NULL);
    CREATE TABLE IF NOT EXISTS ballast (k bigint PRIMARY KEY, v text)";
const READ_SQL: &str = "SELECT v FROM lists WHERE k = $1";
const READ_FOR_UPDATE_SQL: &str = "SELECT v FROM lists WHERE k = $1 FOR UPDATE";
const SCAN_SQL: &str = "SELECT v, k FROM lists WHERE k >= $1 AND k < $2";
const APPEND_UPSERT_SQL: &str =
    "INSERT INTO lists VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = lists.v || excluded.v";
const APPEND_RETURNING_SQL: &str = "UPDATE lists SET v = v || $2::text WHERE k = $1 RETURNING v";
const APPEND_UNLESS_EQUAL_SQL: &str = "UPDATE lists SET v = v || $2::text WHERE k = $1 AND v <> $3";
const APPEND_OR_FAIL_IF_EQUAL_SQL: &str = "UPDATE lists SET v = nullif(v, $3::text) || $2::text WHERE k = $1";
const INSERT_SQL: &str = "INSERT INTO lists VALUES ($1, $2)";
const REPLACE_SQL: &str = "UPDATE lists SET v = $2 WHERE k = $1";
const LARGE_WRITE_SQL: &str =
    "INSERT INTO ballast VALUES (1, repeat('ballast ', 16000)) ON CONFLICT (k) DO UPDATE SET v = excluded.v";

const NOT_NULL_VIOLATION_SQLSTATE: &str = "23502";
/// A schema change whose client has given up may still run: the table is in use, or the index, constraint or column
/// exists after all.
const UNFINISHED_SCHEMA_CHANGE_SQLSTATES: [&str; 4] = ["55006", "42P07", "42710", "42701"];

impl From<tokio_postgres::Error> for Failure {
    /// Classifies an error by its SQLSTATE, as documented in docs/reference/sql-errors.md.
    fn from(error: tokio_postgres::Error) -> Failure {
        let Some(error) = error.as_db_error() else { return Failure::Unknown(error.to_string()) };
        let error_text = format!("{} {}", error.code().code(), error.message());
        match error.code().code() {
            "40001" | "40P01" | "53000" | "53100" | "55P03" | "57P03" | "23505" | NOT_NULL_VIOLATION_SQLSTATE => {
                Failure::Refused(error_text)
            }
            "40003" | "57P01" => Failure::Unknown(error_text),
            _ => Failure::Wrong(error_text),
        }
    }
}

pub(crate) struct Rockpool(Vec<Node>);

impl Rockpool {
    /// Configures the nodes. `ports` are their gRPC ports for cluster traffic.
    pub(crate) fn new(hosts: &[Host], ports: &[u16]) -> Result<Rockpool> {
        let node = |(host, port): (&Host, &u16)| {
            let (grpc, http) = (format!("127.0.0.1:{port}"), format!("127.0.0.1:{}", non_ephemeral_port()?));
            Ok(Node { grpc, http, pg_port: non_ephemeral_port()?, ..Node::new(&host.data)? })
        };
        hosts.iter().zip(ports).map(node).collect::<Result<_>>().map(Rockpool)
    }

    /// Starts a node that joins through `sponsor`, or creates the cluster, and waits until it is ready.
    fn start_empty_node(&self, node: usize, sponsor: Option<usize>, hosts: &mut [Host]) -> Result<()> {
        let mut command = self.command(node)?;
        if let Some(sponsor) = sponsor.map(|sponsor| &self.0[sponsor]) {
            let token = retry_until_ok("a token", hosts, || sponsor.token())?;
            command.args(["--join", &sponsor.grpc]).env("ROCKPOOL_TOKEN", token);
        }
        hosts[node].start(command)?;
        retry_until_ok("a new node to be ready", hosts, || {
            let (status, why) = http_get(&self.0[node].http, "/ready")?;
            // Clock jumps are never healed.
            ensure!(status == 200 || why.contains("the node's clock"), why);
            Ok(())
        })
    }

    fn wait_until_all_vote(&self, asked: usize, hosts: &mut [Host]) -> Result<()> {
        retry_until_ok("all nodes to vote", hosts, || {
            let status = self.0[asked].status()?;
            let members = status["members"].as_array().context("no members")?;
            let voters = members.iter().filter(|member| member["role"] == "leader" || member["role"] == "follower");
            let counts = [Some(voters.count()), self.read_metric(asked, "rockpool_raft_voters")];
            ensure!(counts == [Some(self.0.len()); 2], "{status}");
            Ok(())
        })
    }

    fn read_metric(&self, node: usize, name: &str) -> Option<usize> {
        let (_, metrics) = http_get(&self.0[node].http, "/metrics").ok()?;
        metrics.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse().ok()
    }

    fn connect_to_node(&self, node: usize) -> Result<Sql> {
        // Tries a cheap TCP connection first, because this function is called often while a node is down.
        std::net::TcpStream::connect(&self.0[node].http)?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let client = runtime.block_on(async { timeout(CLIENT_TIMEOUT, sql::connect(&self.0[node])).await })??;
        Ok(Sql { session: Session { client, prepared: HashMap::new() }, runtime })
    }
}

impl System for Rockpool {
    fn bootstrap(&self, hosts: &mut [Host]) -> Result<()> {
        for number in 0..self.0.len() {
            self.start_empty_node(number, (number > 0).then_some(0), hosts)?;
        }
        self.wait_until_all_vote(0, hosts)?;
        let tables = format!("{CREATE_TABLES_SQL}; {}", table_changes::create_table_sql());
        retry_until_ok("the tables", hosts, || {
            let Sql { session, runtime } = self.connect_to_node(0)?;
            Ok(runtime.block_on(async { timeout(CLIENT_TIMEOUT, session.client.batch_execute(&tables)).await })??)
        })
    }

    fn command(&self, node: usize) -> Result<Command> {
        let mut command = self.0[node].start_command()?;
        // Variables, because older builds would reject the flags.
        command.env("ROCKPOOL_KEEP_VERSIONS", KEEP_VERSIONS);
        command.env("ROCKPOOL_LARGE_TRANSACTION_MEMORY", LARGE_TRANSACTION_MEMORY);
        Ok(command)
    }

    fn replace(&self, node: usize, hosts: &mut [Host]) -> Result<()> {
        let sponsor = (node + 1) % self.0.len();
        retry_until_ok("the removal of a lost node", hosts, || {
            let status = self.0[sponsor].status()?;
            let mut members = status["members"].as_array().context("no members")?.iter();
            let Some(lost) = members.find(|member| member["grpc"] == *self.0[node].grpc) else { return Ok(()) };
            let output = self.0[sponsor].run(&["remove", &lost["node_id"].to_string()])?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok(())
        })?;
        self.start_empty_node(node, Some(sponsor), hosts)?;
        self.wait_until_all_vote(node, hosts)
    }

    fn connect(&self, node: usize) -> Result<Box<dyn Connection>> {
        let mut sql = self.connect_to_node(node)?;
        // Prepares the read statement, so that the first read is a single round trip that can queue at a paused node.
        with_timeout(&sql.runtime, sql.session.prepare(READ_SQL)).map_err(|failure| anyhow::anyhow!("{failure:?}"))?;
        Ok(Box::new(sql))
    }

    fn has_transactions(&self) -> bool {
        true
    }

    fn is_leader(&self, node: usize) -> bool {
        self.read_metric(node, "rockpool_raft_is_leader") == Some(1)
    }
}

struct Sql {
    session: Session,
    runtime: Runtime,
}

fn with_timeout<T>(runtime: &Runtime, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    runtime.block_on(async { timeout(CLIENT_TIMEOUT, work).await.map_err(|_| Failure::Unknown("no answer".into()))? })
}

impl Connection for Sql {
    fn run(&mut self, plan: &Plan, steps: &mut Vec<Step>) -> Result<(), Failure> {
        match plan {
            Plan::Single(action) => with_timeout(&self.runtime, self.session.run_action(action, steps)),
            Plan::Explicit { actions, commits } => {
                with_timeout(&self.runtime, self.session.run_transaction(actions, *commits, steps))
            }
        }
    }

    fn read_all(&mut self) -> Result<Lists, Failure> {
        with_timeout(&self.runtime, self.session.scan(&(0..Key::MAX)))
    }

    fn run_on_table(&mut self, sql: &str) -> Result<(), Failure> {
        let answer = with_timeout(&self.runtime, async { Ok(self.session.client.simple_query(sql).await) })?;
        let messages = answer.map_err(|error| match error.code().map(|code| code.code()) {
            Some(code) if UNFINISHED_SCHEMA_CHANGE_SQLSTATES.contains(&code) => Failure::Refused(code.to_owned()),
            // Slots are unique and positive, so these errors are as wrong as any other.
            Some(code) if code.starts_with("23") => Failure::Wrong(format!("{error:?}")),
            _ => error.into(),
        })?;
        messages.iter().try_for_each(|message| match message {
            SimpleQueryMessage::Row(row) => {
                table_changes::check_totals(row.get(0).unwrap_or("NULL")).map_err(Failure::Wrong)
            }
            _ => Ok(()),
        })
    }
}

fn format_list(list: &[Element]) -> String {
    list.iter().flat_map(|element| [element.to_string(), " ".into()]).collect()
}

fn parse_list_from_row(row: Option<&Row>) -> Result<Vec<Element>, Failure> {
    let text = row.map_or(Ok(""), |row| row.try_get(0)).map_err(|error| Failure::Wrong(error.to_string()))?;
    text.split_whitespace()
        .map(|word| word.parse().map_err(|_| Failure::Wrong(format!("a row holds {text:?}"))))
        .collect()
}

struct Session {
    client: Client,
    prepared: HashMap<&'static str, Statement>,
}

impl Session {
    async fn prepare(&mut self, sql: &'static str) -> Result<Statement, Failure> {
        if !self.prepared.contains_key(sql) {
            self.prepared.insert(sql, self.client.prepare(sql).await?);
        }
        Ok(self.prepared[sql].clone())
    }

    async fn query(&mut self, sql: &'static str, values: &[&(dyn ToSql + Sync)]) -> Result<Vec<Row>, Failure> {
        let statement = self.prepare(sql).await?;
        Ok(self.client.query(&statement, values).await?)
    }

    async fn scan(&mut self, keys: &Range<Key>) -> Result<Lists, Failure> {
        let mut lists = Lists::new();
        for row in self.query(SCAN_SQL, &[&keys.start, &keys.end]).await? {
            let key = row.try_get(1)?;
            if !keys.contains(&key) || lists.insert(key, parse_list_from_row(Some(&row))?).is_some() {
                return Err(Failure::Wrong(format!("a scan of {keys:?} returned k{key} twice or out of range")));
            }
        }
        Ok(lists)
    }

    async fn run_transaction(
        &mut self,
        actions: &[Action],
        commits: bool,
        steps: &mut Vec<Step>,
    ) -> Result<(), Failure> {
        let attempt = async {
            self.client.batch_execute("BEGIN").await?;
            for action in actions {
                self.run_action(action, steps).await?;
            }
            if commits {
                Ok(self.client.batch_execute("COMMIT").await?)
            } else {
                Err(Failure::Refused("rolled back".into()))
            }
        };
        let result = attempt.await;
        if let Err(Failure::Refused(_)) = result {
            self.client.batch_execute("ROLLBACK").await.map_err(|error| Failure::Unknown(error.to_string()))?;
        }
        result
    }

    async fn run_action(&mut self, action: &Action, steps: &mut Vec<Step>) -> Result<(), Failure> {
        match *action {
            Action::Read(key) => {
                steps.push(Step::Read(key, parse_list_from_row(self.query(READ_SQL, &[&key]).await?.first())?))
            }
            Action::Scan(ref keys) => {
                let mut lists = self.scan(keys).await?;
                steps.extend(keys.clone().map(|key| Step::Read(key, lists.remove(&key).unwrap_or_default())));
            }
            Action::Append(key, element) => {
                steps.push(Step::Append(key, element));
                if element.is_multiple_of(2) {
                    self.query(APPEND_UPSERT_SQL, &[&key, &format_list(&[element])]).await?;
                } else {
                    // Uses the simple query protocol, as psql does, which takes a different code path in the node.
                    self.client
                        .batch_execute(&APPEND_UPSERT_SQL.replace("$1, $2", &format!("{key}, '{element} '")))
                        .await?;
                }
            }
            Action::Update(key, element) => {
                steps.push(Step::Append(key, element));
                let rows = self.query(APPEND_RETURNING_SQL, &[&key, &format_list(&[element])]).await?;
                if rows.is_empty() {
                    steps.pop();
                }
                steps.push(Step::Read(key, parse_list_from_row(rows.first())?));
            }
            Action::AppendUnless { key, element, ref known, fails } => {
                let statement =
                    self.prepare(if fails { APPEND_OR_FAIL_IF_EQUAL_SQL } else { APPEND_UNLESS_EQUAL_SQL }).await?;
                steps.push(Step::Append(key, element));
                let seen =
                    match self.client.execute(&statement, &[&key, &format_list(&[element]), &format_list(known)]).await
                    {
                        Ok(0) if fails => Vec::new(),
                        Ok(0) => known.clone(),
                        Err(error) if error.code().is_some_and(|code| code.code() == NOT_NULL_VIOLATION_SQLSTATE) => {
                            known.clone()
                        }
                        other => return Ok(other.map(drop)?),
                    };
                steps.pop();
                steps.push(Step::Read(key, seen));
            }
            Action::Rewrite { key, element, locks } => {
                let old = parse_list_from_row(
                    self.query(if locks { READ_FOR_UPDATE_SQL } else { READ_SQL }, &[&key]).await?.first(),
                )?;
                let (sql, new) = (
                    if old.is_empty() { INSERT_SQL } else { REPLACE_SQL },
                    format_list(&old) + &format_list(&[element]),
                );
                steps.extend([Step::Read(key, old), Step::Append(key, element)]);
                self.query(sql, &[&key, &new]).await?;
            }
            Action::Ballast => drop(self.query(LARGE_WRITE_SQL, &[]).await?),
        }
        Ok(())
    }
}
