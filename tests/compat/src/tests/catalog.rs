//! Uses the SQL objects in each release's `catalog.tar.gz`.

use super::{ensure_same_output, for_each_release_with, read_recorded_entries};
use crate::fixture::catalog::{script, wait_for_jobs};
use crate::fixture::unpack;
use crate::test_env::{TestEnv, path_as_utf8, run_node_checked};
use anyhow::Result;
use std::path::Path;

fn check_objects(release: &Path, root: &Path) -> Result<()> {
    let env = TestEnv::start(root)?;
    wait_for_jobs(&env.node)?;
    let expected = read_recorded_entries(release, "catalog.json")?;
    ensure_same_output(&expected, &script::replay(&env.node, &expected)?)
}

#[test]
fn old_sql_objects_keep_their_meaning() -> Result<()> {
    for_each_release_with("catalog", |release| check_objects(release, unpack(release, &["catalog"])?.path()))
}

#[test]
fn old_sql_objects_keep_their_meaning_after_an_upgrade_of_the_cluster_version() -> Result<()> {
    for_each_release_with("catalog", |release| {
        let folder = unpack(release, &["catalog"])?;
        let mut env = TestEnv::start(folder.path())?;
        env.run_on_node("upgrade", &[])?;
        env.stop_node()?;
        check_objects(release, folder.path())
    })
}

#[test]
fn old_sql_objects_are_restored_from_a_backup() -> Result<()> {
    for_each_release_with("catalog", |release| {
        let folder = unpack(release, &["catalog"])?;
        let (backup, data) = (folder.path().join("backup"), folder.path().join("node"));
        std::fs::remove_dir_all(&data)?;
        run_node_checked(&["restore", "--from", path_as_utf8(&backup)?, "--data", path_as_utf8(&data)?])?;
        check_objects(release, folder.path())
    })
}
