//! What plain HTTP gets at a port with TLS: a redirect, or the page that walks a browser through trusting the LAN CA.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use rustls_pki_types::CertificateDer;

use crate::config::WebUrl;

pub(super) fn respond(path: &str, url: &WebUrl, authority: Option<&CertificateDer<'static>>) -> Response {
    let Some(authority) = authority else { return Redirect::temporary(&url.to_string()).into_response() };
    let typed = |kind| [(header::CONTENT_TYPE, kind)];
    let mut response = match path {
        // A host has no character that HTML treats specially.
        "/" => Html(include_str!("page.html").replace("{url}", &url.to_string()).replace("{host}", &url.host))
            .into_response(),
        "/page.js" => (typed("text/javascript"), include_str!("page.js")).into_response(),
        "/page.css" => (typed("text/css"), include_str!("page.css")).into_response(),
        "/rockpool.crt" => (typed("application/x-x509-ca-cert"), authority.to_vec()).into_response(),
        _ => StatusCode::NOT_FOUND.into_response(),
    };
    let policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src https:; frame-ancestors 'none'";
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    response
}

/// Answers the page's test of whether the browser accepts the certificate.
pub(super) fn confirm() -> Response {
    (StatusCode::NO_CONTENT, [("cross-origin-resource-policy", "cross-origin")]).into_response()
}
