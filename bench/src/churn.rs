//! A pool that never comes to rest: everybody talks, while some are killed and others start.
//!
//! Every device has an account of its own. There are as many more homes as are killed at a time: who was killed sits one
//! round out and then starts again. At the end those come back, too, so that every message that was ever acknowledged is
//! with somebody present, and each device's history must hold all of them, once.

use crate::idle::{processor_ticks, resident_mib};
use crate::report::Report;
use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use rockpool_e2e::{Device, Node, Process, wait_until};
use rockpool_proto::limits::OVERLAY_LINKS_MAX;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);
/// How long a process may take to start or to answer, and the pool to link up.
const EXPECTED: Duration = Duration::from_secs(60);
/// How long messages may still be missing after the last one was said.
const CATCH_UP_MAX: Duration = Duration::from_secs(300);

#[derive(Args, Debug)]
pub(crate) struct Settings {
    /// How many devices are present at a time
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(2..=200))]
    devices: u64,
    /// How long each of them says a message a second
    #[arg(long, default_value_t = 600, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// How many are killed at a time, and how many started
    #[arg(long, default_value_t = 4)]
    kill: u64,
    /// How many seconds lie between that
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=3600))]
    every: u64,
}

/// A process with the pool open, asked over its socket: a command for each message would cost more than what is measured.
struct Running {
    process: Process,
    socket: BufReader<UnixStream>,
}

impl Running {
    fn start(device: &Device) -> Result<Running> {
        let command = device.command(&["open", "--background", "churn"])?;
        let process = Process::start(&device.name, command, &device.home.join("open.log"), false)?;
        let socket = wait_until("its socket", EXPECTED, || UnixStream::connect(device.home.join("daemon.sock")).ok());
        let socket = socket.map_err(|error| process.complain(&error.to_string()))?;
        socket.set_read_timeout(Some(EXPECTED))?;
        Ok(Running { process, socket: BufReader::new(socket) })
    }

    fn ask(&mut self, mut request: Value, reply: &str) -> Result<Value> {
        request["id"] = 1.into();
        self.socket.get_mut().write_all(format!("{request}\n").as_bytes())?;
        let mut line = String::new();
        self.socket.read_line(&mut line).map_err(|error| self.process.complain(&format!("{request}: {error}")))?;
        let answer = serde_json::from_str::<Value>(&line).ok().and_then(|it| it["ok"].get(reply).cloned());
        answer.ok_or_else(|| self.process.complain(&format!("{request} was answered with {line:?}")))
    }

    fn status(&mut self) -> Result<Value> {
        self.ask(json!({ "kind": "status" }), "status")
    }

    /// How many of these messages its history lacks.
    fn missing(&mut self, said: &BTreeSet<String>) -> Result<usize> {
        let (mut shown, mut before) = (BTreeSet::new(), Value::Null);
        loop {
            let page = self.ask(json!({ "kind": "history", "limit": 1000, "before": before }), "history")?;
            let page = page.as_array().context("a page of messages")?;
            let Some(oldest) = page.first() else { return Ok(said.difference(&shown).count()) };
            before = oldest["id"].clone();
            for text in page.iter().filter_map(|message| message["text"].as_str()) {
                ensure!(shown.insert(text.to_owned()), "{text:?} is shown twice");
            }
        }
    }
}

/// One device, and what was measured of it.
struct Talker {
    device: Device,
    running: Option<Running>,
    said: Vec<String>,
    /// Links, once a second.
    links: Vec<f64>,
    processor_seconds: f64,
}

impl Talker {
    fn running(&mut self) -> Result<&mut Running> {
        let running = self.running.take().map_or_else(|| Running::start(&self.device), Ok)?;
        Ok(self.running.insert(running))
    }

    /// Goes through the run; `away` names who sits out each round. One that is slow says its messages late, not fewer.
    fn talk(&mut self, me: u64, start: Instant, away: &[BTreeSet<u64>], settings: &Settings) -> Result<()> {
        let start = start + SECOND * me as u32 / (settings.devices + settings.kill) as u32;
        for second in 0..settings.seconds {
            let here = |second: u64| !away[(second / settings.every) as usize].contains(&me);
            if !here(second) {
                continue;
            }
            std::thread::sleep((start + SECOND * second as u32).saturating_duration_since(Instant::now()));
            let text = format!("device {me} in second {second}");
            let running = self.running()?;
            let links = count(&running.status()?["linked"]);
            running.ask(json!({ "kind": "say", "text": text }), "message")?;
            self.said.push(text);
            self.links.push(links as f64);
            // At once, while its last message may not have left it.
            if second + 1 < settings.seconds && !here(second + 1) {
                self.count_processor()?;
                self.running.take().context("it runs")?.process.kill9()?;
            }
        }
        self.count_processor()
    }

    fn count_processor(&mut self) -> Result<()> {
        if let Some(running) = &self.running {
            self.processor_seconds += processor_ticks(&running.process)? as f64 / 100.0;
        }
        Ok(())
    }
}

/// Fails if a message is missing at the end, or a device had more links than it may.
pub(crate) fn run(root: &Path, settings: &Settings, report: &mut Report) -> Result<()> {
    ensure!(settings.kill < settings.devices, "--kill has to be less than --devices");
    ensure!(root.as_os_str().len() < 80, "{} is too long for sockets. Name a shorter --data", root.display());
    let (_node, mut talkers) = set_up(root, settings)?;
    let (away, start) = (absences(settings), Instant::now());
    eprintln!("  all are linked, and talk for {} s", settings.seconds);
    std::thread::scope(|scope| {
        let away = &away;
        let threads =
            talkers.iter_mut().zip(0..).map(|(it, me)| scope.spawn(move || it.talk(me, start, away, settings)));
        threads
            .collect::<Vec<_>>()
            .into_iter()
            .try_for_each(|thread| thread.join().ok().context("a thread panicked")?)
    })?;
    let (talked, ended) = (start.elapsed().as_secs_f64(), Instant::now());
    let said: BTreeSet<String> = talkers.iter().flat_map(|it| it.said.iter().cloned()).collect();
    talkers.iter_mut().try_for_each(|talker| talker.running().map(drop))?;
    let (mut missing, mut memory) = (Vec::new(), Vec::new());
    for talker in &mut talkers {
        let running = talker.running()?;
        memory.push(resident_mib(running.process.pid())?);
        let mut lacks = running.missing(&said)?;
        while lacks > 0 && ended.elapsed() < CATCH_UP_MAX {
            std::thread::sleep(SECOND);
            lacks = running.missing(&said)?;
        }
        missing.push(lacks as f64);
    }
    let links: Vec<f64> = talkers.iter().flat_map(|it| it.links.iter().copied()).collect();
    let (links_max, lost) = (links.iter().copied().fold(0.0, f64::max), missing.iter().sum::<f64>());
    ensure!(lost == 0.0, "of {} messages so many are missing, by device: {missing:?}", said.len());
    ensure!(links_max <= OVERLAY_LINKS_MAX as f64, "a device had {links_max} links");

    let Settings { devices, kill, every, .. } = settings;
    let section = &format!("Churn, {devices} processes, {kill} killed and {kill} started every {every} s");
    let of_each = |value: fn(&Talker) -> f64| talkers.iter().filter(|it| !it.said.is_empty()).map(value).collect();
    report.figure(section, "said", "messages", vec![said.len() as f64], format!("in {talked:.0} s"));
    let note = format!("by device; all histories read {} s after the last message", ended.elapsed().as_secs());
    report.figure(section, "missing at the end", "messages", missing, note);
    let mean = of_each(|it| it.links.iter().sum::<f64>() / it.links.len() as f64);
    report.figure(section, "links, mean", "links", mean, "by device, counted each second");
    report.figure(
        section,
        "links, most",
        "links",
        of_each(|it| it.links.iter().copied().fold(0.0, f64::max)),
        "by device",
    );
    report.figure(section, "processor time", "s", of_each(|it| it.processor_seconds), "by device, with its starts");
    report.figure(section, "memory at the end", "MiB", memory, "by device, resident");
    Ok(())
}

/// A node, and a pool in which the first devices are present and linked.
fn set_up(root: &Path, settings: &Settings) -> Result<(Node, Vec<Talker>)> {
    std::fs::create_dir_all(root)?;
    let homes = settings.devices + settings.kill;
    let mut node = Node::new(&root.join("node"))?;
    let mut command = node.start_command()?;
    command.args(["--sign-ups-per-hour", &homes.to_string()]);
    node.process = Some(Process::start("node", command, &node.log, false)?);
    node.wait_ready()?;
    let (address, mut invite, mut talkers) = (node.address()?, String::new(), Vec::new());
    for number in 0..homes {
        let device = Device::new(root, &format!("d{number}"), &address)?;
        let name = format!("person{number}");
        device.sign_up(&name, &name, "correct horse battery")?;
        if number == 0 {
            device.must(&["pool", "create", "churn"])?;
            let made = device.must(&["pool", "invite", "churn", "--uses", &homes.to_string()])?;
            invite = made["invite"].as_str().context("an invite")?.to_owned();
        } else {
            device.must_with(&["pool", "join", "-"], &invite)?;
        }
        talkers.push(Talker { device, running: None, said: Vec::new(), links: Vec::new(), processor_seconds: 0.0 });
    }
    let first = &mut talkers[..settings.devices as usize];
    first.iter_mut().try_for_each(|talker| talker.running().map(drop))?;
    for talker in first {
        let running = talker.running()?;
        let is_linked = |status: &Value| count(&status["linked"]) > 0 && count(&status["connecting"]) == 0;
        wait_until("a device's links", EXPECTED, || running.status().ok().filter(is_linked))?;
    }
    Ok((node, talkers))
}

/// Who sits out each round: drawn from those who were there in the round before, the same in every run.
fn absences(settings: &Settings) -> Vec<BTreeSet<u64>> {
    let homes = settings.devices + settings.kill;
    let mut draws = rockpool_base::Stream::new(1, "churn");
    let next = |before: &BTreeSet<u64>| {
        let mut present: Vec<u64> = (0..homes).filter(|number| !before.contains(number)).collect();
        present.sort_by_cached_key(|_| draws.next_u64());
        Some(present.into_iter().take(settings.kill as usize).collect())
    };
    let rounds = settings.seconds.div_ceil(settings.every) as usize;
    std::iter::successors(Some((settings.devices..homes).collect()), next).take(rounds).collect()
}

fn count(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}
