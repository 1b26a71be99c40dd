//! Failures of the database, in which no acknowledged write may be lost or doubled.

use crate::support::{DEADLINE, pools, run, set, sign_up, start_node, stop, wait_until_unready};
use anyhow::{Context, Result, anyhow, ensure};
use rockpool_e2e::node::http_get;
use rockpool_e2e::{Device, Postgres, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Creates pools until `stop`, counts those that are acknowledged, and returns their names.
fn create_pools(device: &Device, acknowledged: &AtomicUsize, stop: &AtomicBool) -> Result<Vec<String>> {
    let (mut names, mut number) = (Vec::new(), 0);
    while !stop.load(Ordering::SeqCst) {
        number += 1;
        let name = format!("{}{number}", device.name);
        if device.run(&["pool", "create", &name])?.code == Some(0) {
            names.push(name);
            acknowledged.fetch_add(1, Ordering::SeqCst);
        }
    }
    Ok(names)
}

#[test]
fn standby_is_promoted_under_load() -> Result<()> {
    let (folder, mut postgres) = (tempfile::tempdir()?, Postgres::start(2)?);
    let root = folder.path();
    let first = start_node(root, "first", &postgres, None)?;
    let second = start_node(root, "second", &postgres, Some(&first))?;
    let devices = [sign_up(root, "ann", &first)?, sign_up(root, "bob", &second)?];
    let (acknowledged, stop) = (&AtomicUsize::new(0), &AtomicBool::new(false));
    let wait_for_more = || {
        let wanted = acknowledged.load(Ordering::SeqCst) + 10;
        wait_until("ten more pools", DEADLINE, || (acknowledged.load(Ordering::SeqCst) >= wanted).then_some(()))
    };
    let names = std::thread::scope(|scope| -> Result<Vec<String>> {
        let writers = devices.each_ref().map(|device| scope.spawn(move || create_pools(device, acknowledged, stop)));
        let failed_over = wait_for_more()
            .and_then(|()| postgres.crash(0))
            .and_then(|()| postgres.promote(1))
            .and_then(|()| wait_for_more());
        stop.store(true, Ordering::SeqCst);
        let mut names = Vec::new();
        for writer in writers {
            names.extend(writer.join().map_err(|_| anyhow!("a writer panicked"))??);
        }
        failed_over.map(|()| names)
    })?;
    let stored = postgres.sql(1, "rockpool", "SELECT name FROM meta.pools")?;
    for name in names {
        assert_eq!(stored.lines().filter(|stored| *stored == name).count(), 1, "{name} in {stored}");
    }
    Ok(())
}

#[test]
fn a_commit_that_the_standby_lacks_is_not_acknowledged() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(1)?);
    let mut node = start_node(folder.path(), "node", &postgres, None)?;
    let receiver = postgres.sql(1, "postgres", "SELECT pid FROM pg_stat_wal_receiver")?;
    let receiver = Pid::from_raw(receiver.parse()?).context("the standby's process")?;
    kill_process(receiver, Signal::STOP)?;
    // PostgreSQL answers a commit whose wait is cancelled with success, and a warning.
    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let token = std::thread::scope(|scope| {
        let asking = scope.spawn(|| node.run(&["token"]));
        wait_until("the command's end", DEADLINE, || {
            postgres.sql(0, "postgres", cancel).ok()?;
            asking.is_finished().then_some(())
        })?;
        asking.join().map_err(|_| anyhow!("the command's thread panicked"))?
    });
    kill_process(receiver, Signal::CONT)?;
    ensure!(!token?.status.success(), "a token was given that a failover would lose");
    let metrics = http_get(&node.http, "/metrics")?.1;
    let interrupted =
        metrics.lines().find_map(|line| line.strip_prefix("rockpool_external_store_interrupted_commits_total "));
    ensure!(interrupted.is_some_and(|count| count != "0"), "{metrics}");
    node.wait_ready()?;
    node.token().map(drop)
}

#[test]
fn nodes_wait_for_the_database_and_say_so() -> Result<()> {
    let (folder, mut postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let mut node = start_node(folder.path(), "node", &postgres, None)?;
    let ann = sign_up(folder.path(), "ann", &node)?;
    ann.must(&["pool", "create", "reef"])?;
    postgres.crash(0)?;
    wait_until_unready(&node, "database can't be used")?;
    ensure!(run(&node, &["status"], 4)?.contains("disconnected"));
    node.kill9()?;
    node.start(None)?;
    wait_until_unready(&node, "database can't be used")?;
    postgres.restart(0)?;
    node.wait_ready()?;
    assert_eq!(pools(&ann)?, ["reef"]);
    Ok(())
}

#[test]
fn a_node_is_ready_only_while_the_synchronous_standby_confirms_writes() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(1)?);
    let mut node = start_node(folder.path(), "node", &postgres, None)?;
    // The standby stays connected, as an asynchronous one.
    set(&postgres, "synchronous_standby_names", "absent")?;
    wait_until_unready(&node, "does not confirm")?;
    run(&node, &["status"], 4)?;

    set(&postgres, "synchronous_standby_names", "")?;
    node.kill9()?;
    node.start(None)?;
    wait_until_unready(&node, "synchronous_standby_names is empty")?;
    set(&postgres, "synchronous_standby_names", "*")?;
    node.wait_ready()?;
    node.token().map(drop)
}

#[test]
fn a_start_runs_only_needed_schema_changes_and_those_under_a_lock_timeout() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let mut node = start_node(folder.path(), "node", &postgres, None)?;
    stop(&mut node)?;
    let record_changes = "
        DROP INDEX meta.push_subscriptions_by_account;
        CREATE TABLE public.changes (tag text, lock_timeout text);
        CREATE FUNCTION record() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
            AS $$ BEGIN INSERT INTO public.changes VALUES (tg_tag, current_setting('lock_timeout')); END $$;
        CREATE EVENT TRIGGER record ON ddl_command_start EXECUTE FUNCTION record()";
    postgres.sql(0, "rockpool", record_changes)?;
    node.start(None)?;
    node.wait_ready()?;
    assert_eq!(postgres.sql(0, "rockpool", "TABLE public.changes")?, "CREATE INDEX|250ms");
    Ok(())
}
