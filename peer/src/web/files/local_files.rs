//! Serves the locally available files of offers to the web page, for `<img>` and `<a download>`.
//!
//! The files' contents and names are untrusted, so no file may become a document of the page's origin. Each is a
//! sandboxed attachment, and gets a media type only if it starts like a raster image.
//!
//! Requests from `<img>` and `<a download>` carry only the cookie, which every loopback server receives, and all
//! members know an offer's id. So each URL ends in a MAC that only this process can compute.

use std::io::{self, Read as _, Seek as _};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use axum::{Json, Router};
use rockpool_device::server::http::ServedFile;
use tokio::io::AsyncReadExt;

use super::HttpError;
use crate::api::{ApiError, ErrorCode, HeldFile, Reply, Request};
use crate::files::open_regular;
use crate::home::{HomeFolder, random};
use crate::local_client::LocalClient;

const CHUNK_BYTES: usize = 256 * 1024;
/// Magic bytes of raster image formats, as offset, bytes and media type.
const RASTER_MAGIC: [(usize, &[u8], &str); 5] = [
    (0, b"\x89PNG\r\n\x1a\n", "image/png"),
    (0, b"\xff\xd8\xff", "image/jpeg"),
    (0, b"GIF8", "image/gif"),
    (8, b"WEBP", "image/webp"),
    (4, b"ftypavi", "image/avif"),
];

struct FileServer {
    home: HomeFolder,
    key: Result<[u8; 32], ApiError>,
}

impl FileServer {
    /// Returns the MAC for an offer's URLs. `blake3::Hash` compares in constant time.
    fn offer_url_mac(&self, offer: &str) -> Result<blake3::Hash, ApiError> {
        Ok(blake3::keyed_hash(&self.key.clone()?, offer.as_bytes()))
    }

    async fn local_files_of_offer(&self, offer: &str) -> Result<Vec<HeldFile>, HttpError> {
        match LocalClient::connect(&self.home)
            .await?
            .request_and_wait(Request::Held { offer: offer.to_owned() }, drop)
            .await?
        {
            Reply::Held(files) => Ok(files),
            _ => Err(not_found_error()),
        }
    }
}

pub(super) fn routes(home: HomeFolder) -> Router {
    Router::new()
        .route("/files/held/{offer}", post(list_files))
        .route("/files/held/{offer}/{number}/{tag}", get(serve_file))
        .with_state(Arc::new(FileServer { home, key: random() }))
}

fn not_found_error() -> HttpError {
    HttpError::new(ErrorCode::NotFound, "no such file is on this device")
}

async fn list_files(
    State(server): State<Arc<FileServer>>,
    Path(offer): Path<String>,
) -> Result<Json<Vec<ServedFile>>, HttpError> {
    let tag = server.offer_url_mac(&offer)?;
    let files = server.local_files_of_offer(&offer).await?.into_iter().enumerate().map(|(number, file)| ServedFile {
        path: file.path,
        bytes: file.bytes,
        url: format!("/files/held/{offer}/{number}/{tag}"),
    });
    Ok(Json(files.collect()))
}

async fn serve_file(
    State(server): State<Arc<FileServer>>,
    Path((offer, number, tag)): Path<(String, usize, String)>,
) -> Result<impl IntoResponse, HttpError> {
    if blake3::Hash::from_hex(tag).ok() != Some(server.offer_url_mac(&offer)?) {
        return Err(not_found_error());
    }
    let HeldFile { place, bytes, .. } =
        server.local_files_of_offer(&offer).await?.into_iter().nth(number).ok_or_else(not_found_error)?;
    let Ok(Ok((file, kind))) = tokio::task::spawn_blocking(move || open_with_media_type(&place)).await else {
        return Err(not_found_error());
    };
    let chunks = futures::stream::try_unfold(tokio::fs::File::from_std(file).take(bytes), |mut file| async move {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        io::Result::Ok((file.read_buf(&mut chunk).await? > 0).then_some((chunk, file)))
    });
    let headers = [
        ("content-type", kind),
        ("content-disposition", "attachment"),
        ("content-security-policy", "sandbox; default-src 'none'"),
        ("x-content-type-options", "nosniff"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ];
    Ok((headers, [("content-length", bytes)], Body::from_stream(chunks)))
}

/// Opens a file and detects the media type to serve it with. Blocking.
fn open_with_media_type(place: &std::path::Path) -> io::Result<(std::fs::File, &'static str)> {
    let (mut file, mut beginning) = (open_regular(place)?, [0; 12]);
    let is_read = file.read_exact(&mut beginning).is_ok();
    file.rewind()?;
    let raster = RASTER_MAGIC.iter().find(|(at, bytes, _)| is_read && beginning[*at..].starts_with(bytes));
    Ok((file, raster.map_or("application/octet-stream", |(.., kind)| kind)))
}
