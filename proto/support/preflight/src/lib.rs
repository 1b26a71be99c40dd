//! Stops `cargo install` early when a tool that builds the web pages is missing.
//!
//! `rockpool-pages` builds the pages during `cargo install`. But Cargo starts with the crates that most others wait
//! for, and would reach `rockpool-pages` last. This crate is a build dependency of `rockpool-proto`, so its check runs
//! much sooner.

mod check;

pub use check::{is_cargo_install, missing_tools};

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::{env, fs, process};

    /// Returns the missing-tool messages for a fake machine that has only `programs`, each of which prints its given
    /// text.
    fn problems(programs: &[(&str, &str)], needs_wasm: bool) -> Vec<String> {
        let folder = env::temp_dir().join(format!("rockpool-preflight-{}", process::id()));
        fs::create_dir(&folder).unwrap();
        for (name, output) in programs {
            fs::write(folder.join(name), format!("#!/bin/sh\necho {output}\n")).unwrap();
            fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        let problems = missing_tools(folder.as_os_str(), needs_wasm);
        fs::remove_dir_all(folder).unwrap();
        problems
    }

    #[test]
    fn each_missing_tool_is_named() {
        let (node, npm, bash) = (("node", "v18.20.4"), ("npm", "9.2.0"), ("bash", "5.2"));
        for (programs, needs_wasm, named) in [
            (&[node, npm, bash][..], false, None),
            (&[npm, bash], false, Some("`node` is missing")),
            (&[("node", "v16.20.2"), npm, bash], false, Some("`node` is v16.20.2")),
            (&[node, bash], false, Some("`npm`")),
            (&[node, npm, bash, ("rustc", "/no/such/folder")], true, Some("wasm32-unknown-unknown")),
            (&[node, npm, bash, ("rustc", "/")], true, None),
            (&[node, npm, bash, ("rustup", "1.28")], true, None),
        ] {
            let problems = problems(programs, needs_wasm);
            assert_eq!(problems.len(), usize::from(named.is_some()), "{programs:?}: {problems:?}");
            assert!(named.is_none_or(|named| problems[0].contains(named)), "{problems:?}");
        }
    }
}
