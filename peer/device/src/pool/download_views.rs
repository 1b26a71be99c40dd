//! Converts the download manager's list rows and errors to those of the local API.

use rockpool_peer_core::downloads::{Destination, Listing, RequestError, Status};
use rockpool_peer_core::names::sanitize_file_name;

use super::transfers;
use crate::api::{
    Allowed, ApiError, DownloadState, ErrorCode, ListedDownload, PartialDownloadView, ProgressView, Remedy,
};

/// Returns a row of the download list. `progress` is the download's latest progress, if it is running.
pub(super) fn listed(row: Listing<'_>, progress: Option<&ProgressView>, skipped_bytes: u64) -> ListedDownload {
    let Listing { root, record, status, done_bytes, seeders } = row;
    let (state, bytes_per_second) = match status {
        Status::Running => (DownloadState::Running, progress.map_or(0, |it| it.bytes_per_second as u64)),
        Status::Waiting => (DownloadState::Waiting, 0),
        Status::Stopped => (DownloadState::Stopped, 0),
        Status::Failed => (DownloadState::Failed, 0),
        Status::Finished => (DownloadState::Finished, record.bytes_per_second),
    };
    let PartialDownloadView { to, allow } = partial(record.destination.clone());
    ListedDownload {
        offer: root.to_string(),
        name: sanitize_file_name(record.name.as_bytes()),
        state,
        failure: record.failure.clone(),
        to,
        allow,
        done_bytes,
        total_bytes: record.total_bytes().saturating_sub(skipped_bytes),
        began_ms: record.began_ms,
        bytes_per_second: Some(bytes_per_second).filter(|speed| *speed > 0),
        seeders,
    }
}

pub(super) fn partial(Destination { folder, hidden, executable }: Destination) -> PartialDownloadView {
    PartialDownloadView { to: folder, allow: Allowed { hidden, executable } }
}

pub(super) fn mirror_busy_error(folder: &std::path::Path) -> ApiError {
    let text = format!("the mirror is still fetching it: wait for that. What has arrived is in {}", folder.display());
    ApiError::new(ErrorCode::Invalid, text)
}

pub(super) fn error(error: RequestError<ApiError>) -> ApiError {
    use ErrorCode::{Ambiguous, Cancelled, Disk, Invalid, NotFound};
    match error {
        RequestError::OwnOffer => ApiError::new(Invalid, "this device offers it itself: its files are here already"),
        RequestError::OtherFolder(to) => {
            let text = format!("it is being downloaded into {}: wait for that, or cancel it", to.display());
            ApiError::new(Invalid, text)
        }
        RequestError::OptionsDiffer(root) => {
            let id = &root.to_string()[..12];
            let text = format!(
                "it was begun without --hidden or --executable, and goes on like that. Get it without them; or throw away \
                 what has come, and begin anew: rockpool cancel {id} --discard"
            );
            let cause = "it was begun without hidden or executable files, and goes on like that";
            ApiError::new(Invalid, text).with_cause(cause, Remedy::DiscardDownload)
        }
        RequestError::SelectionDiffers(root) => {
            let id = &root.to_string()[..12];
            ApiError::new(Invalid, format!("other files of {id} are being downloaded: wait for that, or cancel it"))
        }
        RequestError::Stopped => transfers::paused_error(),
        RequestError::Discarded => ApiError::new(Cancelled, "stopped, and incomplete files were deleted"),
        RequestError::Deleted => ApiError::new(Cancelled, "the download was deleted"),
        RequestError::Abandoned => ApiError::new(Cancelled, "the request was aborted"),
        RequestError::NotRunning => ApiError::new(NotFound, "no such download is under way"),
        RequestError::NotBegun => ApiError::new(NotFound, "no such download was begun"),
        RequestError::Ambiguous => ApiError::new(Ambiguous, "several downloads match this id prefix"),
        RequestError::FolderMissing(to) => ApiError::new(Disk, format!("{} is not accessible", to.display())),
        RequestError::Failed(reason) => transfers::failure_error(&reason),
        RequestError::Driver(error) => error,
    }
}
