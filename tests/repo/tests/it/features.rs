//! Checks that programs and tests share their compiled dependencies (docs/decisions/0002-one-build.md).

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Result, ensure};

/// Every package that the given kinds of dependency reach, with its features.
fn packages(edges: &str) -> Result<BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--workspace", "--locked", "--prefix", "none", "--format", "{p} {f}", "--edges", edges])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.lines().map(|line| line.replace(" (*)", "")).collect())
}

#[test]
fn tests_enable_no_further_features_in_the_programs_dependencies() -> Result<()> {
    let (programs, tests) = (packages("normal,build")?, packages("normal,build,dev")?);
    assert!(programs.iter().any(|package| package.starts_with("tokio ")));
    // `cargo tree` may omit a build dependency that it has shown as a normal one, so a missing line alone proves nothing.
    let package = |line: &String| line.rsplit_once(' ').map(|(package, _)| package.to_owned());
    let changed: BTreeSet<_> = tests.difference(&programs).map(package).collect();
    let compiled_twice: Vec<_> = programs.difference(&tests).filter(|line| changed.contains(&package(line))).collect();
    assert!(compiled_twice.is_empty(), "enable the tests' features in tests/e2e/Cargo.toml: {compiled_twice:?}");
    Ok(())
}
