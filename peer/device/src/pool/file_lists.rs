//! Lists an offer's files, and checks the patterns that pick some of them.

use rockpool_peer_core::downloads::{Options, Replace};
use rockpool_peer_core::names::sanitize_for_display;
use rockpool_peer_core::patterns::{MatchPath, Pattern};
use rockpool_peer_core::{Item, ItemKind, Manifest};

use crate::api::{ApiError, ErrorCode, FilePage, LINE_BYTES_MAX, OfferedFile};

pub(super) fn parse_patterns(texts: &[String]) -> Result<Vec<Pattern>, ApiError> {
    Pattern::parse_all(texts).map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))
}

/// Returns the files that `only` picks, with their positions. Fails if a pattern matches no file, or none is left.
pub(super) fn picked_files<'a>(manifest: &'a Manifest, only: &[String]) -> Result<Vec<(u32, &'a Item)>, ApiError> {
    let files = || (0..).zip(manifest.items()).filter(|(_, item)| item.is_file());
    let not_found = |what: String| {
        let id = manifest.root().to_string();
        ApiError::new(ErrorCode::NotFound, format!("{what}. To see the files: rockpool offers {id:.12} --files"))
    };
    let mut unmatched = Vec::from_iter(only.iter().zip(parse_patterns(only)?).filter(|(_, it)| !it.is_negated()));
    for (_, item) in files() {
        if unmatched.is_empty() {
            break;
        }
        let path = MatchPath::new(&item.path);
        unmatched.retain(|(_, pattern)| !pattern.covers(&path, false));
    }
    if let Some((text, _)) = unmatched.first() {
        return Err(not_found(format!("no file of the offer matches {}", sanitize_for_display(text))));
    }
    let skipped = Options::new(only.to_vec(), Replace::default()).skipped_items(manifest);
    let picked = Vec::from_iter(files().filter(|(position, _)| !skipped.contains(position)));
    match picked.is_empty() && !only.is_empty() {
        true => Err(not_found("the patterns leave no file of the offer".into())),
        false => Ok(picked),
    }
}

/// Returns the picked files from position `from` on, as many as fit in one API line.
pub(super) fn page(manifest: &Manifest, only: &[String], from: u32) -> Result<FilePage, ApiError> {
    let picked = picked_files(manifest, only)?;
    let (mut files, mut next, mut line_bytes) = (Vec::new(), None, 0);
    for (position, item) in picked.iter().filter(|(position, _)| *position >= from) {
        let ItemKind::File { size_bytes: bytes, root, .. } = item.kind else { continue };
        if line_bytes > LINE_BYTES_MAX / 2 {
            next = Some(*position);
            break;
        }
        let (path, pattern, executable) = (item.display_path(), exact_pattern(item), item.is_executable());
        let file = OfferedFile { path, pattern, bytes, executable, hash: root.to_string() };
        line_bytes += serde_json::to_vec(&file).map_or(0, |text| text.len());
        files.push(file);
    }
    let (total_files, total_bytes) = (picked.len() as u64, picked.iter().map(|(_, item)| item.size_bytes()).sum());
    Ok(FilePage { offer: manifest.root().to_string(), files, next, total_files, total_bytes })
}

fn exact_pattern(item: &Item) -> String {
    let mut pattern = String::new();
    for name in &item.path {
        pattern.push('/');
        for character in String::from_utf8_lossy(name.as_bytes()).chars() {
            pattern.extend("*?[\\".contains(character).then_some('\\'));
            pattern.push(character);
        }
    }
    pattern
}

#[cfg(test)]
mod tests {
    use rockpool_peer_core::Root;

    use super::*;

    #[test]
    fn pages_list_every_file_once_and_each_files_pattern_picks_it_alone() {
        let kind = ItemKind::File { size_bytes: 1, root: Root::of(b"x"), zero_bytes: 0, mode: 0o644 };
        let item = |number| Item { path: vec!["*".into(), format!("!{number} [a]?\\").as_str().into()], kind };
        let manifest = Manifest::new((0..5_000).map(item).collect()).unwrap();
        let first = page(&manifest, &[], 0).unwrap();
        let second = page(&manifest, &[], first.next.unwrap()).unwrap();
        assert_eq!((first.files.len() + second.files.len(), second.next, first.total_files), (5_000, None, 5_000));
        let file = second.files[7].clone();
        assert_eq!(page(&manifest, std::slice::from_ref(&file.pattern), 0).unwrap().files, [file]);
    }
}
