//! Decides which files a walk leaves out, by the user's patterns and by the ignore files that it meets.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::Path;

use rockpool_peer_core::FileName;
use rockpool_peer_core::patterns::{MatchPath, Pattern, PatternError};
use rockpool_text::{decode_lossy, numbered_lines, trim};

use super::walk_error::WalkError;

const IGNORE_FILE_BYTES_MAX: u64 = 1 << 20;

/// The rules for the folder that is being walked. The user's patterns come first, then the nearest ignore file.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    /// The user's patterns, each with its text until it has matched.
    exclude: Vec<(Pattern, Option<String>)>,
    gitignore: bool,
    skips_ignore_files: bool,
    /// The patterns of the enclosing folders' ignore files, outermost first, each with its folder's depth.
    inherited: Vec<(usize, Pattern)>,
    /// A hash of the path and text of each ignore file that was read.
    ignore_files: BTreeSet<[u8; 32]>,
}

impl Filter {
    pub(crate) fn new(exclude: &[String], gitignore: bool) -> Result<Filter, PatternError> {
        let exclude = Pattern::parse_all(exclude)?.into_iter().zip(exclude.iter().cloned().map(Some)).collect();
        Ok(Filter { exclude, gitignore, ..Filter::default() })
    }

    /// Returns a filter that leaves nothing out, whatever the ignore files say.
    pub(crate) fn keeping_everything() -> Filter {
        Filter { skips_ignore_files: true, ..Filter::default() }
    }

    /// Returns the user's patterns that have matched nothing.
    pub(crate) fn unmatched(&self) -> impl Iterator<Item = &str> {
        self.exclude.iter().filter_map(|(_, text)| text.as_deref())
    }

    /// Returns a hash of the ignore files that the walk has obeyed.
    pub(crate) fn ignore_hash(&self) -> String {
        blake3::hash(Vec::from_iter(self.ignore_files.iter().copied()).as_flattened()).to_string()
    }

    /// Reads the ignore files of a folder whose path in the offer has `depth` names. One that cannot be read is an
    /// error, since going on would offer files that the user meant to keep.
    pub(super) fn enter_folder(&mut self, folder: &Path, depth: usize) -> Result<(), WalkError> {
        if self.skips_ignore_files {
            return Ok(());
        }
        // Notepad and TextEdit add `.txt` to a name without showing it.
        for name in self.gitignore.then_some(".gitignore").into_iter().chain([".rockpoolignore.txt", ".rockpoolignore"])
        {
            let path = folder.join(name);
            // The lookup also fails in a folder that cannot be searched, where no file can be read either.
            if path.symlink_metadata().is_err() {
                continue;
            }
            let unfit = |why: String| WalkError::Unfit { path: path.clone(), why };
            let text = read_text(&path).map_err(|error| unfit(format!("this ignore file cannot be read: {error}")))?;
            self.ignore_files
                .insert(blake3::hash(&[path.as_os_str().as_encoded_bytes(), b"\0", text.as_bytes()].concat()).into());
            for (number, line) in numbered_lines(&text) {
                match Pattern::parse(trim_line(line)) {
                    _ if trim(line).starts_with('#') => {}
                    _ if line.contains(['\0', char::REPLACEMENT_CHARACTER]) => {
                        return Err(unfit(format!("line {number} is not UTF-8 or UTF-16; save the file as UTF-8")));
                    }
                    Ok(pattern) => self.inherited.push((depth, pattern)),
                    Err(PatternError::Empty) => {}
                    Err(error) => return Err(unfit(format!("line {number}: {error}"))),
                }
            }
        }
        Ok(())
    }

    pub(super) fn leave_folder(&mut self, depth: usize) {
        self.inherited.retain(|(of, _)| *of < depth);
    }

    pub(super) fn excludes(&mut self, name: &[FileName], is_folder: bool) -> bool {
        if self.exclude.is_empty() && self.inherited.is_empty() && !self.gitignore {
            return false;
        }
        let path = MatchPath::new(name);
        let inherited = self.inherited.iter().rfind(|(depth, it)| it.matches_below(*depth, &path, is_folder));
        let is_git = self.gitignore && name.last().is_some_and(|name| name.as_bytes() == b".git");
        let mut is_excluded = inherited.map_or(is_git, |(_, pattern)| !pattern.is_negated());
        for (pattern, unmatched) in &mut self.exclude {
            if pattern.matches_below(0, &path, is_folder) || pattern.matches_below(1, &path, is_folder) {
                (is_excluded, *unmatched) = (!pattern.is_negated(), None);
            }
        }
        is_excluded
    }
}

/// Removes surrounding space and invisible marks, except for a last space that is escaped.
fn trim_line(line: &str) -> &str {
    let trimmed = trim(line);
    let Some(start) = line.find(trimmed).filter(|_| trimmed.ends_with('\\')) else { return trimmed };
    if line[start + trimmed.len()..].starts_with(' ') { &line[start..=start + trimmed.len()] } else { trimmed }
}

/// Reads UTF-8 or UTF-16 text, with or without a byte order mark.
fn read_text(path: &Path) -> io::Result<String> {
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("not an ordinary file"));
    }
    let mut bytes = Vec::new();
    if std::fs::File::open(path)?.take(IGNORE_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64
        > IGNORE_FILE_BYTES_MAX
    {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    Ok(decode_lossy(&bytes).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignore_file_reads_the_same_in_every_encoding() {
        let text = "*.log \r\n# a.txt\r\n\r\n  !keep.log\rend\\ \n";
        let utf16 = |bytes: fn(u16) -> [u8; 2], text: &str| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        let folder = tempfile::tempdir().unwrap();
        for text in [text.to_owned(), format!("\u{feff}{text}")] {
            for bytes in [utf16(u16::to_le_bytes, &text), utf16(u16::to_be_bytes, &text), text.into_bytes()] {
                std::fs::write(folder.path().join(".rockpoolignore"), bytes).unwrap();
                let mut filter = Filter::default();
                filter.enter_folder(folder.path(), 1).unwrap();
                let found =
                    ["a.log", "keep.log", "# a.txt", "end "].map(|it| filter.excludes(&["p".into(), it.into()], false));
                assert_eq!(found, [true, false, false, true]);
                filter.leave_folder(1);
                assert!(!filter.excludes(&["q".into(), "a.log".into()], false));
            }
        }
    }
}
