//! HTTP endpoints for file uploads from the web page and downloads to it.
//!
//! ```text
//!   POST /files/drops                   starts an upload; streams JSON lines: a ticket, progress, the offer
//!   POST /files/drops/TICKET            the next bytes of the upload's concatenated files
//!   POST /files/held/OFFER              lists an offer's locally available files, each with its URL
//!   GET  /files/held/OFFER/NUMBER/TAG   serves one of those files
//! ```
//!
//! No request contains a local path.

mod local_files;
mod uploads;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};

use crate::api::{ApiError, ErrorCode};
use crate::home::HomeFolder;

pub(super) fn routes(home: HomeFolder) -> Router {
    uploads::routes(home.clone()).merge(local_files::routes(home))
}

/// An API error as an HTTP response.
pub(super) struct HttpError(ApiError);

impl HttpError {
    fn new(code: ErrorCode, message: impl Into<String>) -> HttpError {
        HttpError(ApiError::new(code, message))
    }
}

impl From<ApiError> for HttpError {
    fn from(error: ApiError) -> HttpError {
        HttpError(error)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let status = match self.0.code {
            ErrorCode::NotFound => StatusCode::NOT_FOUND,
            ErrorCode::Invalid | ErrorCode::Limit | ErrorCode::Cancelled => StatusCode::BAD_REQUEST,
            ErrorCode::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, Json(self.0)).into_response()
    }
}
