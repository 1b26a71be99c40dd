//! End-to-end tests of `rockpool live`.

use std::fs::{self, File};
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::{Device, Process, wait_until};
use serde_json::Value;

use crate::downloads_and_reports::{POOL, start_pool_with_users};

/// An Ogg file with two seconds of a 440 Hz tone, in 101 packets.
const TONE_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../web/tone.ogg");
const DEADLINE: Duration = Duration::from_secs(30);

/// Starts a command and waits for its first event. Returns the process and its remaining output lines.
fn start_and_await_event(device: &Device, words: &[&str]) -> Result<(Process, impl Iterator<Item = Value> + use<>)> {
    let mut process = Process::start(&device.name, device.command(words)?, &device.home.join("live.log"), true)?;
    let lines = process.take_lines(DEADLINE * 4)?;
    let mut lines = lines.map_while(|line| serde_json::from_str::<Value>(&line.ok()?).ok());
    let first = lines.next().unwrap_or_default();
    anyhow::ensure!(first["event"].is_string(), "{words:?}: {first}");
    Ok((process, lines))
}

fn run_failing(device: &Device, file: &str) -> Result<String> {
    Ok(device.run(&["live", file])?.json["error"]["message"].as_str().context("a refusal")?.to_owned())
}

#[test]
fn a_picture_and_a_recording_are_broadcast_one_speaker_at_a_time() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [slide, seen, kept] =
        ["slide.jpg", "seen", "kept.ogg"].map(|name| folder.path().join(name).display().to_string());
    let (_cluster, [ann, bob]) = start_pool_with_users(folder.path(), ["ann", "bob"])?;
    let (mut at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    at_ann.wait_linked("bob")?;
    assert!(run_failing(&bob, TONE_FILE)?.contains("who may announce"));
    fs::write(&slide, "words")?;
    assert!(run_failing(&ann, &slide)?.contains("To convert"));
    ann.must(&["pool", "settings", POOL, "--announcers", "everybody"])?;

    let picture = [0xff, 0xd8, 0xff, 1, 2, 3, 4].repeat(3_000);
    fs::write(&slide, &picture)?;
    let (mut speaker, _said) = start_and_await_event(&ann, &["live", &slide, "--every", "600", "--title", "Low tide"])?;
    at_bob.wait_for("the start", DEADLINE, |event| event["event"] == "live_started")?;
    assert_eq!(bob.must(&["live"])?["title"], "Low tide");
    assert!(run_failing(&bob, TONE_FILE)?.starts_with("ann on ann is broadcasting"));
    let (mut listener, _heard) = start_and_await_event(&bob, &["live", "listen", &kept, "--pictures", &seen])?;
    let shown = || fs::read(fs::read_dir(&seen).ok()?.next()?.ok()?.path()).ok().filter(|it| *it == picture);
    wait_until("the picture", DEADLINE, shown)?;
    speaker.kill9()?;
    assert!(listener.wait(DEADLINE)?.success(), "a broadcast ends with its command");

    // Ann listens from here on, and must receive only the frames that Bob sends back.
    let (mut echo, echoed) = start_and_await_event(&ann, &["live", "listen"])?;
    let (mut listener, _heard) = start_and_await_event(&bob, &["live", "listen", &kept])?;
    assert_eq!(ann.must(&["live", TONE_FILE])?["frames"], 101);
    assert!(listener.wait(DEADLINE)?.success());
    let again = bob.command(&["live", "-"])?.stdin(File::open(&kept)?).output()?;
    assert!(again.status.success() && echo.wait(DEADLINE)?.success(), "{again:?}");
    let bobs = bob.must(&["status"])?["me"]["device_id"].take();
    let frames: Vec<Value> = echoed.filter(|line| line["event"] == "live_frame").collect();
    assert!((1..=101).contains(&frames.len()) && frames.iter().all(|frame| frame["source"] == bobs), "{frames:?}");
    assert_eq!(at_ann.seen().filter(|event| event["event"] == "linked").count(), 1);
    Ok(())
}
