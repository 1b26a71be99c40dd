//! Runs the commands of `docs/operating/external-store.md`, with its paths and addresses replaced by the test's.

use crate::support::{DEADLINE, join, log_in_as_root, pools, sign_up, stop};
use anyhow::{Context, Result, ensure};
use rockpool_e2e::process::binary;
use rockpool_e2e::{Cluster, Node, Postgres, Process, postgres, sql, wait_until};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../../docs/operating/external-store.md");

/// Returns the first block of code after a heading.
fn block(heading: &str) -> Result<&'static str> {
    let (_, section) = PAGE.split_once(&format!("# {heading}\n")).with_context(|| heading.to_owned())?;
    Ok(section.split("```").nth(1).and_then(|block| block.split_once('\n')).context("a block of code")?.1)
}

/// A primary with a standby and the page's database, and a folder in place of `/etc/rockpool`.
struct Site {
    postgres: Postgres,
    folder: TempDir,
}

impl Site {
    fn new() -> Result<Site> {
        let site = Site { postgres: Postgres::start_without_database(1)?, folder: tempfile::tempdir()? };
        for statement in block("Create the database")?.lines() {
            site.postgres.sql(0, "postgres", statement)?;
        }
        std::fs::write(site.root().join("store-password"), format!("{}\n", postgres::PASSWORD))?;
        Ok(site)
    }

    fn root(&self) -> &Path {
        self.folder.path()
    }

    /// Returns a shell that runs a script as on the host of `node`.
    fn shell(&self, node: &Node, script: &str) -> Result<Command> {
        let script = script
            .replace("rockpool-node ", &format!("{} ", binary("rockpool-node")?.display()))
            .replace("/var/lib/rockpool", &node.data.to_string_lossy())
            .replace("/etc/rockpool", &self.root().to_string_lossy())
            .replace("db1.example.org,db2.example.org", &self.postgres.hosts())
            .replace("db1.example.org", &format!("127.0.0.1:{}", self.postgres.port(0)))
            .replace("0.0.0.0:7400", &node.grpc)
            .replace("node1.example.org", "127.0.0.1")
            .replace("node2.example.org", "127.0.0.1");
        let mut command = Command::new("bash");
        command.args(["-e", "-o", "pipefail", "-c", &script]).current_dir(self.root());
        command.env("PATH", postgres::search_path()?).env("PGPASSWORD", postgres::PASSWORD);
        Ok(command)
    }

    fn run(&self, node: &Node, script: &str) -> Result<String> {
        let output = self.shell(node, script)?.output()?;
        ensure!(output.status.success(), "{script}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a start command with `input` on its standard input, and waits until the node is ready.
    fn start(&self, node: &mut Node, start: &str, input: &str) -> Result<()> {
        std::fs::write(self.root().join("input"), input)?;
        let mut command = self.shell(node, &format!("exec <input; exec {start}"))?;
        // All nodes share this host, so the other listeners need ports of their own too.
        let pg = format!("127.0.0.1:{}", node.pg_port);
        command.envs([("ROCKPOOL_PG", &pg), ("ROCKPOOL_HTTP", &node.http), ("ROCKPOOL_WEB", &node.web)]);
        node.process = Some(Process::start("node", command, &node.log, false)?);
        node.wait_ready()
    }

    fn start_first_node(&self) -> Result<Node> {
        let mut node = Node::new(&self.root().join("first"))?;
        self.start(&mut node, block("Start the first node")?, "")?;
        Ok(node)
    }
}

fn restart(node: &mut Node) -> Result<()> {
    node.start(None)?;
    node.wait_ready()
}

#[test]
fn nodes_are_added_and_replaced_from_the_keys() -> Result<()> {
    let site = Site::new()?;
    let mut first = site.start_first_node()?;
    let ann = sign_up(site.root(), "ann", &first)?;
    ann.must(&["pool", "create", "reef"])?;
    let (on_member, on_new_host) = block("Add nodes")?.split_once('\n').context("two commands")?;
    let mut second = Node::new(&site.root().join("second"))?;
    site.start(&mut second, on_new_host, &site.run(&first, on_member)?)?;

    let old_password = std::fs::read(second.pgpass())?;
    stop(&mut first)?;
    site.run(&first, block("Change the console's password")?)?;
    restart(&mut first)?;
    wait_until("the new password", DEADLINE, || std::fs::read(second.pgpass()).ok().filter(|it| *it != old_password))?;
    log_in_as_root(&second)?;

    site.run(&second, block("Keep the keys")?)?;
    for node in [&mut first, &mut second] {
        node.kill9()?;
        std::fs::remove_dir_all(&node.data)?;
    }
    site.start(&mut first, block("Start a node from the keys")?, "")?;
    assert_eq!(pools(&ann)?, ["reef"]);
    log_in_as_root(&first)?;
    let status = first.status()?;
    let members = status["members"].as_array().context("members")?;
    assert_eq!(members.iter().map(|member| member["node_id"].as_u64()).collect::<Vec<_>>(), [Some(2), Some(3)]);
    Ok(())
}

#[test]
fn devices_return_what_a_restored_database_has_lost() -> Result<()> {
    let site = Site::new()?;
    let mut node = site.start_first_node()?;
    let ann = sign_up(site.root(), "ann", &node)?;
    ann.must(&["pool", "create", "early"])?;
    site.run(&node, block("Back up")?)?;
    ann.must(&["pool", "create", "late"])?;
    stop(&mut node)?;
    site.run(&node, block("Restore")?)?;
    assert_eq!(site.postgres.sql(0, "rockpool", "SELECT name FROM meta.pools")?, "early");
    restart(&mut node)?;
    assert_eq!(pools(&ann)?, ["early", "late"]);
    Ok(())
}

#[test]
fn a_pool_in_use_is_migrated_there_and_back() -> Result<()> {
    let site = Site::new()?;
    let mut cluster = Cluster::start(site.root(), 1)?;
    let node = &mut cluster.nodes[0];
    sql::run_transaction(node, "CREATE TABLE notes (id int8 PRIMARY KEY)")?;
    let (ann, bob) = (sign_up(site.root(), "ann", node)?, sign_up(site.root(), "bob", node)?);
    ann.must(&["pool", "create", "reef"])?;
    join(&ann, &bob, "reef")?;
    let (mut at_ann, mut at_bob) = (ann.open("reef")?, bob.open("reef")?);
    at_ann.wait_linked("bob")?;

    for (heading, newcomer) in [("Migrate to the database", "cid"), ("Migrate back", "dan")] {
        stop(node)?;
        site.run(node, block(heading)?)?;
        ann.must(&["say", heading])?;
        at_bob.wait_message(heading)?;
        restart(node)?;
        let device = sign_up(site.root(), newcomer, node)?;
        join(&ann, &device, "reef")?;
        let mut open = device.open("reef")?;
        open.wait_linked("bob")?;
        bob.must(&["say", newcomer])?;
        open.wait_message(newcomer)?;
        log_in_as_root(node)?;
    }
    assert_eq!(bob.must(&["pool", "members", "reef"])?.as_array().map(Vec::len), Some(4));
    sql::run_transaction(node, "SELECT * FROM notes")
}
