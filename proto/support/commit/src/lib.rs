//! [`commit!`] expands to the Git commit being built, for `--version`.
//!
//! This is a macro and not a build script because Cargo recompiles every target of a package, and all that depends on it, when
//! a build script reruns. The files that a macro's output includes are dependencies only of the crate that calls it. Call it
//! from `main.rs`, and a new commit recompiles that file alone.

mod source;

use std::path::PathBuf;

use proc_macro::TokenStream;

/// The commit as a `&'static str`. The first of these that exists:
///
/// 1. the environment variable `ROCKPOOL_COMMIT` (a full hash is abbreviated, other text is used as it is);
/// 2. `HEAD` of the Git checkout or worktree at the workspace root;
/// 3. the hash that `git archive` wrote into `proto/support/commit/archive-commit`;
/// 4. `"unknown"`.
///
/// ```
/// assert!(!rockpool_commit::commit!().is_empty());
/// ```
#[proc_macro]
pub fn commit(_input: TokenStream) -> TokenStream {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let root = package.ancestors().find(|folder| folder.join("Cargo.lock").is_file()).unwrap_or(&package);
    let commit = source::find(root, std::env::var("ROCKPOOL_COMMIT").ok().as_deref());

    // Generate unused constants, so that rustc reports the Git files and environment variables in them to Cargo as
    // dependencies. `PWD` is included because Cargo stores the files' absolute paths: without it, a copied checkout
    // would go on watching the original's repository.
    let variables = ["ROCKPOOL_COMMIT", "PWD"].map(|name| format!("const _: Option<&str> = option_env!({name:?});"));
    let paths = commit.inputs.iter().filter_map(|path| path.to_str());
    let files: Vec<String> = paths.map(|path| format!("const _: &[u8] = include_bytes!({path:?});")).collect();
    let block = format!("{{ {} {} {:?} }}", variables.concat(), files.concat(), commit.name);
    block.parse().expect("string literals are escaped, so the block is valid Rust")
}
