//! Starts Debian's PostgreSQL on loopback, as the external store of stateless nodes.
//!
//! The servers form a chain, in which each is the standby of the one before. The primary waits for its standby, so after
//! a promotion the third server is the synchronous standby of the second. PostgreSQL refuses to run as root, so under root
//! it runs as the user `postgres`.

use crate::process::{Process, free_port, wait_until, within};
use anyhow::{Context, Result, ensure};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// The password of the role `rockpool`.
pub const PASSWORD: &str = "a long random password";
const INSTALL_HINT: &str = "PostgreSQL is not installed. Run: sudo apt-get install postgresql";
const DEADLINE: Duration = Duration::from_secs(15);

/// Creates the first server's folder, and a certificate for `localhost` from a CA of its own.
const INITIALIZE: &str = "
    initdb --no-sync -U postgres -E UTF8 --locale=C --auth-local=trust --auth-host=scram-sha-256 0
    new='req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    openssl $new -subj /CN=ca -keyout ca.key -out ca.crt
    openssl $new -subj /CN=server -CA ca.crt -CAkey ca.key -keyout server.key -out server.crt \
        -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE
";

/// Running servers, numbered from 0. They stop on drop.
#[derive(Debug)]
pub struct Postgres {
    servers: Vec<Server>,
    folder: TempDir,
}

#[derive(Debug)]
struct Server {
    port: u16,
    process: Option<Process>,
}

/// Returns a `PATH` that begins with the programs of the newest installed version.
pub fn search_path() -> Result<String> {
    let versions = Path::new("/usr/lib/postgresql").read_dir().into_iter().flatten().flatten();
    let versions = versions.filter(|version| version.path().join("bin/postgres").exists());
    let newest = versions.filter_map(|version| version.file_name().to_str()?.parse::<u32>().ok()).max();
    Ok(format!("/usr/lib/postgresql/{}/bin:/usr/bin:/bin", newest.context(INSTALL_HINT)?))
}

/// Returns the user and the group that the servers run as, unless those are this process's.
fn server_ids() -> Result<Option<(u32, u32)>> {
    if !rustix::process::geteuid().is_root() {
        return Ok(None);
    }
    let accounts = std::fs::read_to_string("/etc/passwd")?;
    let line = accounts.lines().find(|line| line.starts_with("postgres:")).context(INSTALL_HINT)?;
    let mut ids = line.split(':').skip(2).filter_map(|id| id.parse::<u32>().ok());
    Ok(Some(ids.next().zip(ids.next()).context("/etc/passwd has no ids for postgres")?))
}

fn output_of(mut command: Command) -> Result<String> {
    let output = command.output().with_context(|| format!("running {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

impl Postgres {
    /// Starts a primary and its `standbys`, with an empty database `rockpool` that the role `rockpool` owns.
    pub fn start(standbys: usize) -> Result<Postgres> {
        let postgres = Postgres::start_without_database(standbys)?;
        postgres.sql(0, "postgres", &format!("CREATE ROLE rockpool LOGIN PASSWORD '{PASSWORD}'"))?;
        postgres.sql(0, "postgres", "CREATE DATABASE rockpool OWNER rockpool")?;
        Ok(postgres)
    }

    pub fn start_without_database(standbys: usize) -> Result<Postgres> {
        let mut postgres = Postgres { servers: Vec::new(), folder: tempfile::tempdir()? };
        let folder = postgres.folder.path().to_owned();
        if let Some((user, group)) = server_ids()? {
            std::os::unix::fs::chown(&folder, Some(user), Some(group))?;
        }
        std::fs::write(postgres.password_file(), PASSWORD)?;
        output_of(postgres.shell(INITIALIZE)?)?;
        for number in 1..=standbys {
            output_of(postgres.shell(&format!("cp -a 0 {number}; touch {number}/standby.signal"))?)?;
        }
        let (sockets, standby_names) = (folder.display(), if standbys > 0 { "*" } else { "" });
        for number in 0..=standbys {
            let port = free_port()?;
            let mut settings = format!(
                "port = {port}\nlisten_addresses = 'localhost'\nunix_socket_directories = '{sockets}'\n\
                 shared_buffers = 32MB\nssl = on\nssl_cert_file = '../server.crt'\nssl_key_file = '../server.key'\n\
                 synchronous_standby_names = '{standby_names}'\nwal_retrieve_retry_interval = 100ms\n"
            );
            if let Some(upstream) = postgres.servers.last() {
                settings += &format!("primary_conninfo = 'host={sockets} port={} user=postgres'\n", upstream.port);
            }
            std::fs::write(folder.join(format!("{number}/postgresql.auto.conf")), settings)?;
            postgres.servers.push(Server { port, process: None });
            postgres.restart(number)?;
        }
        (0..standbys).try_for_each(|server| postgres.wait_for_standby(server))?;
        Ok(postgres)
    }

    /// Returns a shell that runs a script in the servers' folder, as their user.
    fn shell(&self, script: &str) -> Result<Command> {
        let mut command = Command::new("/bin/sh");
        command.args(["-e", "-c", script]).env_clear().env("PATH", search_path()?).current_dir(self.folder.path());
        if let Some((user, group)) = server_ids()? {
            command.uid(user).gid(group);
        }
        Ok(command)
    }

    /// Starts a server that is not running, and waits until it answers.
    pub fn restart(&mut self, server: usize) -> Result<()> {
        // A killed server would leak shared memory. When this shell is killed, the server gets SIGQUIT and ends at once.
        let command = self.shell(&format!("setpriv --pdeathsig QUIT postgres -D {server}; exit"))?;
        let process = Process::start("postgres", command, &self.folder.path().join(format!("{server}.log")), false)?;
        let answered = wait_until("PostgreSQL", DEADLINE, || self.sql(server, "postgres", "SELECT 1").ok());
        answered.map_err(|error| process.error_with_log(&error.to_string()))?;
        self.servers[server].process = Some(process);
        Ok(())
    }

    /// Ends a server as a crash would, without a checkpoint and without waiting for its standby.
    pub fn crash(&mut self, server: usize) -> Result<()> {
        self.servers[server].process = None;
        wait_until("the server's end", DEADLINE, || self.has_ended(server).then_some(()))
    }

    fn has_ended(&self, server: usize) -> bool {
        !self.folder.path().join(format!("{server}/postmaster.pid")).exists()
    }

    /// Makes a standby the primary.
    pub fn promote(&self, server: usize) -> Result<()> {
        ensure!(self.sql(server, "postgres", "SELECT pg_promote()")? == "t", "server {server} was not promoted");
        Ok(())
    }

    fn wait_for_standby(&self, server: usize) -> Result<()> {
        let streaming = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'";
        wait_until("a standby", DEADLINE, || (self.sql(server, "postgres", streaming).ok()? == "1").then_some(()))
    }

    /// Runs SQL as the superuser, and returns the rows as `psql --no-align` prints them.
    pub fn sql(&self, server: usize, database: &str, sql: &str) -> Result<String> {
        let mut psql = Command::new("psql");
        psql.env_clear().env("PATH", search_path()?).arg("-h").arg(self.folder.path());
        psql.args(["-XAtqw", "-U", "postgres", "-p", &self.port(server).to_string(), "-d", database, "-c", sql]);
        output_of(psql)
    }

    pub fn port(&self, server: usize) -> u16 {
        self.servers[server].port
    }

    /// Returns the addresses of all servers, as a URL lists them.
    pub fn hosts(&self) -> String {
        self.servers.iter().map(|server| format!("127.0.0.1:{}", server.port)).collect::<Vec<_>>().join(",")
    }

    pub fn url(&self) -> String {
        format!("postgres://rockpool@{}/rockpool", self.hosts())
    }

    pub fn password_file(&self) -> PathBuf {
        self.folder.path().join("password")
    }

    /// Returns the file with the CA of the servers' certificate.
    pub fn authority_file(&self) -> PathBuf {
        self.folder.path().join("ca.crt")
    }

    /// Returns the flags of a stateless node. A single server is accepted as durable.
    pub fn node_flags(&self) -> Vec<String> {
        let durability = if self.servers.len() > 1 { "replicated" } else { "local" };
        vec![
            format!("--store={}", self.url()),
            format!("--store-password-file={}", self.password_file().display()),
            format!("--store-durability={durability}"),
        ]
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.servers.iter_mut().for_each(|server| server.process = None);
        within(DEADLINE, || (0..self.servers.len()).all(|server| self.has_ended(server)).then_some(()));
    }
}
