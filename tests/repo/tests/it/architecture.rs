//! Enforces the dependency rules of ARCHITECTURE.md: which workspace crates each crate may import, which third-party
//! crates are reserved for it, and the layering of modules within the larger crates.
//!
//! The rules are parsed from the document's tables, so that the document cannot drift from the code.

use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::import_cycles::{common_folder, find_cycles};
use crate::layering::{Imports, Layering, read_crate_sources};

/// A crate's dependency rules from ARCHITECTURE.md.
struct CrateRules {
    /// Workspace crates that this crate may import; `None` allows all.
    imports: Option<BTreeSet<String>>,
    /// Third-party crates that no other workspace crate may depend on.
    exclusive: BTreeSet<String>,
}

fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Parses the table of crates in ARCHITECTURE.md.
fn documented_rules() -> Result<BTreeMap<String, CrateRules>> {
    let text = std::fs::read_to_string(repository_root().join("ARCHITECTURE.md"))?;
    let mut found = BTreeMap::new();
    for line in text.lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let [_, _, name, _, imports, exclusive, _, _] = cells.as_slice() else { continue };
        let Some(name) = name.strip_prefix("`rockpool-").and_then(|name| name.strip_suffix('`')) else { continue };
        let list = |cell: &str, prefix: &str| -> BTreeSet<String> {
            cell.split(',')
                .map(str::trim)
                .filter(|word| !word.is_empty())
                .map(|word| format!("{prefix}{word}"))
                .collect()
        };
        let imports = (*imports != "any").then(|| list(imports, "rockpool-"));
        found.insert(format!("rockpool-{name}"), CrateRules { imports, exclusive: list(exclusive, "") });
    }
    Ok(found)
}

/// Sans-IO crates, which must not depend on a runtime, sockets or clocks.
const SANS_IO_CRATES: &[&str] = &[
    "rockpool-proto",
    "rockpool-base",
    "rockpool-sctp",
    "rockpool-overlay",
    "rockpool-directory",
    "rockpool-engine",
    "rockpool-types",
    "rockpool-plpgsql",
    "rockpool-sql",
    "rockpool-session",
    "rockpool-sqlstore",
    "rockpool-peer-core",
    "rockpool-sim",
];
const IO_DEPENDENCIES: &[&str] =
    &["tokio", "getrandom", "parking_lot", "futures", "rustls", "redb", "rocksdb", "quinn-udp"];

/// Returns the packages of the workspace with this manifest.
fn packages(manifest: &str) -> Result<Vec<Value>> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline", "--manifest-path"])
        .arg(repository_root().join(manifest))
        .output()?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout)?;
    metadata["packages"].as_array().cloned().context("packages")
}

/// Maps each package to its dependencies. Unless `all` is set, skips dev, build and optional dependencies.
fn dependencies(all: bool) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut found = BTreeMap::new();
    for package in [packages("Cargo.toml")?, packages("peer/desktop/Cargo.toml")?].concat() {
        let wanted = package["dependencies"]
            .as_array()
            .context("dependencies")?
            .iter()
            .filter(|dependency| all || (dependency["kind"].is_null() && dependency["optional"] == false));
        let names = wanted.filter_map(|dependency| dependency["name"].as_str().map(str::to_string)).collect();
        found.insert(package["name"].as_str().context("name")?.to_string(), names);
    }
    Ok(found)
}

#[test]
fn crate_dependencies_match_architecture_doc() -> Result<()> {
    let documented = documented_rules()?;
    let (ordinary, all) = (dependencies(false)?, dependencies(true)?);
    let names = |crates: &BTreeMap<String, _>| crates.keys().cloned().collect::<BTreeSet<_>>();
    let in_document: BTreeSet<String> = documented.keys().cloned().collect();
    assert_eq!(names(&ordinary), in_document, "ARCHITECTURE.md's table and the workspace have different crates");
    for (name, rules) in &documented {
        let own = &ordinary[name];
        for ours in own.iter().filter(|dependency| dependency.starts_with("rockpool-")) {
            let allowed = rules.imports.as_ref().is_none_or(|imports| imports.contains(ours));
            assert!(allowed, "ARCHITECTURE.md does not let {name} import {ours}");
        }
        for third_party in &rules.exclusive {
            assert!(
                all[name].contains(third_party),
                "ARCHITECTURE.md gives {third_party} to {name}, which does not use it"
            );
            let may_name = |other: &String| documented.get(other).is_some_and(|it| it.exclusive.contains(third_party));
            let others = all.iter().find(|(other, theirs)| !may_name(other) && theirs.contains(third_party));
            assert!(
                others.is_none(),
                "{third_party} is reserved for {name}, but {:?} depends on it",
                others.map(|(other, _)| other)
            );
        }
    }
    Ok(())
}

#[test]
fn module_layering_matches_architecture_doc() -> Result<()> {
    let text = std::fs::read_to_string(repository_root().join("ARCHITECTURE.md"))?;
    let (_, section) = text.split_once("\n## Folders\n").context("a section about folders")?;
    let mut wrong = Vec::new();
    let mut crates = 0;
    for line in section.lines().take_while(|line| !line.starts_with("## ")) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let [_, folder, order, exceptions, _] = cells.as_slice() else { continue };
        let Some(folder) = folder.strip_prefix('`').and_then(|folder| folder.strip_suffix("/`")) else { continue };
        let found = Imports::from_sources(&read_crate_sources(&repository_root().join(folder).join("src"))?);
        let violations = Layering::parse(order, exceptions).violations(&found);
        wrong.extend(violations.into_iter().map(|violation| format!("{folder}: {violation}")));
        crates += 1;
    }
    assert!(crates > 0, "ARCHITECTURE.md says nothing about folders");
    assert!(wrong.is_empty(), "the code differs from ARCHITECTURE.md:\n{}", wrong.join("\n"));
    Ok(())
}

/// The table of import cycles in ARCHITECTURE.md has one row per folder: the number of files in the folder's cycles,
/// and the reason for them.
#[test]
fn import_cycles_match_architecture_doc() -> Result<()> {
    let text = std::fs::read_to_string(repository_root().join("ARCHITECTURE.md"))?;
    let rows = |title: &str| -> Vec<Vec<&str>> {
        let section = text.lines().skip_while(|line| *line != title).skip(1).take_while(|line| !line.starts_with('#'));
        let rows = section.filter_map(|line| line.strip_prefix("| `"));
        rows.map(|row| row.split('|').map(|cell| cell.trim().trim_end_matches('`')).collect()).collect()
    };
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for folder in rows("## Crates").iter().map(|row| row[0]).filter(|it| !it.starts_with("tests/") && *it != "bench/") {
        for cycle in find_cycles(&read_crate_sources(&repository_root().join(folder).join("src"))?) {
            let files = found.entry(format!("{folder}src/{}", common_folder(&cycle))).or_default();
            files.extend(cycle.into_iter().map(str::to_owned));
        }
    }
    let documented = rows("## Cycles");
    let (mut expected, mut details) = (Vec::new(), Vec::new());
    for (folder, files) in &found {
        let reason = documented.iter().find(|row| row[0] == folder).map_or("", |row| row[2]);
        expected.push(format!("| `{folder}` | {} | {reason} |", files.len()));
        details.push(format!("{folder}: {}", files.join(", ")));
    }
    let actual: Vec<_> = documented.iter().map(|row| format!("| `{}` | {} | {} |", row[0], row[1], row[2])).collect();
    assert!(
        actual == expected && documented.iter().all(|row| !row[2].is_empty()),
        "break these import cycles:\n{}\n\nor give a reason for each row under \"Cycles\" in ARCHITECTURE.md:\n{}\n",
        details.join("\n"),
        expected.join("\n"),
    );
    Ok(())
}

#[test]
fn sans_io_crates_have_no_io_dependencies() -> Result<()> {
    let dependencies = dependencies(false)?;
    for name in SANS_IO_CRATES {
        for forbidden in IO_DEPENDENCIES {
            assert!(!dependencies[*name].contains(*forbidden), "{name} is sans-IO and must not use {forbidden}");
        }
    }
    Ok(())
}

#[test]
fn every_dependency_has_a_documented_reason() -> Result<()> {
    let text = std::fs::read_to_string(repository_root().join("docs/decisions/0003-dependencies.md"))?;
    let named: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("| "))
        .filter_map(|line| line.split('|').next())
        .flat_map(|cell| cell.split([',', ' ']))
        .collect();
    for (name, third_party) in dependencies(true)? {
        for third_party in third_party.iter().filter(|dependency| !dependency.starts_with("rockpool-")) {
            assert!(
                named.contains(third_party.as_str()),
                "{name} uses {third_party}: docs/decisions/0003-dependencies.md gives no reason"
            );
        }
    }
    Ok(())
}
