//! `send -` and `get --to -`. Both go through a file in the home: an offer needs its hash before it is made, and a
//! download arrives in any order.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use super::daemon_commands::{absolute_path, unexpected_reply_error};
use super::local_client::LocalClient;
use super::signals::Signals;
use super::{Context, downloads, get, print};
use crate::api::{Allowed, ApiError, ErrorCode, ListedState, OfferedFile, Reply, Request};
use crate::files::Spool;

const COPY_BUFFER_BYTES: usize = 256 * 1024;

/// Copies standard input into a new spool. Returns the spool and the path of its file.
pub(super) async fn spool_stdin(
    context: &Context,
    local: &mut LocalClient,
    name: String,
) -> Result<(Spool, Vec<PathBuf>), ApiError> {
    if io::stdin().is_terminal() {
        return Err(ApiError::new(
            ErrorCode::Invalid,
            "\"-\" reads a file or a pipe, as in: tar c photos | rockpool send -",
        ));
    }
    let spools = context.home.spools_path(&open_pool_id(local).await?);
    let folder = hex::encode(rockpool_device::home::random::<16>()?);
    let home = print::format_path(context.home.root());
    let copy = move || {
        let spool = Spool::make(&spools, &folder, 0)?;
        let mut file = spool.file(&[name])?;
        io::copy(&mut io::stdin().lock(), &mut file)?;
        // The spool is the only copy, and must survive a power cut as the offer does.
        file.sync_all()?;
        [spools.join(folder), spools].iter().try_for_each(|folder| rockpool_os::folder::sync_path(folder))?;
        spool.tops().map(|tops| (spool, tops))
    };
    run_blocking(copy).await.map_err(|error| match error.kind() {
        io::ErrorKind::InvalidInput => ApiError::new(ErrorCode::Invalid, format!("--name: {error}")),
        _ => ApiError::new(
            ErrorCode::Disk,
            format!("nothing is offered: standard input cannot be copied into {home}: {error}"),
        ),
    })
}

async fn open_pool_id(local: &mut LocalClient) -> Result<String, ApiError> {
    match local.request_and_wait(Request::Status, drop).await? {
        Reply::Status(status) => Ok(status.pool_id),
        other => Err(unexpected_reply_error(&other)),
    }
}

/// Writes one file of an offer to standard output.
pub(super) async fn download_to_stdout(context: &Context, offer: String, only: Vec<String>) -> Result<(), ApiError> {
    let invalid = |text: String| Err(ApiError::new(ErrorCode::Invalid, text));
    if context.json || io::stdout().is_terminal() {
        return invalid("--to - writes the file's bytes: pipe or redirect it, and leave out --json".into());
    }
    let mut local = LocalClient::connect(&context.home).await?;
    let page = get::fetch_file_page(context, &mut local, offer, &only, 0).await?;
    let (id, short) = (page.offer.clone(), &page.offer[..12]);
    let ([file], 1) = (&page.files[..], page.total_files) else {
        let count = page.total_files;
        return invalid(format!(
            "--to - needs one file, not {count}. Pick it with --only; see: rockpool offers {short} --files"
        ));
    };
    let mut signals = Signals::new()?;
    let folder = absolute_path(&context.home.pipes_path(&open_pool_id(&mut local).await?).join(&id))?;
    let held = match local.request_and_wait(Request::Held { offer: id.clone() }, drop).await {
        Ok(Reply::Held(held)) => held.into_iter().find(|held| held.path.join("/") == file.path).map(|it| it.place),
        _ => None,
    };
    for path in held.into_iter().chain(find_file(&folder, file.bytes).ok().flatten()) {
        if is_intact(path.clone(), file, &mut signals).await? {
            write_to_stdout(path, file, &mut signals).await?;
            return if folder.exists() { remove_spare_copy(&mut local, id, &folder).await } else { Ok(()) };
        }
    }
    // A device has one download of each content, and this one must not displace the user's. The mirror takes its own back.
    let all = downloads::fetch_all_downloads(&mut local).await?;
    let own = [context.home.mirror_path(""), context.home.pipes_path("")];
    if let Some(other) = all.iter().find(|it| it.offer == id && !own.iter().any(|own| it.to.starts_with(own))) {
        let (to, state) =
            (print::format_path(&other.to), if other.state == ListedState::Finished { "was" } else { "is being" });
        return invalid(format!(
            "it {state} downloaded into {to}. Get the file there, or first run: rockpool downloads delete {short}"
        ));
    }
    let failed = |error: io::Error| ApiError::new(ErrorCode::Disk, format!("{}: {error}", print::format_path(&folder)));
    // Start afresh if an earlier run has left a damaged copy, or has picked another file.
    if all.iter().any(|it| it.offer == id && it.to == folder && it.state == ListedState::Finished) {
        local.request_and_wait(Request::DeleteDownload { offer: id.clone() }, drop).await?;
        crate::files::remove_tree(&folder).map_err(failed)?;
    }
    rockpool_os::private::folder_builder().recursive(true).create(&folder).map_err(failed)?;
    let request =
        Request::GetSelected { offer: id.clone(), to: folder.clone(), allow: Allowed::default(), only, replace: false };
    let download = get::run_download(context, &mut local, id.clone(), request, &mut signals).await?;
    let written = match find_file(&folder, file.bytes).map_err(failed)? {
        _ if download.offer != id => {
            let text = format!("the sender's files changed meanwhile. Get the new version: {:.12}", download.offer);
            Err(ApiError::new(ErrorCode::NotFound, text))
        }
        Some(path) => write_to_stdout(path, file, &mut signals).await,
        None => Err(failed(io::ErrorKind::NotFound.into())),
    };
    remove_spare_copy(&mut local, download.offer, &folder).await?;
    written
}

/// Deletes a pipe's copy unless it is the last known one, as when the mailbox has just given up its own.
async fn remove_spare_copy(local: &mut LocalClient, offer: String, folder: &Path) -> Result<(), ApiError> {
    let all = downloads::fetch_all_downloads(local).await?;
    let Some(copy) = all.iter().find(|it| it.offer == offer && it.to == folder) else { return Ok(()) };
    let is_counted = local.request_and_wait(Request::Held { offer: offer.clone() }, drop).await.is_ok();
    if copy.seeders <= usize::from(is_counted) {
        note!(
            "No other reachable device has it, so a copy stays. To remove that: rockpool downloads delete {offer:.12}"
        );
        return Ok(());
    }
    local.request_and_wait(Request::DeleteDownload { offer }, drop).await?;
    fs::remove_dir_all(folder)
        .map_err(|error| ApiError::new(ErrorCode::Disk, format!("{}: {error}", print::format_path(folder))))
}

async fn is_intact(path: PathBuf, offered: &OfferedFile, signals: &mut Signals) -> Result<bool, ApiError> {
    let hash = move || Ok(blake3::Hasher::new().update_reader(File::open(path)?)?.finalize());
    tokio::select! {
        hash = run_blocking(hash) => Ok(hash.is_ok_and(|it| it.to_hex().as_str() == offered.hash)),
        () = signals.next() => Err(ApiError::new(ErrorCode::Cancelled, "stopped")),
    }
}

fn find_file(folder: &Path, size_bytes: u64) -> io::Result<Option<PathBuf>> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let found = match entry.metadata()? {
            metadata if metadata.is_dir() => find_file(&entry.path(), size_bytes)?,
            metadata => (metadata.len() == size_bytes).then(|| entry.path()),
        };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Copies a local file, and checks its hash on the way. A reader that closes the pipe early is no error.
async fn write_to_stdout(path: PathBuf, offered: &OfferedFile, signals: &mut Signals) -> Result<(), ApiError> {
    let shown = print::format_path(&path);
    let copy = move || {
        let (mut file, mut out) = (File::open(path)?, io::stdout().lock());
        let (mut hasher, mut buffer) = (blake3::Hasher::new(), vec![0; COPY_BUFFER_BYTES]);
        loop {
            match file.read(&mut buffer)? {
                0 => return out.flush().map(|()| hasher.finalize()),
                bytes => {
                    hasher.update(&buffer[..bytes]);
                    out.write_all(&buffer[..bytes])?;
                }
            }
        }
    };
    let copied = tokio::select! {
        copied = run_blocking(copy) => copied,
        () = signals.next() => return Err(ApiError::new(ErrorCode::Cancelled, "stopped; the output is incomplete")),
    };
    match copied {
        Ok(hash) if hash.to_hex().as_str() == offered.hash => Ok(()),
        Ok(_) => Err(ApiError::new(
            ErrorCode::Damaged,
            format!("{shown} has changed, so the output is not the offered file"),
        )),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(ApiError::new(ErrorCode::Disk, format!("the output is incomplete: {error}"))),
    }
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}
