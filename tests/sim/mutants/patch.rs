//! Parses a suite's mutants, and patches them into the sources. The header of `engine.txt` describes the format.

use crate::Result;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The environment variable that names the active mutant.
pub(crate) const MUTANT_ENV_VAR: &str = "ROCKPOOL_MUTANT";

/// A list of mutants, with the code that they change and the simulation that must detect them.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum Suite {
    Engine,
    Peer,
}

impl Suite {
    pub(crate) fn list(self) -> &'static str {
        match self {
            Suite::Engine => "engine.txt",
            Suite::Peer => "peer.txt",
        }
    }

    pub(crate) fn kind(self) -> &'static str {
        match self {
            Suite::Engine => "store",
            Suite::Peer => "years",
        }
    }

    /// Returns the folder that the list's paths start from, and each crate's sources within it.
    fn sources(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Suite::Engine => ("engine/core/src", &[""]),
            Suite::Peer => ("peer", &["src", "core/src", "device/src"]),
        }
    }
}

pub(crate) struct Mutant {
    pub(crate) name: String,
    pub(crate) mistake: String,
    /// The mutant's edits, as (file, text to find, replacement).
    edits: Vec<(PathBuf, String, String)>,
}

fn crate_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn load_mutants(suite: Suite) -> Result<Vec<Mutant>> {
    let text = std::fs::read_to_string(crate_dir().join("mutants").join(suite.list()))?;
    let mut mutants: Vec<Mutant> = Vec::new();
    let mut lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    while let Some(line) = lines.next() {
        let syntax_error = || format!("{} has a syntax error at: {line}", suite.list());
        let (head, rest) = line.split_once(": ").ok_or_else(syntax_error)?;
        if let Some(file) = head.strip_prefix("  ") {
            let new = lines.next().and_then(|line| line.strip_prefix("  => ")).ok_or_else(syntax_error)?;
            mutants.last_mut().ok_or_else(syntax_error)?.edits.push((file.into(), rest.into(), new.into()));
        } else {
            mutants.push(Mutant { name: head.into(), mistake: rest.into(), edits: Vec::new() });
        }
    }
    Ok(mutants)
}

/// Returns the source files with all mutants patched in and inline tests removed.
pub(crate) fn patched_sources(suite: Suite, mutants: &[Mutant]) -> Result<BTreeMap<PathBuf, String>> {
    let mut files = BTreeMap::new();
    let (root, crates) = suite.sources();
    for folder in crates {
        read_sources_recursively(&crate_dir().join("../..").join(root), Path::new(folder), &mut files)?;
    }
    let mut mismatches = String::new();
    for Mutant { name, edits, .. } in mutants {
        for (file, old, new) in edits {
            let text = files.entry(file.clone()).or_default();
            let new = new.replace("$ON", &format!("crate::mutant({name:?})")).replace("$IT", old);
            match text.matches(old).count() {
                1 => *text = text.replace(old, &new),
                times => mismatches += &format!("\n  {name}: `{old}` occurs {times} times in {}", file.display()),
            }
        }
    }
    if !mismatches.is_empty() {
        return Err(format!("the sources have changed; update tests/sim/mutants/{}:{mismatches}", suite.list()).into());
    }
    let switch = format!(
        "fn mutant(name: &str) -> bool {{
            static ON: std::sync::OnceLock<String> = std::sync::OnceLock::new();
            ON.get_or_init(|| std::env::var({MUTANT_ENV_VAR:?}).unwrap_or_default()) == name
        }}"
    );
    crates.iter().for_each(|folder| *files.entry(Path::new(folder).join("lib.rs")).or_default() += &switch);
    Ok(files)
}

fn read_sources_recursively(root: &Path, folder: &Path, files: &mut BTreeMap<PathBuf, String>) -> Result<()> {
    for entry in std::fs::read_dir(root.join(folder))? {
        let file = folder.join(entry?.file_name());
        if root.join(&file).is_dir() {
            read_sources_recursively(root, &file, files)?;
        } else {
            let mut text = std::fs::read_to_string(root.join(&file))?;
            if let Some(tests) = text.find("#[cfg(test)]\nmod tests {") {
                // Another attribute may precede the module.
                text.replace_range(tests.., "#[cfg(test)]\nmod tests {}\n");
            }
            files.insert(file, text);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_applies_and_is_conditional() {
        check(Suite::Engine, 25);
        check(Suite::Peer, 8);
    }

    fn check(suite: Suite, count_min: usize) {
        let mutants = load_mutants(suite).unwrap();
        assert!(mutants.len() >= count_min);
        for Mutant { name, edits, .. } in &mutants {
            assert!(!edits.is_empty() && edits.iter().all(|(.., new)| new.contains("$ON")), "{name} has no switch");
        }
        if let Err(error) = patched_sources(suite, &mutants) {
            panic!("{error}");
        }
    }
}
