//! What years of messages and attachments cost a device, beside a tenth of them.

use crate::idle::{cpu_ticks, resident_mib};
use crate::report::{Report, Table, min_median_max};
use crate::transfer::create_device_pair;
use anyhow::{Context, Result, ensure};
use clap::value_parser;
use rockpool_device::api::Thumbnail;
use rockpool_e2e::process::within;
use rockpool_e2e::{Cluster, Device, OpenPool, Process, files};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const POOL: &str = "bench";
const TAB_SCRIPT: &str = "bench/tab-history.mjs";
const COLUMNS: &[&str] = &["first screen ms", "idle CPU %", "memory MiB", "new device s"];
const MESSAGES_PER_ATTACHMENT: u64 = 20;
const ATTACHMENT_BYTES: u64 = 2_000;
const THUMBNAIL_BYTES: usize = 8_000;
const SCREEN_ITEMS: usize = 50;
const OPENINGS: usize = 3;
const SYNC_DEADLINE: Duration = Duration::from_secs(3_600);

#[derive(clap::Args, Debug)]
pub(crate) struct Settings {
    /// The number of messages in the larger history, which has an attachment for every twenty
    #[arg(long, default_value_t = 200_000, value_parser = value_parser!(u64).range(400..=2_000_000))]
    messages: u64,
    /// How long the device rests, and then how long its idle CPU time is measured
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..=3_600))]
    idle_seconds: u64,
    /// Also measure a tab of Chromium. Run it in the source folder
    #[arg(long)]
    tab: bool,
}

pub(crate) fn run(root: &Path, settings: &Settings, report: &mut Report) -> Result<()> {
    let browser = settings.tab.then(crate::links::check_tab_prerequisites).transpose()?;
    let cluster = Cluster::start(root, 1)?;
    let (ann, bob) = create_device_pair(root, &cluster)?;
    let (sizes, mut rows, mut tab_rows, mut written) =
        ([settings.messages / 10, settings.messages], Vec::new(), Vec::new(), 0);
    for messages in sizes {
        let (mut at_ann, at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
        at_ann.wait_linked("bob")?;
        let mut sockets = [Socket::connect(&ann)?, Socket::connect(&bob)?];
        for batch in written..messages / MESSAGES_PER_ATTACHMENT {
            sockets[batch as usize % 2].ask(&conversation(root, batch)?)?;
        }
        written = messages / MESSAGES_PER_ATTACHMENT;
        let last = ["ann", "bob"].map(|name| format!("the last of {messages} by {name}"));
        for (socket, text) in sockets.iter_mut().zip(&last) {
            socket.ask(&[json!({ "kind": "say", "text": text })])?;
        }
        sockets.iter_mut().try_for_each(|socket| socket.wait_for_screen(&last))?;

        let mut openings = Vec::new();
        for _ in 0..OPENINGS {
            close(&ann, at_ann)?;
            let began = Instant::now();
            at_ann = ann.open(POOL)?;
            Socket::connect(&ann)?.wait_for_screen(&last)?;
            openings.push(began.elapsed().as_secs_f64() * 1e3);
        }
        let rest = || std::thread::sleep(Duration::from_secs(settings.idle_seconds));
        rest();
        let ticks = cpu_ticks(&at_ann.process)?;
        rest();
        let idle = (cpu_ticks(&at_ann.process)? - ticks) as f64 / settings.idle_seconds as f64;
        let memory = resident_mib(at_ann.process.pid())?;

        let new = Device::new(root, &format!("new{messages}"), &cluster.nodes[0].address()?)?;
        new.link(&ann)?;
        let (began, at_new) = (Instant::now(), new.open(POOL)?);
        Socket::connect(&new)?.wait_for_screen(&last)?;
        rows.push(vec![min_median_max(&openings).1, idle, memory, began.elapsed().as_secs_f64()]);
        close(&new, at_new)?;
        if let Some([node, chromium]) = &browser {
            let mut script = Command::new(node);
            script.arg(TAB_SCRIPT).arg(chromium).arg(root.join(format!("tab{messages}")));
            script.arg(format!("http://{}", cluster.nodes[0].web)).arg(settings.idle_seconds.to_string()).args(&last);
            script.env("TMPDIR", root).env("HOME", root);
            let mut tab = Process::start("the tab", script, &root.join("tab.log"), true)?;
            let mut lines = tab.take_lines(SYNC_DEADLINE)?;
            let mut next_line = || lines.next().ok_or_else(|| tab.error_with_log("has ended"))?;
            ann.must(&["device", "confirm", "--yes", &next_line()?])?;
            tab_rows.push(serde_json::from_str(&next_line()?)?);
        }
        [(&ann, at_ann), (&bob, at_bob)].into_iter().try_for_each(|(device, open)| close(device, open))?;
    }
    for (title, rows) in [("A native device with a long history", rows), ("A tab with a long history", tab_rows)] {
        let [small, large] = &rows[..] else { continue };
        let mut table = Table::new(title, COLUMNS);
        sizes.iter().zip(&rows).for_each(|(messages, row)| table.add_row(format!("{messages} messages"), row.clone()));
        table.add_row("ratio", large.iter().zip(small).map(|(large, small)| large / small).collect());
        report.add_table(table);
    }
    Ok(())
}

fn close(device: &Device, mut open: OpenPool) -> Result<()> {
    device.must(&["close", "--yes"])?;
    open.process.wait(Duration::from_secs(60)).map(drop)
}

/// Returns the requests for one photo and its share of messages, of which one is a whisper.
fn conversation(root: &Path, batch: u64) -> Result<Vec<Value>> {
    let name = format!("photo-{batch}.jpg");
    files::generate(&root.join(&name), ATTACHMENT_BYTES, batch)?;
    let jpeg = [0xff, 0xd8, 0xff].into_iter().cycle().take(THUMBNAIL_BYTES).collect();
    let (paths, to) = ([root.join(&name)], ["bob", "ann"][batch as usize % 2]);
    let texts =
        (1..MESSAGES_PER_ATTACHMENT).map(|n| format!("Message {n} of round {batch}, about as long as most are."));
    let others = [
        json!({ "kind": "whisper", "to": to, "text": "Between the two of us." }),
        json!({ "kind": "send_captioned", "paths": paths, "preview": { "thumbnails": [Thumbnail { name, jpeg }] } }),
    ];
    Ok(texts.map(|text| json!({ "kind": "say", "text": text })).chain(others).collect())
}

/// A connection to an open pool.
struct Socket(BufReader<UnixStream>);

impl Socket {
    fn connect(device: &Device) -> Result<Socket> {
        Ok(Socket(BufReader::new(UnixStream::connect(device.home.join("daemon.sock"))?)))
    }

    /// Sends requests together, and returns the last reply.
    fn ask(&mut self, requests: &[Value]) -> Result<String> {
        for (id, mut request) in requests.iter().cloned().enumerate() {
            request["id"] = id.into();
            self.0.get_mut().write_all(format!("{request}\n").as_bytes())?;
        }
        let (mut line, mut waiting) = (String::new(), requests.len());
        while waiting > 0 {
            line.clear();
            self.0.read_line(&mut line)?;
            let reply: Value = serde_json::from_str(&line).context("the device has stopped")?;
            ensure!(reply.get("error").is_none(), "the device answers {line}");
            waiting -= usize::from(reply.get("ok").is_some());
        }
        Ok(line)
    }

    fn wait_for_screen(&mut self, texts: &[String]) -> Result<()> {
        let request = [json!({ "kind": "timeline", "start": "newest", "limit": SCREEN_ITEMS })];
        let shown = within(SYNC_DEADLINE, || match self.ask(&request) {
            Ok(screen) if !texts.iter().all(|text| screen.contains(text)) => {
                // Frequent polls would slow down what they wait for.
                std::thread::sleep(Duration::from_millis(100));
                None
            }
            outcome => Some(outcome.map(drop)),
        });
        shown.context("the latest messages did not arrive")?
    }
}
