//! Decides what "Open" and "Show in folder" do with a download. Its paths come from the daemon, never from the page.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::json;

use crate::error::{Error, Result};
use crate::ipc::OfferId;
use crate::local_api::Connection;

/// The files that "Open" hands to another program. Anything else might be run or installed, so it is only shown.
const OPENED_EXTENSIONS: &str = "txt md csv pdf epub rtf odt ods odp odg docx xlsx pptx ics vcf \
    jpg jpeg png gif webp avif heic bmp tif tiff mp3 m4a aac ogg oga opus flac wav mp4 m4v mov mkv webm avi ogv \
    zip 7z tar gz tgz bz2 xz zst";
/// The most items that the file manager is asked to select.
const SELECTED_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    Open,
    ShowInFolder,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Opens a file or a folder with its default program.
    Open(PathBuf),
    /// Selects files and folders in the file manager.
    Select(Vec<PathBuf>),
    /// Selects a file that "Open" does not open.
    SelectInstead(PathBuf),
}

#[derive(Deserialize)]
struct HeldFile {
    /// The file's path within the offer.
    path: Vec<String>,
    place: PathBuf,
}

#[derive(Deserialize)]
struct Download {
    offer: OfferId,
    to: PathBuf,
}

pub(crate) fn find_action(socket: &Path, offer: &OfferId, intent: Intent) -> Result<Action> {
    let mut daemon = Connection::open(socket)?;
    let held = daemon.ask::<Vec<HeldFile>>(json!({ "kind": "held", "offer": offer }));
    if let Some(action) = held.as_ref().ok().and_then(|files| choose_action(files, intent)) {
        return Ok(action);
    }
    // The daemon names no files once one of them was moved or edited. Their folder is still known.
    let mut after = None;
    loop {
        let page: Vec<Download> = daemon.ask(json!({ "kind": "downloads", "after": after }))?;
        if let Some(download) = page.iter().find(|download| download.offer == *offer && download.to.is_dir()) {
            return Ok(Action::Open(download.to.clone()));
        }
        after = page.into_iter().next_back().map(|download| download.offer);
        if after.is_none() {
            return Err(Error::unavailable("this download's folder was moved or deleted"));
        }
    }
}

fn choose_action(files: &[HeldFile], intent: Intent) -> Option<Action> {
    let top = |file: &HeldFile| Some(file.place.ancestors().nth(file.path.len().checked_sub(1)?)?.to_owned());
    let tops: BTreeSet<PathBuf> = files.iter().filter_map(top).collect();
    let mut tops: Vec<PathBuf> = tops.into_iter().take(SELECTED_MAX).collect();
    Some(match (intent, tops.len()) {
        (_, 0) => return None,
        (Intent::Open, 1) if files[0].path.len() > 1 || is_safe_to_open(&tops[0]) => Action::Open(tops.remove(0)),
        (Intent::Open, 1) => Action::SelectInstead(tops.remove(0)),
        _ => Action::Select(tops),
    })
}

fn is_safe_to_open(file: &Path) -> bool {
    file.extension().is_some_and(|found| OPENED_EXTENSIONS.split(' ').any(|known| found.eq_ignore_ascii_case(known)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn action(paths: &[&str], intent: Intent) -> Option<Action> {
        let held = |path: &&str| HeldFile {
            path: path.split('/').map(str::to_owned).collect(),
            place: Path::new("/in").join(path),
        };
        choose_action(&paths.iter().map(held).collect::<Vec<_>>(), intent)
    }

    #[test]
    fn opens_documents_and_folders() {
        assert_eq!(action(&["a.JPG"], Intent::Open), Some(Action::Open("/in/a.JPG".into())));
        assert_eq!(action(&["trip/day/run.sh", "trip/b"], Intent::Open), Some(Action::Open("/in/trip".into())));
    }

    #[test]
    fn only_shows_what_might_run() {
        for name in
            ["a.desktop", "a.pdf.sh", "a.deb", "a.jar", "a.html", "a.svg", "a.docm", "a", "a.", ".txt", "a.txt "]
        {
            assert_eq!(action(&[name], Intent::Open), Some(Action::SelectInstead(Path::new("/in").join(name))));
        }
    }

    #[test]
    fn selects_the_top_items() {
        assert_eq!(action(&["a.txt"], Intent::ShowInFolder), Some(Action::Select(vec!["/in/a.txt".into()])));
        let both = Some(Action::Select(vec!["/in/a".into(), "/in/b.txt".into()]));
        assert_eq!(action(&["a/1", "a/2", "b.txt"], Intent::Open), both);
        assert_eq!(action(&[], Intent::Open), None);
    }
}
