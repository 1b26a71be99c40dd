//! `make demo STORE=postgres`: a pool stays in use while its cluster moves to PostgreSQL, fails there, and moves back.

use crate::scenario::{PASSWORD, POOL, print_step_heading, send_and_await_message};
use crate::summary::{Summary, format_seconds};
use anyhow::{Context, Result, ensure};
use rockpool_e2e::{Device, Node, OpenPool, Postgres, wait_until};
use std::path::Path;
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(20);

/// The pool's members, each with one device that has it open.
struct People<'a> {
    data: &'a Path,
    members: Vec<(Device, OpenPool)>,
}

impl People<'_> {
    /// Signs a person up at `node`, who creates the pool, or is invited and greeted by the first member.
    fn add(&mut self, name: &str, node: &Node) -> Result<()> {
        let device = Device::new(self.data, name, &node.address()?)?;
        device.sign_up(name, name, PASSWORD)?;
        let Some((host, _)) = self.members.first() else {
            device.must(&["pool", "create", POOL])?;
            let open = device.open(POOL)?;
            self.members.push((device, open));
            return Ok(());
        };
        let invite = host.must(&["pool", "invite", POOL])?;
        device.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
        let mut open = device.open(POOL)?;
        open.wait_linked(&host.name)?;
        send_and_await_message(host, &mut open, &format!("welcome, {name}"))?;
        self.members.push((device, open));
        Ok(())
    }
}

/// Runs an operator's command, and shows what it prints.
fn operate(node: &Node, words: &[&str]) -> Result<()> {
    let output = node.run(words)?;
    let text = String::from_utf8([output.stderr, output.stdout].concat())?;
    ensure!(output.status.success(), "rockpool-node {}: {text}", words.join(" "));
    text.lines().for_each(|line| println!("   {line}"));
    Ok(())
}

/// Stops a node, migrates it and starts it. Returns how long the cluster was away.
fn migrate(node: &mut Node, arguments: &[&str]) -> Result<Duration> {
    let began = Instant::now();
    node.process.take().context("the node runs")?.terminate(DEADLINE)?;
    operate(node, &[&["migrate"][..], arguments].concat())?;
    node.start(None)?;
    node.wait_ready()?;
    Ok(began.elapsed())
}

pub(crate) fn run(data: &Path) -> Result<Summary> {
    let (mut summary, mut people) = (Summary::default(), People { data, members: Vec::new() });

    print_step_heading("One node with its own store, and a pool in use");
    let mut first = Node::new(&data.join("node1"))?;
    first.start(None)?;
    first.wait_ready()?;
    people.add("ann", &first)?;
    people.add("bob", &first)?;

    print_step_heading("The cluster moves to PostgreSQL: a primary, its synchronous standby, and a spare");
    let mut postgres = Postgres::start(2)?;
    let password_file = postgres.password_file().display().to_string();
    let away = migrate(&mut first, &["--to", &postgres.url(), "--store-password-file", &password_file])?;
    summary.record_figure("away for the migration", format_seconds(away));

    print_step_heading("A second stateless node joins, and the first is killed");
    let mut second = Node::new(&data.join("node2"))?;
    second.start_with(&postgres.node_flags(), Some(&first.token()?))?;
    second.wait_ready()?;
    people.add("cid", &second)?;
    // Devices would learn of the new node by themselves, but only within a minute.
    for (device, _) in &people.members {
        device.must(&["server", "show"])?;
    }
    first.kill9()?;
    operate(&second, &["status"])?;
    people.add("dan", &second)?;

    print_step_heading("The primary crashes, and its standby is promoted");
    let crashed = Instant::now();
    postgres.crash(0)?;
    postgres.promote(1)?;
    wait_until("a write", DEADLINE, || second.token().ok())?;
    summary.record_figure("without a database", format_seconds(crashed.elapsed()));
    people.add("eve", &second)?;
    let accounts =
        postgres.sql(1, "rockpool", "SELECT string_agg(login_name, ' ' ORDER BY login_name) FROM meta.accounts")?;
    println!("   accounts in the new primary: {accounts}");
    summary.record_check(accounts == "ann bob cid dan eve", "no account was lost in the migration or the failover");

    print_step_heading("The cluster moves back to its own store, and PostgreSQL ends");
    operate(&second, &["remove", "n1"])?;
    let away = migrate(&mut second, &["--to", "embedded"])?;
    summary.record_figure("away for the migration back", format_seconds(away));
    drop(postgres);
    people.add("fay", &second)?;

    let count = people.members.len();
    let (mut know_all, mut heard) = (0, 0);
    for (device, open) in &mut people.members {
        let members = device.must(&["pool", "members", POOL])?;
        know_all += usize::from(members.as_array().map(Vec::len) == Some(count));
        heard += usize::from(device.name == "ann" || open.wait_message("welcome, fay").is_ok());
    }
    summary.record_check(know_all == count, format!("all {count} members know each other"));
    summary.record_check(heard == count, "every device kept its pool open, and got the last message");
    Ok(summary)
}
