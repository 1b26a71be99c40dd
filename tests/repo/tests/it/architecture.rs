//! Enforces tests/repo/architecture.toml: which workspace crates each crate may import, which third-party crates are
//! reserved for it, and the layering of modules within the larger crates.

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::layering::{Imports, Layering, read_crate_sources, tokenize_rust};

/// A crate's entry in architecture.toml, which explains the fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CrateRules {
    imports: String,
    reserved: String,
    sans_io: bool,
    layers: Option<String>,
    exceptions: String,
}

fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn crate_rules() -> Result<BTreeMap<String, CrateRules>> {
    Ok(toml::from_str(include_str!("../../architecture.toml"))?)
}

fn items(list: &str) -> BTreeSet<&str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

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

fn all_packages() -> Result<Vec<Value>> {
    Ok([packages("Cargo.toml")?, packages("peer/desktop/Cargo.toml")?].concat())
}

/// Maps each package to its dependencies. Unless `all` is set, skips dev, build and optional dependencies.
fn dependencies(all: bool) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut found = BTreeMap::new();
    for package in all_packages()? {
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
fn crates_import_only_what_they_may() -> Result<()> {
    let crates = crate_rules()?;
    let (ordinary, all) = (dependencies(false)?, dependencies(true)?);
    assert_eq!(Vec::from_iter(ordinary.keys()), Vec::from_iter(crates.keys()), "architecture.toml lists other crates");
    for (name, rules) in &crates {
        for ours in ordinary[name].iter().filter_map(|dependency| dependency.strip_prefix("rockpool-")) {
            let allowed = rules.imports == "any" || items(&rules.imports).contains(ours);
            assert!(allowed, "architecture.toml does not let {name} import {ours}");
        }
        for third_party in items(&rules.reserved) {
            assert!(all[name].contains(third_party), "{third_party} is reserved for {name}, which does not use it");
            // The API check names every type that a released signature does.
            for (other, theirs) in all.iter().filter(|(other, _)| *other != "rockpool-api") {
                let allowed = !theirs.contains(third_party) || items(&crates[other].reserved).contains(third_party);
                assert!(allowed, "{third_party} is reserved for {name}, but {other} depends on it");
            }
        }
    }
    Ok(())
}

#[test]
fn modules_import_only_lower_layers() -> Result<()> {
    let packages = all_packages()?;
    let (mut wrong, mut layered) = (Vec::new(), 0);
    for (name, rules) in crate_rules()? {
        let Some(layers) = &rules.layers else { continue };
        let package = packages.iter().find(|package| package["name"] == name).with_context(|| name.clone())?;
        let manifest = Path::new(package["manifest_path"].as_str().context("manifest_path")?);
        let found = Imports::from_sources(&read_crate_sources(&manifest.with_file_name("src"))?);
        let violations = Layering::parse(layers, &rules.exceptions).violations(&found);
        wrong.extend(violations.into_iter().map(|violation| format!("{name}: {violation}")));
        layered += 1;
    }
    assert!(layered > 0, "architecture.toml has no layers");
    assert!(wrong.is_empty(), "the code differs from architecture.toml:\n{}", wrong.join("\n"));
    Ok(())
}

/// An event without a target has its own crate's name, and `--log rockpool_sqlnode=debug` would miss it.
#[test]
fn log_events_in_the_nodes_crates_name_their_target() -> Result<()> {
    let mut events = 0;
    for folder in ["sqlnode/server", "sqlnode/control"] {
        for (file, text) in read_crate_sources(&repository_root().join(folder))? {
            for tokens in tokenize_rust(&text).windows(4) {
                if let ["error" | "warn" | "info" | "debug" | "trace", "!", "(", first] = tokens {
                    assert_eq!(*first, "target", "{folder}/{file}: begin the event with `target: log_target!()`");
                    events += 1;
                }
            }
        }
    }
    assert!(events > 20, "only {events} events were found");
    Ok(())
}

#[test]
fn sans_io_crates_have_no_io_dependencies() -> Result<()> {
    let dependencies = dependencies(false)?;
    for (name, _) in crate_rules()?.iter().filter(|(_, rules)| rules.sans_io) {
        for forbidden in IO_DEPENDENCIES {
            assert!(!dependencies[name].contains(*forbidden), "{name} is sans-IO and must not use {forbidden}");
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
