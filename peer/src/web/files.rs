//! Files between the page and this machine.
//!
//! ```text
//!   POST /files/drops                   what was dropped; answered in lines: a ticket, progress, the offer
//!   POST /files/drops/TICKET            the next bytes of its files, back to back
//!   POST /files/held/OFFER              the files of an offer that are here, each with its address
//!   GET  /files/held/OFFER/NUMBER/TAG   one of them
//! ```
//!
//! No request names a place on the disk.

mod drops;
mod held;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};

use crate::api::{ApiError, ErrorCode};
use crate::home::HomeFolder;

pub(super) fn routes(home: HomeFolder) -> Router {
    drops::routes(home.clone()).merge(held::routes(home))
}

/// A refusal as HTTP says it.
struct Refused(ApiError);

impl Refused {
    fn new(code: ErrorCode, message: impl Into<String>) -> Refused {
        Refused(ApiError::new(code, message))
    }
}

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Refused {
        Refused(error)
    }
}

impl IntoResponse for Refused {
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
