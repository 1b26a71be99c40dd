//! Ends the node if its store is moved, replaced or deleted.
//!
//! The store creates its files by path. It would write them into whatever folder has that path now, such as a restored
//! one, and so damage both. A graceful stop writes too, whereas the store survives a kill at any moment.

use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};

/// Used where the system does not report changes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn start(store: PathBuf) -> io::Result<()> {
    let identify = |folder: Metadata| (folder.dev(), folder.ino());
    let folder = File::open(&store)?;
    let (own, mut changes) = (identify(folder.metadata()?), watch_ancestors(&store).ok());
    let watch = move || {
        // While it is open, no other folder gets its inode number.
        let _folder = folder;
        while fs::metadata(&store)
            .map_or_else(|error| error.kind() != io::ErrorKind::NotFound, |it| identify(it) == own)
        {
            if changes.as_mut().is_none_or(|changes| changes.read(&mut [0; 4_096]).is_err()) {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        tracing::error!("{} was moved or deleted while the node ran; stopping at once", store.display());
        let _ = kill_process(getpid(), Signal::KILL);
        // A container's first process can't kill itself.
        std::process::abort()
    };
    std::thread::Builder::new().name("folder-watch".to_owned()).spawn(watch).map(drop)
}

/// Returns a file that becomes readable when a name changes in a folder on the way to `path`.
#[cfg(target_os = "linux")]
fn watch_ancestors(path: &Path) -> io::Result<File> {
    use rustix::fs::inotify::{CreateFlags, WatchFlags, add_watch, init};
    let changes = init(CreateFlags::CLOEXEC)?;
    for path in [std::path::absolute(path)?, path.canonicalize()?] {
        for folder in path.ancestors().skip(1) {
            add_watch(&changes, folder, WatchFlags::MOVE | WatchFlags::DELETE)?;
        }
    }
    Ok(changes.into())
}

#[cfg(not(target_os = "linux"))]
fn watch_ancestors(_: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}
