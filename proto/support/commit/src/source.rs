//! Finds the commit of a source tree.
//!
//! Git's files are read directly: `cargo install --git` does not need the `git` program, so it may be missing.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const ABBREVIATED_LENGTH: usize = 7;
const ARCHIVE_FILE: &str = "proto/support/commit/archive-commit";

/// The Git commit that `--version` shows, and the files that it was read from.
pub(crate) struct Commit {
    pub(crate) name: String,
    /// Existing files, of which at least one changes or disappears when `HEAD` moves.
    pub(crate) inputs: Vec<PathBuf>,
}

/// The commit of the tree at `root`. Repositories further up are ignored: an archive may be unpacked inside another project.
pub(crate) fn find(root: &Path, explicit: Option<&str>) -> Commit {
    if let Some(text) = explicit.map(str::trim).filter(|text| !text.is_empty()) {
        return Commit { name: abbreviate(text).unwrap_or_else(|| text.to_owned()), inputs: Vec::new() };
    }
    let mut inputs = Vec::new();
    let name = head(root, &mut inputs).or_else(|| abbreviate(&read(root.join(ARCHIVE_FILE), &mut inputs)?));
    Commit { name: name.unwrap_or_else(|| "unknown".to_owned()), inputs }
}

fn head(root: &Path, inputs: &mut Vec<PathBuf>) -> Option<String> {
    let mut git_dir = root.join(".git");
    if git_dir.is_file() {
        git_dir = root.join(read(git_dir, inputs)?.strip_prefix("gitdir: ")?);
    }
    // A worktree has its own HEAD and shares the branches.
    let common_dir = git_dir.join(read(git_dir.join("commondir"), inputs).unwrap_or_default());
    let head = read(git_dir.join("HEAD"), inputs)?;
    let Some(branch) = head.strip_prefix("ref: ") else { return abbreviate(&head) };
    if let Some(hash) = read(common_dir.join(branch), inputs).as_deref().and_then(abbreviate) {
        return Some(hash);
    }

    // The branch has no ref file until the next commit creates it, and Cargo cannot watch a missing file. Watch the
    // reflog or the index instead, which change with that commit.
    let witnesses = [git_dir.join("logs/HEAD"), git_dir.join("index")];
    inputs.extend(witnesses.into_iter().find(|path| path.is_file()));
    let packed = read(common_dir.join("packed-refs"), inputs).unwrap_or_default();
    if let Some((hash, _)) = packed.lines().filter_map(|line| line.split_once(' ')).find(|(_, name)| *name == branch) {
        return abbreviate(hash);
    }

    // Other ways to store references, such as reftable, are left to Git.
    let tables = [&git_dir, &common_dir].map(|folder| folder.join("reftable/tables.list"));
    inputs.extend(tables.into_iter().filter(|path| path.is_file()));
    let output = Command::new("git").arg("--git-dir").arg(&git_dir).args(["rev-parse", "HEAD"]).output().ok()?;
    abbreviate(String::from_utf8_lossy(&output.stdout).trim())
}

fn read(path: PathBuf, inputs: &mut Vec<PathBuf>) -> Option<String> {
    let text = fs::read_to_string(&path).ok()?;
    inputs.push(path);
    Some(text.trim().to_owned())
}

/// Abbreviates a full SHA-1 or SHA-256 commit hash; `None` for any other text.
fn abbreviate(hash: &str) -> Option<String> {
    let is_hash = matches!(hash.len(), 40 | 64) && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| hash[..ABBREVIATED_LENGTH].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn git(folder: &Path, arguments: &[&str]) -> String {
        let output = Command::new("git")
            .current_dir(folder)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .args(["-c", "user.name=test", "-c", "user.email=test@example.org"])
            .args(arguments)
            .output()
            .expect("git is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn commit(folder: &Path) -> String {
        git(folder, &["commit", "--allow-empty", "--message", "test"]);
        git(folder, &["rev-parse", "HEAD"])[..7].to_owned()
    }

    /// A repository with this crate's `git archive` setup, and its commit.
    fn repository() -> (tempfile::TempDir, String) {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        fs::create_dir_all(root.join("proto/support/commit")).unwrap();
        fs::write(root.join("proto/support/commit/.gitattributes"), include_str!("../.gitattributes")).unwrap();
        fs::write(root.join(ARCHIVE_FILE), "$Format:%H$\n").unwrap();
        git(root, &["init"]);
        git(root, &["add", "."]);
        let hash = commit(root);
        (folder, hash)
    }

    fn assert_next_commit_is_noticed(root: &Path) {
        let inputs = find(root, None).inputs;
        let contents = || inputs.iter().map(|path| fs::read(path).ok()).collect::<Vec<_>>();
        let before = contents();
        assert!(before.iter().all(Option::is_some), "{inputs:?}");
        let hash = commit(root);
        assert_ne!(contents(), before, "none of {inputs:?} changed");
        assert_eq!(find(root, None).name, hash);
    }

    #[test]
    fn follows_loose_packed_and_detached_heads() {
        let (folder, _) = repository();
        let root = folder.path();
        assert_next_commit_is_noticed(root);
        let hash = commit(root);
        git(root, &["pack-refs", "--all"]);
        assert_eq!(find(root, None).name, hash);
        assert_next_commit_is_noticed(root);
        git(root, &["checkout", "--detach"]);
        assert_next_commit_is_noticed(root);
    }

    #[test]
    fn a_worktree_has_its_own_commit() {
        let (folder, first) = repository();
        git(folder.path(), &["worktree", "add", "other"]);
        assert_next_commit_is_noticed(&folder.path().join("other"));
        assert_eq!(find(folder.path(), None).name, first);
    }

    #[test]
    fn an_archive_keeps_its_commit_inside_another_repository() {
        let (folder, archived) = repository();
        let root = folder.path();
        git(root, &["archive", "--prefix=unpacked/", "--output=source.tar", "HEAD"]);
        assert!(Command::new("tar").current_dir(root).args(["xf", "source.tar"]).status().unwrap().success());
        assert_ne!(commit(root), archived);
        assert_eq!(find(&root.join("unpacked"), None).name, archived);
    }

    #[test]
    fn the_variable_wins_and_a_plain_copy_is_unknown() {
        let (folder, hash) = repository();
        let root = folder.path();
        assert_eq!(find(root, Some("build-17")).name, "build-17");
        assert_eq!(find(root, Some(&"ab".repeat(20))).name, "abababa");
        assert_eq!(find(root, Some("")).name, hash);
        fs::remove_dir_all(root.join(".git")).unwrap();
        assert_eq!(find(root, None).name, "unknown");
    }
}
