//! The demo's main sequence of steps.

use crate::Args;
use crate::large_pool::{self, DemoContext};
use crate::outage::Writer;
use crate::summary::{Summary, format_seconds};
use anyhow::{Context, Result};
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use rockpool_e2e::{Cluster, Device, Machine, Node, OpenPool, files, process, wait_until};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Name of the marker file that identifies a folder as created by the demo.
pub(crate) const FOLDER_MARKER_FILE: &str = ".rockpool-demo";
pub(crate) const PASSWORD: &str = "correct horse battery";
pub(crate) const POOL: &str = "reef";
/// Number of acknowledged rows that show that writes work, and a timeout for them that suits any disk.
const WRITES_TO_CONFIRM: usize = 10;
const WRITES_DEADLINE: Duration = Duration::from_secs(60);
/// Text included in every message and in the shared folder, to check that no content reaches the nodes' disks.
const PLAINTEXT_CANARY: &str = "marker-7c1f0e5b-only-for-the-pool";

/// The demo's running processes and its results.
pub(crate) struct Demo {
    pub summary: Summary,
    cluster: Cluster,
    /// An invite link for browsers.
    link: String,
    /// Keeps the device processes alive, and so their pools open.
    _open: Vec<OpenPool>,
}

pub(crate) fn print_step_heading(text: &str) {
    println!("\n── {text}");
}

impl Demo {
    /// Runs all steps of the demo.
    pub(crate) fn run(args: &Args, data: &Path) -> Result<Demo> {
        let started = Instant::now();
        let mut summary = Summary::default();
        let machine = Machine::measure(data)?;
        let share = prepare_shared_folder(args, data)?;

        print_step_heading("Three nodes: the second and third join the first with a token");
        let mut cluster = Cluster::start(data, 3)?;
        for node in &cluster.nodes {
            println!("   {}   gRPC {}   PostgreSQL 127.0.0.1:{}", node.data.display(), node.grpc, node.pg_port);
        }
        let address = cluster.address()?;
        println!("   leader: node {}   address for people: {address}", cluster.leader()? + 1);

        print_step_heading("Two people, three devices, one pool");
        let laptop = Device::new(data, "ann-laptop", &address)?;
        let phone = Device::new(data, "ann-phone", &address)?;
        let desktop = Device::new(data, "bob-desktop", &address)?;
        laptop.sign_up("ann", "Ann", PASSWORD)?;
        phone.link(&laptop)?;
        desktop.sign_up("bob", "Bob", PASSWORD)?;
        laptop.must(&["pool", "create", POOL])?;
        let invite = laptop.must(&["pool", "invite", POOL])?["invite"].as_str().context("an invite")?.to_string();
        desktop.must_with(&["pool", "join", "-"], &invite)?;
        println!("   Ann: laptop, phone.  Bob: desktop.  Ann made the pool “{POOL}” and invited Bob.");

        let mut at_laptop = laptop.open(POOL)?;
        let mut at_desktop = desktop.open(POOL)?;
        at_laptop.wait_linked("bob-desktop")?;
        at_desktop.wait_linked("ann-laptop")?;
        println!("   ann-laptop and bob-desktop are linked, device to device");

        print_step_heading("Talk");
        send_and_await_message(&laptop, &mut at_desktop, &format!("hello Bob ({PLAINTEXT_CANARY} 1)"))?;
        send_and_await_message(&desktop, &mut at_laptop, &format!("hello Ann ({PLAINTEXT_CANARY} 2)"))?;

        print_step_heading("A folder on its way, and kill -9 of the leader meanwhile");
        let offer = laptop.must(&["send", share.to_str().context("the path is not UTF-8")?])?;
        let offer_id = offer["id"].as_str().context("an offer has an id")?.to_string();
        println!(
            "   on offer: {} in {} files",
            HumanBytes(offer["bytes"].as_u64().unwrap_or(0)),
            offer["files"].as_u64().unwrap_or(0)
        );
        at_desktop.wait_for("the offer", Duration::from_secs(20), |event| {
            event["event"] == "offer" && event["id"] == offer["id"]
        })?;

        let leader = cluster.leader()?;
        let survivor = (leader + 1) % cluster.nodes.len();
        let writer = Writer::start(&cluster.nodes[survivor]);
        wait_until("the first rows", WRITES_DEADLINE, || {
            (writer.acked_rows_since(started) >= WRITES_TO_CONFIRM).then_some(())
        })?;

        let mut download = Download::start(&desktop, &offer_id, &data.join("bob-downloads"))?;
        download.wait_started()?;
        let killed = Instant::now();
        cluster.nodes[leader].kill9()?;
        let progress_at_kill = download.done_bytes;
        println!("   killed node {} at {} of the transfer", leader + 1, HumanBytes(progress_at_kill));
        let during = send_and_await_message(&laptop, &mut at_desktop, &format!("still here ({PLAINTEXT_CANARY} 3)"));
        let finished = download.finish()?;
        let rate = finished["received_bytes"].as_u64().unwrap_or(0) as f64
            / (finished["elapsed_ms"].as_u64().unwrap_or(1).max(1) as f64 / 1000.0);
        let after = send_and_await_message(&desktop, &mut at_laptop, &format!("got it ({PLAINTEXT_CANARY} 4)"));

        let resumed = wait_until("writes after the leader's death", WRITES_DEADLINE, || {
            (writer.acked_rows_since(killed) >= WRITES_TO_CONFIRM).then_some(())
        });
        let gap = writer.longest_outage_after(killed);
        let (acknowledged, stored) = writer.finish()?;

        print_step_heading("A third device joins through the surviving nodes");
        let mut at_phone = phone.open(POOL)?;
        at_phone.wait_linked("ann-laptop")?;
        for number in 1..=4 {
            at_phone.wait_for("the history", Duration::from_secs(15), |event| {
                event["event"] == "message"
                    && event["text"].as_str().is_some_and(|text| text.contains(&format!("{PLAINTEXT_CANARY} {number}")))
            })?;
        }
        let histories: Vec<Value> = [&laptop, &desktop, &phone]
            .map(|device| device.must(&["history"]).map(|messages| message_ids(&messages)))
            .into_iter()
            .collect::<Result<_>>()?;
        at_phone.wait_for("the offer", Duration::from_secs(20), |event| {
            event["event"] == "offer" && event["id"] == offer["id"]
        })?;
        let mut second = Download::start(&phone, &offer_id, &data.join("phone-downloads"))?;
        let phone_finished = second.finish()?;
        println!("   ann-phone has the history and {}", HumanBytes(phone_finished["bytes"].as_u64().unwrap_or(0)));

        let address = &cluster.nodes[survivor].address()?;
        large_pool::run_large_pool_step(
            DemoContext {
                data,
                address,
                pool: POOL,
                marker: PLAINTEXT_CANARY,
                ann: &laptop,
                bob: &desktop,
                at_bob: &mut at_desktop,
            },
            &mut summary,
        )?;

        let link = crate::tab::create_invite_link(&cluster.nodes[survivor], &laptop, POOL)?;
        crate::tab::run_browser_step(data, &link, &laptop, &mut at_laptop, &mut summary)?;

        print_step_heading("Fingerprints and tables");
        let wanted = files::fingerprints(&share)?;
        let name = share.file_name().context("the shared folder has a name")?;
        let at_bob = files::fingerprints(&data.join("bob-downloads").join(name))?;
        let at_anns_phone = files::fingerprints(&data.join("phone-downloads").join(name))?;
        println!("   {} files compared on both devices", wanted.len());
        let tables = show_tables(&cluster.nodes[survivor])?;
        let seen = content_bytes_on_nodes(&cluster.nodes, &share)?;

        crate::nat::run_nat_step(data, &mut summary)?;

        summary.record_figure("set-up to summary", format_seconds(started.elapsed()));
        let gbit = |bytes_per_s: f64| format!("{:.2} Gbit/s", bytes_per_s * 8.0 / 1e9);
        summary.record_figure("transfer, file to file", gbit(rate));
        summary.record_figure(
            "  this machine: loopback, hash, disk",
            [machine.loopback_bytes_per_s, machine.hash_bytes_per_s, machine.disk_bytes_per_s].map(gbit).join(", "),
        );
        summary.record_figure("without a leader", format_seconds(gap));
        summary.record_figure("  this machine: a durable write", format!("{} us", machine.sync_median.as_micros()));
        summary.record_figure("the leader died after", format!("{} received", HumanBytes(progress_at_kill)));
        summary.record_figure("rows acknowledged / stored", format!("{acknowledged} / {stored}"));
        summary.record_figure("files compared", wanted.len().to_string());
        summary.record_figure("content bytes on the cluster's disks", seen.to_string());
        summary.record_check(resumed.is_ok(), "writes went on after the leader's death");
        summary.record_check(stored >= acknowledged, "no acknowledged row was lost");
        summary.record_check(during.is_ok() && after.is_ok(), "talk went on without the leader");
        summary.record_check(wanted == at_bob, "every file on bob-desktop has the source's BLAKE3");
        summary.record_check(wanted == at_anns_phone, "every file on ann-phone has the source's BLAKE3");
        summary.record_check(
            histories.iter().all(|history| *history == histories[0]),
            "the history is the same on all three devices",
        );
        summary.record_check(tables, "the surviving nodes answer SQL");
        summary.record_check(seen == 0, "the cluster has seen no content");
        Ok(Demo { summary, cluster, link, _open: vec![at_laptop, at_desktop, at_phone] })
    }

    /// Prints instructions for joining the demo, which keeps running until it is interrupted.
    pub(crate) fn print_join_instructions(&self, data: &Path) -> Result<()> {
        // Uses a running node, because the first one may have been killed.
        let node = self.cluster.running().next().context("a node runs")?;
        let rockpool = process::binary("rockpool")?.display().to_string();
        let home = |device: &str| data.join(device).display().to_string();
        print_step_heading("Everything is left running. Ctrl-C ends it");
        println!("   Join in a tab:    {}", self.link);
        println!("   See Ann's page:   {rockpool} --home {} web", home("ann-laptop"));
        println!(
            "   The console:      http://{}/   (root, with the password in {})",
            node.http,
            node.pgpass().display()
        );
        println!("   Ask the tables:   {}", psql_command_line(node));
        println!("   Be Ann's phone:   {rockpool} --home {} history", home("ann-phone"));
        println!("   Say something:    {rockpool} --home {} say hello", home("bob-desktop"));
        println!("   Join as yourself: {rockpool} --home ~/me server add '{}'", node.address()?);
        println!("                     {rockpool} --home ~/me signup NAME");
        let invite = format!("{rockpool} --home {} pool invite {POOL}", home("ann-laptop"));
        println!("                     {invite} | {rockpool} --home ~/me pool join -");
        println!("                     {rockpool} --home ~/me open {POOL}");
        Ok(())
    }
}

/// Creates the folder to share, from the project's sources and one generated file.
fn prepare_shared_folder(args: &Args, data: &Path) -> Result<PathBuf> {
    print_step_heading("Files to share: this source tree and a generated file");
    let share = data.join("shared-folder");
    let tree = share.join("rockpool");
    let source = args.source.canonicalize()?;
    copy_sources(&source, &source, &tree, data)?;
    fs::write(tree.join("marker.txt"), PLAINTEXT_CANARY.repeat(64))?;
    files::generate(&share.join("generated.bin"), args.size_mib << 20, 7)?;
    println!("   {}", share.display());
    Ok(share)
}

fn copy_sources(root: &Path, folder: &Path, to: &Path, data: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = entry.path();
        let name = entry.file_name();
        let kind = entry.file_type()?;
        // Skips build output, git's data, earlier demos, and node data folders, which contain keys.
        let left_out = ["target", ".build", "node_modules", "demo-data", "rockpool-data"];
        let at_top = folder == root && left_out.iter().any(|prefix| name.to_string_lossy().starts_with(prefix));
        if path == data || name == ".git" || at_top {
            continue;
        }
        if kind.is_dir() {
            copy_sources(root, &path, &to.join(&name), data)?;
        } else if kind.is_file() {
            fs::copy(&path, to.join(&name))?;
        }
    }
    Ok(())
}

/// Sends a message from one device and waits until another receives it.
pub(crate) fn send_and_await_message(from: &Device, to: &mut OpenPool, text: &str) -> Result<()> {
    from.must(&["say", text])?;
    let message = to.wait_message(text)?;
    println!(
        "   {} <{}, {}> {text}",
        to.process.name,
        message["author"].as_str().unwrap_or("?"),
        message["device"].as_str().unwrap_or("?")
    );
    Ok(())
}

/// Returns the message ids in display order.
fn message_ids(messages: &Value) -> Value {
    messages
        .as_array()
        .map(|messages| messages.iter().map(|message| message["id"].clone()).collect())
        .unwrap_or(Value::Null)
}

/// A running `rockpool get` with a progress bar.
struct Download {
    child: std::process::Child,
    _guard: process::ChildGuard,
    lines: std::io::Lines<BufReader<std::process::ChildStdout>>,
    bar: ProgressBar,
    done_bytes: u64,
    last: Value,
}

impl Download {
    fn start(device: &Device, offer: &str, to: &Path) -> Result<Download> {
        let mut command = device.command(&["get", offer, "--to", to.to_str().context("the path is not UTF-8")?])?;
        let (mut child, guard) = process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::inherit()))?;
        let lines = BufReader::new(child.stdout.take().context("standard output is piped")?).lines();
        let bar = ProgressBar::new(0);
        let style = "   {prefix} {bar:30} {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec}";
        bar.set_style(ProgressStyle::with_template(style)?);
        bar.set_prefix(device.name.clone());
        Ok(Download { child, _guard: guard, lines, bar, done_bytes: 0, last: Value::Null })
    }

    /// Reads one line of progress output. Returns false at the end of the output.
    fn read_progress_line(&mut self) -> Result<bool> {
        let Some(line) = self.lines.next() else { return Ok(false) };
        let value: Value = serde_json::from_str(&line?)?;
        if value["event"] == "progress" {
            self.done_bytes = value["done_bytes"].as_u64().unwrap_or(0);
            self.bar.set_length(value["total_bytes"].as_u64().unwrap_or(0));
            self.bar.set_position(self.done_bytes);
        }
        self.last = value;
        Ok(true)
    }

    /// Waits until the download has received its first bytes.
    fn wait_started(&mut self) -> Result<()> {
        while self.done_bytes == 0 {
            anyhow::ensure!(self.read_progress_line()?, "the download ended before it began: {}", self.last);
        }
        Ok(())
    }

    /// Waits for the download to finish, and returns the summary that the command prints.
    fn finish(&mut self) -> Result<Value> {
        while self.read_progress_line()? {}
        let status = self.child.wait()?;
        anyhow::ensure!(status.success(), "the download failed: {}", self.last);
        self.bar.finish();
        println!();
        Ok(self.last.clone())
    }
}

fn psql_command_line(node: &Node) -> String {
    format!(
        "PGPASSFILE={} psql \"host=localhost port={} user=root dbname=rockpool sslmode=verify-full sslrootcert={}\"",
        node.pgpass().display(),
        node.pg_port,
        node.data.join("ca.crt").display()
    )
}

const POOL_MEMBERS_QUERY: &str = "SELECT p.name AS pool, a.display_name AS member, d.name AS device, d.kind \
    FROM meta.pools p JOIN meta.members m ON m.pool_id = p.pool_id JOIN meta.accounts a ON a.account_id = m.account_id \
    JOIN meta.devices d ON d.account_id = a.account_id ORDER BY 1, 2, 3";

/// Prints the cluster's metadata tables, using psql if it is installed. Returns whether the expected rows were found.
fn show_tables(node: &Node) -> Result<bool> {
    let connection = format!(
        "host=localhost port={} user=root dbname=rockpool sslmode=verify-full sslrootcert={}",
        node.pg_port,
        node.data.join("ca.crt").display()
    );
    let psql = Command::new("psql")
        .env("PGPASSFILE", node.pgpass())
        .arg(&connection)
        .args(["-X", "-P", "pager=off", "-c", "\\dt meta.*", "-c", POOL_MEMBERS_QUERY])
        .output();
    match psql {
        Ok(output) => {
            let text = String::from_utf8_lossy(&output.stdout);
            text.lines().for_each(|line| println!("   {line}"));
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            Ok(output.status.success() && text.contains("ann-phone") && text.contains("accounts"))
        }
        Err(_) => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let rows = runtime.block_on(async {
                anyhow::Ok(rockpool_e2e::sql::connect(node).await?.query(POOL_MEMBERS_QUERY, &[]).await?)
            })?;
            for row in &rows {
                println!("   {} | {} | {}", row.get::<_, String>(0), row.get::<_, String>(1), row.get::<_, String>(2));
            }
            Ok(rows.len() == 3)
        }
    }
}

/// Counts the bytes of message and file content found on the nodes' disks.
fn content_bytes_on_nodes(nodes: &[Node], share: &Path) -> Result<u64> {
    let mut sample = fs::read(share.join("generated.bin")).context("the generated file")?;
    sample.truncate(64);
    let needles: [&[u8]; 2] = [PLAINTEXT_CANARY.as_bytes(), &sample[..sample.len().min(48)]];
    let mut seen = 0;
    for node in nodes {
        let mut folders = vec![node.data.clone()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(&folder)? {
                let entry = entry?;
                if entry.file_type()?.is_dir() {
                    folders.push(entry.path());
                    continue;
                }
                let bytes = fs::read(entry.path())?;
                for needle in needles.iter().filter(|needle| !needle.is_empty()) {
                    let hits = bytes.windows(needle.len()).filter(|window| window == needle).count();
                    seen += (hits * needle.len()) as u64;
                }
            }
        }
    }
    Ok(seen)
}
