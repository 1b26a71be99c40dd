//! Who is let in. Loopback keeps out other machines, but neither other users of this one nor the sites that its browser shows.
//!
//! | against | |
//! |---|---|
//! | a site whose name is made to point here | `Host` is this address |
//! | a site that has the browser ask | `Origin` is this address; the cookie is `SameSite=Strict` |
//! | another user | the token, which lies in the home |
//! | who reads the browser's history or the terminal later | a token works once |
//! | a server at another port, to which browsers send the cookie too | a secret in the page's storage, which is one port's |

use std::collections::VecDeque;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{COOKIE, HOST, ORIGIN, SEC_WEBSOCKET_PROTOCOL, SET_COOKIE, UPGRADE};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use parking_lot::Mutex;

use super::ticket::{Secret, Tickets};
use crate::api::ApiError;

/// The WebSocket's subprotocol. A page can set no other header there, so it names its secret as a second one.
pub(super) const PROTOCOL: &str = "rockpool";
const TOKEN: HeaderName = HeaderName::from_static("x-rockpool-token");
const SECRET: HeaderName = HeaderName::from_static("x-rockpool-secret");
/// Browsers that are let in; the next one takes the place of the first.
const BROWSERS_MAX: usize = 32;

const STRANGER: (StatusCode, &str) = (
    StatusCode::UNAUTHORIZED,
    "This browser has not been let in: an address works only once. Run \"rockpool web\", and open the one that it prints.",
);

pub(super) struct Door {
    port: u16,
    tickets: Mutex<Tickets>,
    browsers: Mutex<VecDeque<Browser>>,
}

/// What a token was exchanged for.
#[derive(Clone)]
struct Browser {
    cookie: Secret,
    secret: Secret,
}

impl Door {
    /// All routes: those `inside` for browsers that were let in, those `outside` for any on this machine.
    pub(super) fn around(inside: Router, outside: Router, tickets: Tickets) -> Router {
        let door = Arc::new(Door { port: tickets.port(), tickets: Mutex::new(tickets), browsers: Mutex::default() });
        outside
            .route("/enter", post(enter).with_state(door.clone()))
            .merge(inside.route_layer(from_fn_with_state(door.clone(), only_known)))
            .layer(from_fn_with_state(door, only_here))
    }

    /// By port, so that the pages of two homes don't take each other's.
    fn cookie_prefix(&self) -> String {
        format!("rockpool-{}=", self.port)
    }

    /// The browser whose cookie came along. Others may have set more of that name.
    fn by_cookie(&self, headers: &HeaderMap) -> Option<Browser> {
        let prefix = self.cookie_prefix();
        let cookies = || values(headers, COOKIE).filter_map(|pair| pair.strip_prefix(prefix.as_bytes()));
        self.browsers.lock().iter().find(|browser| cookies().any(|shown| browser.cookie.is(shown))).cloned()
    }

    /// Who is in already keeps what they have, and their other tabs with them; their token is used up all the same.
    fn admit(&self, headers: &HeaderMap) -> Result<Option<Browser>, ApiError> {
        let has_token = self.tickets.lock().redeem(values(headers, TOKEN).next().unwrap_or_default())?;
        let known = self.by_cookie(headers).filter(|browser| browser.shows_secret(headers));
        if known.is_some() || !has_token {
            return Ok(known);
        }
        let (browser, mut browsers) =
            (Browser { cookie: Secret::new()?, secret: Secret::new()? }, self.browsers.lock());
        browsers.push_front(browser.clone());
        browsers.truncate(BROWSERS_MAX);
        Ok(Some(browser))
    }
}

impl Browser {
    fn shows_secret(&self, headers: &HeaderMap) -> bool {
        values(headers, SECRET).chain(values(headers, SEC_WEBSOCKET_PROTOCOL)).any(|shown| self.secret.is(shown))
    }
}

/// The parts of all headers of a name.
fn values(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &[u8]> {
    let whole = headers.get_all(name).into_iter();
    whole.flat_map(|value| value.as_bytes().split(|byte| b",;".contains(byte))).map(<[u8]>::trim_ascii)
}

/// What a browser asks by itself, for a link or a picture, and without saying where from.
fn only_looks(request: &Request) -> bool {
    [Method::GET, Method::HEAD].contains(request.method()) && !request.headers().contains_key(UPGRADE)
}

async fn only_here(State(door): State<Arc<Door>>, request: Request, next: Next) -> Response {
    let host = format!("127.0.0.1:{}", door.port);
    let origin = format!("http://{host}");
    let is_here = request.headers().get(HOST).is_some_and(|named| *named == host)
        && request.headers().get(ORIGIN).map_or(only_looks(&request), |named| *named == origin);
    let mut response = match is_here {
        true => next.run(request).await,
        false => (StatusCode::FORBIDDEN, format!("This is only for the page at {origin}/")).into_response(),
    };
    rockpool_pages::protect(response.headers_mut());
    response
}

async fn only_known(State(door): State<Arc<Door>>, request: Request, next: Next) -> Response {
    let browser = door.by_cookie(request.headers());
    match browser.is_some_and(|browser| browser.shows_secret(request.headers()) || only_looks(&request)) {
        true => next.run(request).await,
        false => STRANGER.into_response(),
    }
}

async fn enter(State(door): State<Arc<Door>>, headers: HeaderMap) -> Response {
    match door.admit(&headers) {
        Ok(Some(Browser { cookie, secret })) => {
            let cookie = format!("{}{}; Path=/; HttpOnly; SameSite=Strict", door.cookie_prefix(), cookie.text());
            ([(SET_COOKIE, cookie)], axum::Json(serde_json::json!({ "secret": secret.text() }))).into_response()
        }
        Ok(None) => STRANGER.into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.message).into_response(),
    }
}
