//! Uploads of files dropped on the web page: they are copied into a [`Spool`], then offered as by `rockpool send`.
//!
//! An upload lasts as long as the page reads its response, so cancelling, closing the page and a browser crash are
//! handled alike.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use axum::Router;
use axum::body::Body;
use axum::extract::{self, DefaultBodyLimit, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::post;
use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use rockpool_device::server::http::{UploadEvent, UploadItem, UploadLine, UploadRequest};
use rockpool_peer_core::names::sanitize_path;
use rockpool_proto::limits::{FILES_PER_OFFER_MAX, MANIFEST_BYTES_MAX};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_stream::wrappers::ReceiverStream;

use super::HttpError;
use crate::api::{ApiError, CaptionedOffer, ErrorCode, Remedy, Reply, ReplyBody, Request};
use crate::files::Spool;
use crate::home::{HomeFolder, random};
use crate::local_client::LocalClient;

/// Maximum number of concurrent uploads. Each page makes one at a time.
const UPLOADS_MAX: usize = 8;
/// Maximum number of request body chunks queued for the disk.
const CHUNKS_QUEUED_MAX: usize = 8;
/// Maximum number of response lines queued for the page. Progress events are dropped when the queue is full.
const LINES_QUEUED_MAX: usize = 64;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

struct Uploads {
    home: HomeFolder,
    /// The channel for each running upload's data, keyed by the ticket that identifies the upload.
    in_progress: Mutex<HashMap<String, mpsc::Sender<Bytes>>>,
}

/// The part of an upload's request that dates its files.
#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct UploadTimes {
    items: Vec<UploadTime>,
}

#[derive(serde::Deserialize)]
struct UploadTime {
    /// A file's modification time, in milliseconds since 1970 UTC.
    modified_ms: Option<i64>,
}

pub(super) fn routes(home: HomeFolder) -> Router {
    Router::new()
        .route("/files/drops", post(begin_upload).layer(DefaultBodyLimit::max(MANIFEST_BYTES_MAX)))
        .route("/files/drops/{ticket}", post(receive_upload_data))
        .with_state(Arc::new(Uploads { home, in_progress: Mutex::default() }))
}

async fn begin_upload(State(uploads): State<Arc<Uploads>>, body: Bytes) -> Result<impl IntoResponse, HttpError> {
    let dropped: UploadRequest = serde_json::from_slice(&body)
        .map_err(|error| HttpError::new(ErrorCode::Invalid, format!("not a list of files: {error}")))?;
    let times: UploadTimes = serde_json::from_slice(&body).unwrap_or_default();
    if dropped.items.len() > FILES_PER_OFFER_MAX {
        return Err(HttpError::new(
            ErrorCode::Limit,
            format!("more than {FILES_PER_OFFER_MAX} files: share them in parts"),
        ));
    }
    let ticket = hex::encode(random::<16>()?);
    let (feeder, chunks) = mpsc::channel(CHUNKS_QUEUED_MAX);
    {
        let mut in_progress = uploads.in_progress.lock();
        if in_progress.len() >= UPLOADS_MAX {
            return Err(HttpError::new(ErrorCode::Limit, "other pages are sharing files: wait for one of them"));
        }
        in_progress.insert(ticket.clone(), feeder);
    }
    let (page, lines) = mpsc::channel::<UploadLine>(LINES_QUEUED_MAX);
    tokio::spawn(async move {
        let offered = spool_and_offer(&uploads.home, &ticket, dropped, chunks, times, &page).await;
        uploads.in_progress.lock().remove(&ticket);
        let _ = page.send(offered.map_or_else(ReplyBody::Error, ReplyBody::Ok).into()).await;
    });
    let lines = ReceiverStream::new(lines).map(|line| serde_json::to_string(&line).map(|text| text + "\n"));
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)))
}

async fn receive_upload_data(
    State(uploads): State<Arc<Uploads>>,
    extract::Path(ticket): extract::Path<String>,
    body: Body,
) -> Result<(), HttpError> {
    let over = || HttpError::new(ErrorCode::NotFound, "no such upload is in progress");
    let feeder = uploads.in_progress.lock().get(&ticket).cloned().ok_or_else(over)?;
    let mut chunks = body.into_data_stream();
    while let Some(chunk) = chunks.next().await {
        let Ok(chunk) = chunk else {
            // Abort the upload, since later bytes would be written at the wrong offset.
            uploads.in_progress.lock().remove(&ticket);
            return Err(over());
        };
        feeder.send(chunk).await.map_err(|_| over())?;
    }
    Ok(())
}

async fn spool_and_offer(
    home: &HomeFolder,
    ticket: &str,
    UploadRequest { pool, to, items, preview }: UploadRequest,
    chunks: mpsc::Receiver<Bytes>,
    times: UploadTimes,
    page: &mpsc::Sender<UploadLine>,
) -> Result<Reply, ApiError> {
    // Use one daemon connection for the whole upload, so that the files cannot be offered in a different pool.
    let mut local = LocalClient::connect(home).await?;
    if !matches!(local.request_and_wait(Request::Status, drop).await?, Reply::Status(open) if open.pool_id == pool) {
        return Err(ApiError::new(ErrorCode::Unavailable, "nothing is shared: another pool is open now"));
    }
    let copying = {
        let (spools, ticket, page) = (home.spools_path(&pool), ticket.to_owned(), page.clone());
        spawn_blocking(move || split_stream_into_files(&spools, &ticket, &items, &times, chunks, &page))
    };
    let copied = unless_disconnected(page, copying).await?.unwrap_or_else(|lost| Err(lost.into()));
    let (spool, paths) = copied.map_err(copy_error)?;
    let request = match (to, preview) {
        (to, Some(preview)) => Request::SendCaptioned(CaptionedOffer::new(paths, to, preview)),
        (Some(to), None) => Request::WhisperFiles { to, paths },
        (None, None) => Request::Send { paths, portable: false },
    };
    let asked = local.request_and_wait(request, |event| drop(page.try_send(ReplyBody::Event(event).into())));
    let offered = unless_disconnected(page, asked).await.and_then(|answer| answer);
    match offered {
        Ok(_) => spool.keep(),
        Err(_) => drop(spawn_blocking(move || drop(spool)).await),
    }
    offered
}

/// Runs `work`, cancelling it if the page disconnects.
async fn unless_disconnected<T>(page: &mpsc::Sender<UploadLine>, work: impl Future<Output = T>) -> Result<T, ApiError> {
    tokio::select! {
        biased;
        () = page.closed() => Err(ApiError::new(ErrorCode::Cancelled, "stopped")),
        done = work => Ok(done),
    }
}

/// Splits the uploaded byte stream into files, and returns the spool and its top-level paths. Blocking.
fn split_stream_into_files(
    spools: &Path,
    ticket: &str,
    items: &[UploadItem],
    times: &UploadTimes,
    mut chunks: mpsc::Receiver<Bytes>,
    page: &mpsc::Sender<UploadLine>,
) -> io::Result<(Spool, Vec<PathBuf>)> {
    let files = items.iter().filter_map(|item| Some((&item.path, item.bytes?)));
    let (total_files, total_bytes) = (files.clone().count(), files.clone().map(|it| it.1).fold(0, u64::saturating_add));
    let spool = Spool::make(spools, ticket, total_bytes)?;
    let mut folders: Vec<_> = items.iter().filter(|item| item.bytes.is_none()).map(|item| &item.path).collect();
    folders.sort();
    folders.into_iter().try_for_each(|path| spool.folder(path).map_err(with_path_context(path)))?;
    let _ = page.try_send(UploadLine::Ticket { ticket: ticket.to_owned() });

    let (mut chunk, mut done_bytes, mut report_at) = (Bytes::new(), 0, Instant::now());
    let mut times = items.iter().zip(&times.items).filter(|(item, _)| item.bytes.is_some()).map(|(_, time)| time);
    for (done_files, (path, size_bytes)) in files.enumerate() {
        let mut file = spool.file(path).map_err(with_path_context(path))?;
        let end = done_bytes + size_bytes;
        while done_bytes < end {
            if chunk.is_empty() {
                chunk = chunks
                    .blocking_recv()
                    .ok_or(io::ErrorKind::UnexpectedEof.into())
                    .map_err(with_path_context(path))?;
            }
            let part = chunk.split_to((end - done_bytes).min(chunk.len() as u64) as usize);
            file.write_all(&part).map_err(with_path_context(path))?;
            done_bytes += part.len() as u64;
            if report_at <= Instant::now() {
                report_at = Instant::now() + PROGRESS_INTERVAL;
                let event = UploadEvent::Copying { done_bytes, total_bytes, done_files, total_files };
                let _ = page.try_send(UploadLine::Progress { event });
            }
        }
        if let Some(ms) = times.next().and_then(|time| u64::try_from(time.modified_ms?).ok())
            && let Some(time) = UNIX_EPOCH.checked_add(Duration::from_millis(ms))
        {
            file.set_modified(time).map_err(with_path_context(path))?;
        }
    }
    let tops = spool.tops()?;
    Ok((spool, tops))
}

fn with_path_context(path: &[String]) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", sanitize_path(path.join("/").as_bytes())))
}

fn copy_error(error: io::Error) -> ApiError {
    let cause = format!("nothing is shared: {error}");
    match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::AlreadyExists => {
            ApiError::new(ErrorCode::Invalid, format!("{cause}. Give it another name"))
        }
        _ => ApiError::new(ErrorCode::Disk, cause)
            .with_remedy(Remedy::OfferInPlace, ". \"rockpool send PATH\" offers files in place, without a copy"),
    }
}
