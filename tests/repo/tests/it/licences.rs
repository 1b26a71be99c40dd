//! Holds the dependencies' licences and sources against each workspace's deny.toml.
//!
//! `make audit` does that too, and looks up advisories, but its tool takes minutes to compile.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use spdx::{Expression, Licensee, ParseMode};

#[derive(Deserialize)]
struct Policy {
    graph: Graph,
    licenses: Licences,
}

#[derive(Deserialize)]
struct Graph {
    targets: Vec<String>,
}

#[derive(Deserialize)]
struct Licences {
    allow: Vec<String>,
    exceptions: Vec<Exception>,
}

#[derive(Deserialize)]
struct Exception {
    #[serde(rename = "crate")]
    name: String,
    allow: Vec<String>,
}

impl Policy {
    fn read(workspace: &Path) -> Result<Policy> {
        Ok(toml::from_str(&fs::read_to_string(workspace.join("deny.toml"))?)?)
    }

    fn allows(&self, name: &str, licence: &str) -> bool {
        let exceptions = self.licenses.exceptions.iter().filter(|it| it.name == name).flat_map(|it| &it.allow);
        let allowed: Vec<_> = exceptions.chain(&self.licenses.allow).map(|it| Licensee::parse(it).unwrap()).collect();
        // Older crates write "MIT/Apache-2.0".
        Expression::parse_mode(licence, ParseMode::LAX)
            .is_ok_and(|expression| expression.evaluate(|needed| allowed.iter().any(|it| it.satisfies(needed))))
    }
}

fn workspaces() -> [PathBuf; 2] {
    ["../..", "../../peer/desktop"].map(|folder| Path::new(env!("CARGO_MANIFEST_DIR")).join(folder))
}

#[test]
fn every_dependency_has_an_allowed_licence() -> Result<()> {
    for workspace in workspaces() {
        let policy = Policy::read(&workspace)?;
        let output = Command::new(env!("CARGO"))
            .args(["tree", "--workspace", "--locked", "--all-features", "--edges=normal,build", "--prefix=none"])
            .arg("--format={l}|{p}")
            .args(policy.graph.targets.iter().map(|target| format!("--target={target}")))
            .current_dir(&workspace)
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let mut crates: BTreeSet<_> =
            str::from_utf8(&output.stdout)?.lines().filter_map(|it| it.split_once('|')).collect();
        assert!(crates.len() > 100, "only {} crates were found", crates.len());
        crates.retain(|(licence, package)| !policy.allows(package.split(' ').next().unwrap_or_default(), licence));
        assert!(crates.is_empty(), "the deny.toml of {} does not allow {crates:#?}", workspace.display());
    }
    Ok(())
}

#[test]
fn copyleft_and_missing_licences_and_borrowed_exceptions_are_refused() -> Result<()> {
    let policy = Policy::read(&workspaces()[0])?;
    for licence in ["", "GPL-3.0-only", "MIT AND GPL-3.0-only", "NCSA"] {
        assert!(!policy.allows("other", licence), "{licence}");
    }
    assert!(policy.allows("other", "GPL-3.0-only OR MIT") && policy.allows("libfuzzer-sys", "NCSA"));
    Ok(())
}

#[test]
fn every_dependency_comes_from_the_same_registry() -> Result<()> {
    let mut sources = BTreeSet::new();
    for workspace in workspaces() {
        let lock: toml::Table = toml::from_str(&fs::read_to_string(workspace.join("Cargo.lock"))?)?;
        let packages = lock["package"].as_array().context("packages")?;
        sources.extend(packages.iter().filter_map(|it| it.get("source")?.as_str().map(str::to_owned)));
    }
    assert!(sources.len() == 1 && sources.iter().all(|it| it.starts_with("registry+")), "{sources:#?}");
    Ok(())
}
