//! Checks the working tree for compatibility with every release in `tests/releases`.

mod catalog;
mod sharing;

use crate::fixture::device_output::{self, differences};
use crate::fixture::relocate::rewrite_stored_paths;
use crate::fixture::write::{HOMES, LARGE_FILE, Pool};
use crate::fixture::{sql, unpack};
use crate::surface::{FILE_NAMES_BY_KIND, Surface};
use crate::test_env::{PASSWORD, POOL, TestEnv, path_as_utf8, run_node_checked, string_field};
use anyhow::{Context, Result, anyhow, ensure};
use rockpool_e2e::files::{fingerprints, hash};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// Their homes and backups are opened only with `ROCKPOOL_ALL_CASES`.
const BUILDS_BETWEEN_RELEASES: [&str; 5] = ["1adc512", "1a32438", "693f308", "f594f69", "1906275"];

fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn release_folders() -> Result<Vec<PathBuf>> {
    let mut folders = Vec::new();
    let releases =
        std::env::var_os("ROCKPOOL_RELEASES").map_or(repository_root().join("tests/releases"), PathBuf::from);
    for entry in fs::read_dir(&releases)? {
        folders.extend(Some(entry?.path()).filter(|path| path.is_dir()));
    }
    ensure!(!folders.is_empty(), "{} holds no release", releases.display());
    folders.sort();
    Ok(folders)
}

/// Runs the check for every release, and reports all that fail.
fn for_each_release(check: impl Fn(&Path) -> Result<()>) -> Result<()> {
    let failure = |release: &PathBuf| {
        let name = release.file_name().unwrap_or_default().display();
        check(release).err().map(|error| format!("release {name}: {error:#}"))
    };
    ensure_no_problems(release_folders()?.iter().filter_map(failure).collect())
}

/// Runs the check for every release that has the named archive.
fn for_each_release_with(archive: &str, check: impl Fn(&Path) -> Result<()>) -> Result<()> {
    let has_archive = |release: &Path| release.join(format!("{archive}.tar.gz")).exists();
    ensure!(release_folders()?.iter().any(|release| has_archive(release)), "no release has {archive}.tar.gz");
    let is_thorough = std::env::var_os("ROCKPOOL_ALL_CASES").is_some();
    let is_chosen = |release: &Path| is_thorough || !BUILDS_BETWEEN_RELEASES.iter().any(|name| release.ends_with(name));
    for_each_release(|release| if has_archive(release) && is_chosen(release) { check(release) } else { Ok(()) })
}

fn ensure_no_problems(problems: Vec<String>) -> Result<()> {
    if problems.is_empty() { Ok(()) } else { Err(anyhow!("\n{}", problems.join("\n"))) }
}

fn read_recorded_entries(release: &Path, name: &str) -> Result<Vec<Value>> {
    Ok(serde_json::from_slice(&fs::read(release.join(name))?)?)
}

/// Returns the recorded device outputs, either those about shared files or all others.
fn recorded_device_output(release: &Path, about_files: bool) -> Result<Vec<Value>> {
    let mut entries = read_recorded_entries(release, "devices.json")?;
    entries.retain(|entry| about_files == (entry["command"][0] == "offers" || entry["command"][0] == "downloads"));
    Ok(entries)
}

fn ensure_same_output(expected: &[Value], actual: &[Value]) -> Result<()> {
    ensure!(!expected.is_empty() && expected.len() == actual.len(), "answers are missing");
    let compare = |(expected, actual): (&Value, &Value)| {
        let question =
            ["home", "command", "request", "login", "sql"].map(|key| expected.get(key).map(Value::to_string));
        differences(&format!("{} $", question.into_iter().flatten().collect::<String>()), expected, actual)
    };
    ensure_no_problems(expected.iter().zip(actual).flat_map(compare).collect())
}

fn check_sql(release: &Path, env: &TestEnv) -> Result<()> {
    let expected = read_recorded_entries(release, "sql.json")?;
    ensure_same_output(&expected, &sql::replay_queries(&env.node, &expected)?)
}

fn open_pool_on_all_devices(env: &TestEnv) -> Result<Pool> {
    Pool::open(env, [env.device(HOMES[0])?, env.device(HOMES[1])?, env.device(HOMES[2])?])
}

#[test]
fn old_data_folders_open_without_data_loss() -> Result<()> {
    for_each_release(|release| {
        let folder = unpack(release, &["node"])?;
        // The first start migrates the data; the second shows that the migration was persisted.
        TestEnv::start(folder.path())?.stop_node()?;
        let env = TestEnv::start(folder.path())?;
        check_sql(release, &env)?;
        env.device("new")?.log_in("bob", PASSWORD).map(drop)
    })
}

#[test]
fn old_backups_restore_without_data_loss() -> Result<()> {
    for_each_release_with("backup", |release| {
        let folder = unpack(release, &["backup", "devices"])?;
        let (backup, data) = (folder.path().join("backup"), folder.path().join("node"));
        run_node_checked(&["backup", "verify", path_as_utf8(&backup)?])?;
        run_node_checked(&["restore", "--from", path_as_utf8(&backup)?, "--data", path_as_utf8(&data)?])?;
        let env = TestEnv::start(folder.path())?;
        check_sql(release, &env)?;
        open_pool_on_all_devices(&env)?.exchange_messages(&env, "restored")
    })
}

#[test]
fn old_device_homes_keep_identity_and_history_and_can_still_chat() -> Result<()> {
    for_each_release_with("devices", |release| {
        let folder = unpack(release, &["node", "devices"])?;
        let env = TestEnv::start(folder.path())?;
        let expected = recorded_device_output(release, false)?;
        ensure_same_output(&expected, &device_output::replay_commands(&env, &expected)?)?;
        let mut pool = open_pool_on_all_devices(&env)?;
        pool.exchange_messages(&env, "new program")?;
        let mut history = pool.bob.must(&["history"])?;
        // Delivery marks move on.
        let messages = history.as_array_mut().into_iter().flatten();
        messages.filter_map(|message| message.as_object_mut()).for_each(|message| _ = message.remove("delivery"));
        pool.close(&env)?;

        // Gives a pool that predates ledgers a signed membership, and does nothing to newer pools.
        env.run(&env.device(HOMES[0])?, "pool upgrade", &[POOL, "--yes"])?;
        let mut pool = open_pool_on_all_devices(&env)?;
        ensure_no_problems(differences("history after pool upgrade: $", &history, &pool.bob.must(&["history"])?))?;
        pool.exchange_messages(&env, "signed membership")
    })
}

#[test]
fn old_offers_are_served_and_old_downloads_finish() -> Result<()> {
    for_each_release_with("devices", |release| {
        let folder = unpack(release, &["node", "devices"])?;
        HOMES.iter().try_for_each(|home| rewrite_stored_paths(folder.path(), home))?;
        let env = TestEnv::start(folder.path())?;
        let expected = recorded_device_output(release, true)?;
        ensure_same_output(&expected, &device_output::replay_commands(&env, &expected)?)?;

        let files = folder.path().join("files");
        let (shared, fetched) = (files.join("shared"), files.join("fetched"));
        let offer = |name| string_field(find_by_name(&expected[0]["answer"], name)?, "id");
        let Pool { ann, phone, bob, open: [at_ann, _at_phone, _at_bob] } = open_pool_on_all_devices(&env)?;
        env.download_offer(&ann, &offer("map.bin")?, &fetched)?;
        ensure!(hash(&fetched.join("map.bin"))? == hash(&shared.join("map.bin"))?, "map.bin differs");

        let resumed = env.download_offer(&bob, &offer(LARGE_FILE)?, &files.join("unfinished"))?;
        ensure!(
            hash(&files.join("unfinished").join(LARGE_FILE))? == hash(&shared.join(LARGE_FILE))?,
            "{LARGE_FILE} differs"
        );
        let bytes = resumed["received_bytes"].as_u64().zip(resumed["bytes"].as_u64());
        ensure!(bytes.is_some_and(|(received, all)| received < all), "the download began again: {resumed}");

        // With Ann offline, the phone can get the folder only from Bob's finished download.
        env.close_pool(&ann, at_ann)?;
        env.download_offer(&phone, &offer("photos")?, &fetched)?;
        ensure!(fingerprints(&fetched.join("photos"))? == fingerprints(&shared.join("photos"))?, "photos differs");
        Ok(())
    })
}

fn find_by_name<'a>(list: &'a Value, name: &str) -> Result<&'a Value> {
    list.as_array()
        .into_iter()
        .flatten()
        .find(|item| item["name"] == name)
        .with_context(|| format!("no {name} in {list}"))
}

#[test]
fn public_interface_includes_that_of_every_release() -> Result<()> {
    let mut earlier = Surface::default();
    for release in release_folders()? {
        earlier.extend(Surface::read(&release.join("surface"))?);
    }
    let today = Surface::observe(&repository_root(), &earlier)?;
    let conflicts = fs::read_to_string(repository_root().join("tests/releases/conflicts.txt"))?;
    for_each_release(|release| {
        let prefix = format!("{} ", release.file_name().unwrap_or_default().display());
        let mut excused: Vec<&str> = conflicts.lines().filter_map(|line| line.strip_prefix(&prefix)).collect();
        // Rust items are in no snapshot: docs/internals/api-check.md.
        excused.retain(|item| !item.starts_with("rust: "));
        let mut missing = today.missing(&Surface::read(&release.join("surface"))?);
        let stale = excused.iter().find(|item| !missing.iter().any(|missing| missing == *item));
        ensure!(stale.is_none(), "conflicts.txt lists {stale:?}, which is not missing");
        missing.retain(|item| !excused.contains(&item.as_str()));
        ensure_no_problems(missing)
    })
}

#[test]
fn missing_interface_item_of_each_kind_is_reported() -> Result<()> {
    for_each_release(|release| {
        let whole = Surface::read(&release.join("surface"))?;
        ensure_no_problems(whole.missing(&whole))?;
        for (kind, name) in FILE_NAMES_BY_KIND {
            let folder = tempfile::tempdir()?;
            whole.write(folder.path())?;
            let removed =
                whole.items(kind).find(|item| !item.ends_with("any")).with_context(|| format!("{name} is empty"))?;
            let others: String =
                whole.items(kind).filter(|item| *item != removed).flat_map(|item| [item, "\n"]).collect();
            fs::write(folder.path().join(name), others)?;
            assert_eq!(Surface::read(folder.path())?.missing(&whole), [format!("{name}: {removed}")]);
        }
        Ok(())
    })
}

#[test]
fn a_lost_row_or_a_changed_value_is_reported() {
    let expected = json!([{ "text": "a" }, { "text": "b" }]);
    assert!(differences("$", &expected, &json!([{ "text": "a", "new": 1 }, { "text": "b" }])).is_empty());
    assert_eq!(differences("$", &expected, &json!([{ "text": "a" }, { "words": "b" }])), ["$[1].text is missing"]);
    assert_eq!(
        differences("$", &expected, &json!([{ "text": "a" }, { "text": "" }])),
        [r#"$[1].text was "b" and is """#]
    );
    assert_eq!(differences("$", &expected, &json!([{ "text": "a" }])).len(), 1);
}
