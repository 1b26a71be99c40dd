//! Files whose bytes say which content they are, so that a copy is recognised anywhere.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

/// A file's content, numbered in order of creation.
pub(crate) type Content = usize;
/// Files by their relative paths.
pub(crate) type Tree = BTreeMap<PathBuf, Content>;

/// Sizes differ, so that a change shows however coarse the file system's times are. Some span two chunk groups, and two
/// in a row share most of many, so that one can be the base of the other.
fn bytes_of(content: Content) -> String {
    let shared = "-".repeat(if matches!(content % 12, 5 | 6) { 270_000 } else { 0 });
    format!("{content:07}\n").repeat(content + if content.is_multiple_of(4) { 2_100 } else { 1 }) + &shared
}

pub(crate) fn write(path: &Path, content: Content) -> Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    Ok(fs::write(path, bytes_of(content))?)
}

/// Returns the complete files at or below `root/start`.
pub(crate) fn read(root: &Path, start: &str) -> Tree {
    let (mut tree, mut paths) = (Tree::new(), vec![PathBuf::from(start)]);
    while let Some(path) = paths.pop() {
        if let Ok(entries) = fs::read_dir(root.join(&path)) {
            paths.extend(entries.flatten().map(|entry| path.join(entry.file_name())));
        } else if let Ok(text) = fs::read_to_string(root.join(&path))
            && let Some(content) = text.get(..7).and_then(|number| number.parse().ok())
            && text == bytes_of(content)
            && path.extension().is_none_or(|it| it != "part")
        {
            tree.insert(path, content);
        }
    }
    tree
}
