//! Exercises the `rockpool` commands that populating the fixture does not run, and the events of `open --json`.

use crate::fixture::write::{Pool, SECOND_POOL};
use crate::surface::Kind;
use crate::test_env::{DEADLINE, PASSWORD, POOL, TestEnv, path_as_utf8, string_field};
use anyhow::Result;
use rockpool_e2e::OpenPool;
use serde_json::Value;

pub(super) fn run(env: &TestEnv, pool: &mut Pool) -> Result<()> {
    let Pool { ann, bob, open, .. } = pool;
    open[0].wait_linked(&bob.name)?;
    for command in ["whoami", "server show", "device ls", "pool ls", "status", "history", "offers"] {
        env.run(ann, command, &[])?;
    }
    for command in ["logins", "account export", "profile", "contact ls", "saved", "announcements", "board", "live"] {
        env.run_if_present(ann, command, &[])?;
    }
    for command in ["pool show", "pool members", "pool settings"] {
        env.run_if_present(ann, command, &[POOL])?;
    }
    env.run(ann, "device rename", &["phone", "tablet"])?;
    env.run_if_present(ann, "search", &["tide"])?;
    env.run_if_present(ann, "export", &[])?;
    env.run_if_present(ann, "pool keep", &[POOL, "forever"])?;
    env.run_if_present(bob, "notices", &[])?;
    env.run_if_present(bob, "board clear", &["--yes"])?;
    if env.has_command("downloads")? {
        let finished = string_field(&env.run(bob, "downloads", &[])?[0], "offer")?;
        env.run(bob, "offers", &[&finished])?;
        env.run(bob, "downloads delete", &[&finished, "--yes"])?;
    }
    if env.has_command("pool invites")? {
        env.run(ann, "pool invite", &[POOL])?;
        let invite = string_field(&env.run(ann, "pool invites", &[POOL])?[0], "invite_id")?;
        env.run(ann, "pool uninvite", &[POOL, &invite])?;
    }
    if env.has_command("propose")? {
        let number = env.run(ann, "propose role", &["bob", "member"])?["number"].clone();
        record_event_where(env, &mut open[2], "proposal", |event| event["number"] == number)?;
        env.run(bob, "vote", &[&number.to_string(), "no"])?;
        env.run(bob, "proposals", &[])?;
    }
    if env.has_command("report")? {
        env.run(ann, "report", &["bob", "flood"])?;
        env.run(ann, "reports", &[])?;
    }
    change_settings(env, pool)?;
    end_membership_and_account(env, pool)
}

/// Changes the settings of a device and of a pool, and undoes those that would affect later steps.
fn change_settings(env: &TestEnv, Pool { ann, .. }: &Pool) -> Result<()> {
    let inbox = path_as_utf8(&env.root)?;
    let steps: [(&str, &[&str]); 17] = [
        ("block", &["bob"]),
        ("block", &["bob", "--undo"]),
        ("mute", &["bob"]),
        ("mute", &["bob", "--undo"]),
        ("moderation", &["on"]),
        ("privacy", &["--typing", "off"]),
        ("limit", &["--up", "1GB", "--down", "1GB"]),
        ("lan", &[]),
        ("accept", &["bob", "--to", inbox]),
        ("accept", &["bob", "--undo"]),
        ("mirror", &[POOL]),
        ("picture", &["--remove"]),
        ("passkey ls", &[]),
        ("pool log", &[POOL]),
        ("pool create", &["lagoon"]),
        ("pool rename", &["lagoon", "bay"]),
        ("pool delete", &["bay", "--yes"]),
    ];
    for (command, arguments) in steps {
        env.run_if_present(ann, command, arguments)?;
    }
    if env.has_command("receipts")? {
        let first = string_field(&ann.must(&["history", "-n", "1000"])?[0], "id")?;
        env.run(ann, "receipts", &[&first])?;
        env.run(ann, "uploads", &[])?;
    }
    Ok(())
}

/// Runs the commands that end memberships, sessions and accounts, using a third account.
fn end_membership_and_account(env: &TestEnv, Pool { ann, open, .. }: &mut Pool) -> Result<()> {
    let eve = env.sign_up("notebook", "eve", "Eve")?;
    let invite = string_field(&env.run(ann, "pool invite", &[SECOND_POOL])?, "invite")?;
    // Passing the invite as an argument is recorded only if it succeeds, so that a release that rejects this form does
    // not require later ones to reject it.
    if eve.run(&["pool", "join", &invite])?.code == Some(0) {
        env.record_item(Kind::ExitStatuses, "rockpool pool join with the invite as its argument: 0".to_owned());
    } else {
        eve.must_with(&["pool", "join", "-"], &invite)?;
    }
    env.run(&eve, "pool leave", &[SECOND_POOL])?;
    env.invite_and_join(ann, &eve)?;
    if env.has_command("pool remove")? {
        // Waits for Eve's join before removing her: a device that learns of the join and the removal together reports
        // neither.
        let is_eve = |event: &Value| event["login_name"] == "eve";
        record_event_where(env, &mut open[0], "member_in", is_eve)?;
        env.run(ann, "pool remove", &[POOL, "eve", "--yes"])?;
        record_event_where(env, &mut open[0], "member_out", is_eve)?;
    }
    if env.has_command("password")? {
        env.run_with_stdin(&eve, "password", &["--passwords-file", "-"], &format!("{PASSWORD}\n{PASSWORD}\n"))?;
        env.run_with_stdin(&eve, "account recovery-key", &["--password-file", "-"], PASSWORD)?;
    }
    env.run(&eve, "logout", &[])?;
    env.run_with_stdin(&eve, "login", &["eve", "--password-file", "-"], PASSWORD)?;
    if env.has_command("account delete")? {
        env.run_with_stdin(&eve, "account delete", &["--password-file", "-"], PASSWORD)?;
    }
    Ok(())
}

/// Records the events that the earlier steps always cause, and closes the pool.
pub(super) fn record_events_and_close(
    env: &TestEnv,
    Pool { ann, phone, bob, open: [mut at_ann, at_phone, mut at_bob] }: Pool,
) -> Result<()> {
    for name in ["opened", "message", "retracted", "joined", "linked", "offer", "withdrawn"] {
        record_event(env, &mut at_ann, name)?;
    }
    if env.has_command("edit")? {
        record_event(env, &mut at_ann, "reacted")?;
        record_event(env, &mut at_ann, "path")?;
        record_event(env, &mut at_bob, "edited")?;
        record_event(env, &mut at_bob, "announcement")?;
    }
    env.close_pool(&phone, at_phone)?;
    env.close_pool(&bob, at_bob)?;
    record_event(env, &mut at_ann, "left")?;
    record_event(env, &mut at_ann, "unlinked")?;
    env.run(&ann, "close", &[])?;
    record_event(env, &mut at_ann, "closed")
}

/// Waits for an event, and records all events of that kind so far.
fn record_event(env: &TestEnv, open: &mut OpenPool, name: &str) -> Result<()> {
    record_event_where(env, open, name, |_| true)
}

/// Like [`record_event`], but waits for one particular event: an earlier one of its kind must not end the wait.
fn record_event_where(env: &TestEnv, open: &mut OpenPool, name: &str, wanted: impl Fn(&Value) -> bool) -> Result<()> {
    open.wait_for(name, DEADLINE, |event| event["event"] == name && wanted(event))?;
    for event in open.seen().filter(|event| event["event"] == name) {
        // The lists in the `opened` event depend on timing, so they are cleared. The output of `status` has the same
        // keys, fully populated.
        let mut event = event.clone();
        for list in event.as_object_mut().into_iter().flat_map(|object| object.values_mut()) {
            list.as_array_mut().filter(|_| name == "opened").into_iter().for_each(Vec::clear);
        }
        env.record_json(&format!("event {name}"), &event);
    }
    Ok(())
}
