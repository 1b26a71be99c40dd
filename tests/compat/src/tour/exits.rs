//! Triggers and records each exit status of `rockpool`.

use crate::fixture::write::{HOMES, Pool};
use crate::surface::Kind;
use crate::test_env::{DEADLINE, POOL, TestEnv, path_as_utf8, string_field, wait_for_offer};
use anyhow::{Context, Result};
use rockpool_e2e::{Device, Process, files};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;

fn record_exit_status(env: &TestEnv, case: &str, device: &Device, words: &[&str]) -> Result<()> {
    let outcome = device.run(words)?;
    let status = outcome.code.with_context(|| format!("{case}: ended by a signal"))?;
    env.record_item(Kind::ExitStatuses, format!("rockpool {case}: {status}"));
    if let Some(code) = outcome.json["error"]["code"].as_str() {
        env.record_item(Kind::ExitStatuses, format!("rockpool {case}: error code {code}"));
        env.record_json("rockpool error", &outcome.json);
    }
    Ok(())
}

pub(super) fn device_exit_statuses(env: &TestEnv, pool: &Pool) -> Result<()> {
    let ann = &pool.ann;
    record_exit_status(env, "success", ann, &["status"])?;
    record_exit_status(env, "unknown flag", ann, &["status", "--no-such-flag"])?;
    record_exit_status(env, "message too long", ann, &["say", &"x".repeat(100_000)])?;
    record_exit_status(env, "unknown offer", ann, &["withdraw", "ffffffffffff"])?;
    record_exit_status(env, "unknown pool", ann, &["pool", "invite", "no-such-pool"])?;
    record_exit_status(env, "not logged in", &env.device("empty")?, &["whoami"])?;
    record_exit_status(
        env,
        "home cannot be created",
        &Device::unconfigured("/dev/null".as_ref(), "home"),
        &["whoami"],
    )?;
    record_daemon_error_statuses(env)?;
    record_interrupted_status(env, pool)
}

/// Uses a mock of the local API to trigger errors that a healthy pool never returns.
fn record_daemon_error_statuses(env: &TestEnv) -> Result<()> {
    let device = env.device("mocked")?;
    let listener = UnixListener::bind(device.home.join("daemon.sock"))?;
    let codes = ["internal", "ambiguous", "damaged", "limit"];
    let mock = std::thread::spawn(move || -> Result<()> {
        for code in codes {
            let (mut stream, _) = listener.accept()?;
            let request: Value = serde_json::from_str(&BufReader::new(&stream).lines().next().context("a request")??)?;
            writeln!(stream, "{}", json!({ "id": request["id"], "error": { "code": code, "message": "mocked" } }))?;
        }
        Ok(())
    });
    for code in codes {
        record_exit_status(env, &format!("the open pool answers {code}"), &device, &["offers"])?;
    }
    mock.join().ok().context("the mock panicked")?
}

/// Interrupts a download whose only seeder is paused.
fn record_interrupted_status(env: &TestEnv, Pool { phone, bob, open, .. }: &Pool) -> Result<()> {
    let source = env.root.join("files/shared/paused.bin");
    files::generate(&source, 100_000, 3)?;
    let offer = string_field(&env.run(phone, "send", &[path_as_utf8(&source)?])?, "id")?;
    wait_for_offer(bob, &offer)?;
    open[1].process.signal(Signal::STOP)?;
    for case in ["get interrupted", "get cancelled"] {
        let command = bob.command(&["get", &offer, "--to", path_as_utf8(&env.root.join("files/paused"))?])?;
        let mut get = Process::start("get", command, &env.root.join("get.log"), true)?;
        let mut lines = get.take_lines(DEADLINE)?;
        env.record_json("event progress", &serde_json::from_str(&lines.next().context("get printed nothing")??)?);
        if case == "get interrupted" {
            get.signal(Signal::INT)?;
        } else {
            env.run(bob, "cancel", &[&offer])?;
        }
        env.record_item(Kind::ExitStatuses, format!("rockpool {case}: {}", get.wait(DEADLINE)?.code().unwrap_or(-1)));
    }
    open[1].process.signal(Signal::CONT)
}

/// Records the exit statuses that occur once the pool is closed and the node is stopped.
pub(super) fn record_offline_statuses(env: &TestEnv) -> Result<()> {
    let ann = Device::unconfigured(&env.root, HOMES[0]);
    record_exit_status(env, "no pool is open", &ann, &["say", "hello"])?;
    record_exit_status(env, "cluster out of reach", &ann, &["pool", "invite", POOL])
}
