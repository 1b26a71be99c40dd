//! The server that client programs connect to: a follower in a three-node cluster, or any server given by URL.

use anyhow::{Context, Result, ensure};
use rockpool_e2e::{Cluster, sql};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio_postgres::Client;
use tokio_postgres::config::{Config, Host};

/// Time limit for a node to stop.
const STOP_DEADLINE: Duration = Duration::from_secs(30);

/// Time limit for the runner's own queries.
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The SQL server under test.
#[derive(Debug)]
pub(crate) struct Server {
    place: Target,
    runtime: Runtime,
}

#[derive(Debug)]
enum Target {
    Cluster(Box<Cluster>),
    Url { url: String, settings: Settings },
}

/// Connection settings for a client program, matching libpq's environment variables.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: String,
    pub database: String,
    /// The value of `PGSSLMODE`.
    pub tls: String,
    /// The CA certificate file, for `PGSSLROOTCERT`.
    pub authority: Option<PathBuf>,
}

impl Settings {
    /// Returns the settings as libpq environment variables.
    pub(crate) fn libpq_env_vars(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![
            ("PGHOST", self.host.clone()),
            ("PGPORT", self.port.to_string()),
            ("PGUSER", self.user.clone()),
            ("PGPASSWORD", self.password.clone()),
            ("PGDATABASE", self.database.clone()),
            ("PGSSLMODE", self.tls.clone()),
        ];
        variables.extend(self.authority.iter().map(|path| ("PGSSLROOTCERT", path.display().to_string())));
        variables
    }
}

impl Server {
    /// Starts three nodes with their data below `folder`.
    pub(crate) fn start(folder: &Path) -> Result<Server> {
        Ok(Server { place: Target::Cluster(Box::new(Cluster::start(folder, 3)?)), runtime: runtime()? })
    }

    /// Uses an existing server, whose database must be empty.
    pub(crate) fn from_url(url: &str) -> Result<Server> {
        let (url, settings) = parse_server_url(url)?;
        let server = Server { place: Target::Url { url, settings }, runtime: runtime()? };
        let tables = server.tables()?;
        ensure!(
            tables.is_empty(),
            "schema public is not empty, and would be emptied after each program: {}",
            tables.join(", ")
        );
        Ok(server)
    }

    /// Describes the server in one line.
    pub(crate) fn describe(&self) -> Result<String> {
        let version: String =
            self.run_query(|client| async move { Ok(client.query_one("SELECT version()", &[]).await?.get(0)) })?;
        Ok(match &self.place {
            Target::Cluster(_) => format!("Three nodes; the programs use a follower. {version}"),
            Target::Url { settings, .. } => format!("{}:{}. {version}", settings.host, settings.port),
        })
    }

    /// Returns the connection settings for the next client program.
    pub(crate) fn settings(&self) -> Result<Settings> {
        let cluster = match &self.place {
            Target::Url { settings, .. } => return Ok(settings.clone()),
            Target::Cluster(cluster) => cluster,
        };
        let node = &cluster.nodes[follower_index(cluster)?];
        let pgpass = std::fs::read_to_string(node.pgpass())?;
        let password = pgpass.lines().next().and_then(|line| line.rsplit(':').next()).context("pgpass has a line")?;
        Ok(Settings {
            host: "localhost".into(),
            port: node.pg_port,
            user: "root".into(),
            password: password.into(),
            database: "rockpool".into(),
            tls: "verify-full".into(),
            authority: Some(node.data.join("ca.crt")),
        })
    }

    /// Gracefully restarts the node at `port`. For an external server, terminates all connections instead.
    pub(crate) fn restart_node(&mut self, port: u16) -> Result<()> {
        match &mut self.place {
            Target::Url { .. } => self.end_sessions(),
            Target::Cluster(cluster) => {
                let node =
                    cluster.nodes.iter_mut().find(|node| node.pg_port == port).context("no node has this port")?;
                node.process.take().context("the node is not running")?.terminate(STOP_DEADLINE)?;
                node.start(None)?;
                node.wait_ready()
            }
        }
    }

    /// Drops the tables that a program left in schema `public`, and the type and function of the ORMs' migrations.
    pub(crate) fn drop_leftover_tables(&self) -> Result<()> {
        if matches!(self.place, Target::Url { .. }) {
            self.end_sessions()?;
        }
        let tables = self.tables()?;
        let mut statements: Vec<String> =
            tables.iter().map(|table| format!("DROP TABLE IF EXISTS public.{table} CASCADE")).collect();
        statements.push("DROP TYPE IF EXISTS reef_zone; DROP FUNCTION IF EXISTS lower_name".to_owned());
        self.run_query(|client| async move { Ok(client.batch_execute(&statements.join(";")).await?) })?;
        let left = self.tables()?;
        ensure!(left.is_empty(), "DROP TABLE left {}", left.join(", "));
        Ok(())
    }

    fn end_sessions(&self) -> Result<()> {
        const TERMINATE_SESSIONS_SQL: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
             WHERE datname = current_database() AND pid <> pg_backend_pid()";
        self.run_query(|client| async move { Ok(client.batch_execute(TERMINATE_SESSIONS_SQL).await?) })
    }

    /// Returns the quoted names of the tables in schema `public`.
    fn tables(&self) -> Result<Vec<String>> {
        const LIST_TABLES_SQL: &str =
            "SELECT quote_ident(tablename) FROM pg_catalog.pg_tables WHERE schemaname = 'public' ORDER BY 1";
        self.run_query(|client| async move {
            Ok(client.query(LIST_TABLES_SQL, &[]).await?.iter().map(|row| row.get(0)).collect())
        })
    }

    /// Runs a query on a new connection, with a timeout.
    fn run_query<T, F: Future<Output = Result<T>>>(&self, question: impl FnOnce(Client) -> F) -> Result<T> {
        self.runtime.block_on(async {
            let answer = async {
                let client = match &self.place {
                    Target::Url { url, .. } => sql::connect_url(url).await?,
                    Target::Cluster(cluster) => sql::connect(&cluster.nodes[follower_index(cluster)?]).await?,
                };
                question(client).await
            };
            tokio::time::timeout(QUERY_TIMEOUT, answer)
                .await
                .context("the server does not answer the runner's query")?
        })
    }
}

fn runtime() -> Result<Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?)
}

/// Returns the index of a follower node.
fn follower_index(cluster: &Cluster) -> Result<usize> {
    let leader = cluster.leader()?;
    Ok((leader + 1) % cluster.nodes.len())
}

/// Parses a URL into one for the runner's own connections, and into settings for client programs.
fn parse_server_url(text: &str) -> Result<(String, Settings)> {
    let (place, options) = text.split_once('?').unwrap_or((text, ""));
    let (mut tls, mut authority) = ("prefer".to_string(), None);
    for option in options.split('&').filter(|option| !option.is_empty()) {
        match option.split_once('=') {
            Some(("sslmode", mode)) => tls = mode.to_string(),
            Some(("sslrootcert", file)) => authority = Some(PathBuf::from(file)),
            _ => anyhow::bail!("{option}: only sslmode and sslrootcert are supported"),
        }
    }
    let config: Config =
        place.parse().context("that is not a URL such as postgres://user:password@host:5432/database")?;
    let Some(Host::Tcp(host)) = config.get_hosts().first() else { anyhow::bail!("the URL names no host") };
    let password = config.get_password().map(|password| String::from_utf8_lossy(password).into_owned());
    let settings = Settings {
        host: host.clone(),
        port: config.get_ports().first().copied().unwrap_or(5432),
        user: config.get_user().context("the URL names no user")?.to_string(),
        password: password.or_else(|| std::env::var("PGPASSWORD").ok()).unwrap_or_default(),
        database: config.get_dbname().context("the URL names no database")?.to_string(),
        tls,
        authority,
    };
    let own = if settings.tls == "disable" { "disable" } else { "prefer" };
    Ok((format!("{place}?sslmode={own}"), settings))
}
