//! Keeps the page's unsent input in the home, because a browser's storage is lost when the port changes.
//!
//! ```text
//!   POST   /unsent/POOL           merges entries by version, and returns those that have a value
//!   PUT    /unsent/POOL/ID/PART   stores a part of an entry's bytes
//!   POST   /unsent/POOL/ID/PART   returns that part. A GET would not need the page's secret
//!   DELETE /unsent                removes everything, if the device is logged out
//! ```
//!
//! Only the page reads the values: see `peer/page/unsent/store.ts`.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::extract::{self, DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::routing::{delete, post};
use axum::{Json, Router};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::files::HttpError;
use crate::api::{ApiError, ErrorCode};
use crate::home::HomeFolder;
use crate::private_file;

const FOLDER: &str = "web.unsent";
const ENTRIES_FILE: &str = "entries.json";
/// The maximum size of a part, and of a pool's entries.
const FILE_BYTES_MAX: usize = 16 << 20;
const NAME_BYTES_MAX: usize = 80;
const TOMBSTONES_MAX: usize = 1_000;

/// A last-writer-wins register. Without a value it is a tombstone.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Entry {
    id: String,
    version: u64,
    value: Option<String>,
}

/// A home has one web server, so this lock orders all changes.
type Shared = State<Arc<Mutex<HomeFolder>>>;
type PartName = extract::Path<(String, String, u16)>;

pub(super) fn routes(home: HomeFolder) -> Router {
    Router::new()
        .route("/unsent", delete(clear))
        .route("/unsent/{pool}", post(merge_entries))
        .route("/unsent/{pool}/{id}/{part}", post(read_part).put(write_part))
        .layer(DefaultBodyLimit::max(FILE_BYTES_MAX))
        .with_state(Arc::new(Mutex::new(home)))
}

async fn clear(home: Shared) -> Result<(), HttpError> {
    with_folder(home, |_| Ok(())).await.map(drop)
}

async fn merge_entries(home: Shared, pool: extract::Path<String>, body: Bytes) -> Result<Json<Vec<Entry>>, HttpError> {
    let merged = with_folder(home, move |folder| {
        let changes = serde_json::from_slice(&body).map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
        merge(&child(folder, &pool)?, changes)
    });
    Ok(Json(merged.await?.unwrap_or_default()))
}

async fn write_part(home: Shared, extract::Path((pool, id, part)): PartName, body: Bytes) -> Result<(), HttpError> {
    with_folder(home, move |folder| store_part(&child(folder, &pool)?, &id, part, &body)).await.map(drop)
}

async fn read_part(
    home: Shared,
    extract::Path((pool, id, part)): PartName,
) -> Result<(StatusCode, Vec<u8>), HttpError> {
    let read = with_folder(home, move |folder| {
        if_present(private_file::read(&child(&child(folder, &pool)?, &id)?.join(part.to_string())))
    });
    Ok(read.await?.flatten().map_or((StatusCode::NO_CONTENT, Vec::new()), |bytes| (StatusCode::OK, bytes)))
}

/// Runs `work` on the folder of unsent input. If the device is logged out, removes the folder instead.
async fn with_folder<T: Send + 'static>(
    State(home): Shared,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<Option<T>, HttpError> {
    let done = tokio::task::spawn_blocking(move || {
        let home = home.lock();
        let folder = home.root().join(FOLDER);
        let done = match home.session()? {
            Some(_) => work(&folder).map(Some),
            None => if_present(fs::remove_dir_all(&folder)).map(|_| None),
        };
        done.map_err(|error| {
            let code = if error.kind() == ErrorKind::InvalidInput { ErrorCode::Invalid } else { ErrorCode::Disk };
            ApiError::new(code, format!("cannot keep unsent input in {}: {error}", folder.display()))
        })
    });
    Ok(done.await.map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))??)
}

fn merge(pool: &Path, changes: Vec<Entry>) -> io::Result<Vec<Entry>> {
    let (mut entries, mut is_changed) = (read_entries(pool)?, false);
    for change in changes {
        child(pool, &change.id)?;
        if entries.iter().all(|stored| stored.id != change.id || stored.version < change.version) {
            entries.retain(|stored| stored.id != change.id);
            entries.push(change);
            is_changed = true;
        }
    }
    let (live, tombstones): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| entry.value.is_some());
    if is_changed {
        // Removed parts go first, so that discarding makes room on a full disk.
        for item in if_present(fs::read_dir(pool))?.into_iter().flatten() {
            let path = item?.path();
            if path.is_dir() && !live.iter().any(|entry| path.ends_with(&entry.id)) {
                fs::remove_dir_all(path)?;
            }
        }
        let kept: Vec<_> = tombstones[tombstones.len().saturating_sub(TOMBSTONES_MAX)..].iter().chain(&live).collect();
        replace(pool, ENTRIES_FILE, &serde_json::to_vec(&kept)?)?;
    }
    Ok(live)
}

fn store_part(pool: &Path, id: &str, part: u16, bytes: &[u8]) -> io::Result<()> {
    let is_live = read_entries(pool)?.iter().any(|entry| entry.id == id && entry.value.is_some());
    if is_live { replace(&child(pool, id)?, &part.to_string(), bytes) } else { Ok(()) }
}

fn read_entries(pool: &Path) -> io::Result<Vec<Entry>> {
    let Some(bytes) = if_present(private_file::read(&pool.join(ENTRIES_FILE)))? else { return Ok(Vec::new()) };
    Ok(serde_json::from_slice(&bytes)?)
}

/// Replaces a file atomically and durably.
fn replace(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(ErrorKind::FileTooLarge.into());
    }
    create_folder(folder)?;
    let temporary = folder.join("file.new");
    let mut file = private_file::open(&temporary)?;
    file.set_len(0)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    rockpool_os::rename(temporary, folder.join(name))?;
    rockpool_os::folder::sync_path(folder)
}

fn create_folder(folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.exists()) else { return Ok(()) };
    create_folder(parent)?;
    rockpool_os::private::folder_builder().create(folder)?;
    rockpool_os::folder::sync_path(parent)
}

/// Joins a name from the page to a folder, which it cannot leave.
fn child(folder: &Path, name: &str) -> io::Result<PathBuf> {
    let is_id =
        (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
    if is_id { Ok(folder.join(name)) } else { Err(io::Error::new(ErrorKind::InvalidInput, "not an id")) }
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(id: &str, version: u64, value: Option<&str>) -> Vec<Entry> {
        vec![Entry { id: id.to_owned(), version, value: value.map(str::to_owned) }]
    }

    #[test]
    fn the_first_write_of_a_version_wins_and_nothing_removed_returns() {
        let folder = tempfile::tempdir().unwrap();
        let pool = &folder.path().join("pool");
        merge(pool, entry("a", 2, Some("first"))).unwrap();
        assert_eq!(merge(pool, entry("a", 2, Some("second"))).unwrap(), entry("a", 2, Some("first")));
        store_part(pool, "a", 0, b"bytes").unwrap();
        assert!(pool.join("a/0").exists());
        merge(pool, entry("a", 3, None)).unwrap();
        assert_eq!(merge(pool, entry("a", 2, Some("first"))).unwrap(), []);
        store_part(pool, "a", 1, b"late").unwrap();
        assert!(!pool.join("a").exists());
    }

    #[test]
    fn paths_are_refused_and_a_damaged_file_is_not_replaced() {
        let folder = tempfile::tempdir().unwrap();
        for id in ["", "..", "a/b", ENTRIES_FILE] {
            assert_eq!(merge(folder.path(), entry(id, 2, Some("x"))).unwrap_err().kind(), ErrorKind::InvalidInput);
        }
        fs::write(folder.path().join(ENTRIES_FILE), "[{").unwrap();
        assert!(merge(folder.path(), entry("a", 2, Some("x"))).is_err());
        assert_eq!(fs::read(folder.path().join(ENTRIES_FILE)).unwrap(), b"[{");
    }
}
