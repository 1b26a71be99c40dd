//! The built web pages embedded in a binary, and the headers that they are served with.
//!
//! `make web` builds three sites into `.build/pages`. Each is a flat folder with `index.html` and files that have their
//! hash in their names; the tab also has a service worker and a manifest. Large files also exist as `NAME.br` and
//! `NAME.gz`. A binary embeds the sites that it refers to. If it was built without them, it serves an explanation
//! instead.
//!
//! While working on a page, `ROCKPOOL_PAGES_DIR=.build/pages` serves that folder instead, so that no Rust has to be
//! built.

use std::path::Path;

use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Response, StatusCode};

type Files = &'static [(&'static str, &'static [u8])];

include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// The page of `rockpool web`.
pub static PAGE: Site = Site { name: "page", files: PAGE_FILES };
/// The web app with a WebAssembly device inside, which a node serves.
pub static TAB: Site = Site { name: "tab", files: TAB_FILES };
/// The operator's console.
pub static CONSOLE: Site = Site { name: "console", files: CONSOLE_FILES };

/// The response body for a site that was not built.
pub const LEFT_OUT: &str =
    "this program was built without its pages. With Node.js installed, `make build` includes them";

/// The content security policy: no foreign origins, no inline code, no framing.
const POLICY: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; img-src 'self' blob:; \
    media-src blob:; connect-src 'self'; worker-src 'self'; manifest-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

/// The files besides `index.html` whose names stay the same in every build, so that caches must revalidate them.
const UNHASHED_FILES: [&str; 3] = ["service-worker.js", "manifest.webmanifest", "licenses.txt"];

/// The content encodings and their file extensions, best first.
const ENCODINGS: [(&str, &str); 2] = [("br", "br"), ("gzip", "gz")];

/// The files of one website.
pub struct Site {
    name: &'static str,
    files: Files,
}

impl Site {
    /// Returns whether the site was built into this binary.
    pub fn is_built(&self) -> bool {
        self.file("index.html").is_some()
    }

    /// Answers a GET of `path`, which is `/` or `/NAME`, with the request's `headers`.
    pub fn serve(&self, path: &str, headers: &HeaderMap) -> Response<Bytes> {
        let name = path.strip_prefix('/').filter(|name| !name.is_empty()).unwrap_or("index.html");
        let accepted = ENCODINGS.into_iter().filter(|(encoding, _)| accepts(headers, encoding));
        let mut available =
            accepted.filter_map(|(encoding, extension)| Some((encoding, self.file(&format!("{name}.{extension}"))?)));
        let (encoding, packed) = available.next().unzip();
        let (status, kind, bytes) = match packed.or_else(|| self.file(name)) {
            Some(bytes) => (StatusCode::OK, content_type(name), bytes),
            None if self.is_built() => (StatusCode::NOT_FOUND, "text/plain", Bytes::from("there is no such page")),
            None => (StatusCode::NOT_IMPLEMENTED, "text/plain", Bytes::from(LEFT_OUT)),
        };
        let mut response = Response::new(bytes);
        *response.status_mut() = status;
        let mut set = |name, value| response.headers_mut().insert(name, HeaderValue::from_static(value));
        set(header::CONTENT_TYPE, kind);
        set(header::VARY, "accept-encoding");
        if let Some(encoding) = encoding {
            set(header::CONTENT_ENCODING, encoding);
        }
        if status == StatusCode::OK && name != "index.html" {
            set(
                header::CACHE_CONTROL,
                if UNHASHED_FILES.contains(&name) { "no-cache" } else { "max-age=31536000, immutable" },
            );
        }
        protect(response.headers_mut());
        response
    }

    fn file(&self, name: &str) -> Option<Bytes> {
        match std::env::var_os("ROCKPOOL_PAGES_DIR") {
            Some(_) if name.contains('/') => None,
            Some(folder) => std::fs::read(Path::new(&folder).join(self.name).join(name)).ok().map(Bytes::from),
            None => self.files.iter().find(|(known, _)| *known == name).map(|(_, bytes)| Bytes::from_static(bytes)),
        }
    }
}

/// Adds the security headers that every response to a browser carries, unless they are already set.
pub fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

/// Returns whether the request's `Accept-Encoding` names `encoding` with a weight above zero.
fn accepts(headers: &HeaderMap, encoding: &str) -> bool {
    let lines = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|item| {
        let (name, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.split_once('=').and_then(|(_, number)| number.trim().parse::<f32>().ok());
        name.trim().eq_ignore_ascii_case(encoding) && weight.is_some_and(|weight| weight > 0.0)
    })
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript",
        Some("css") => "text/css",
        Some("wasm") => "application/wasm",
        Some("png") => "image/png",
        Some("svg") => "image/svg+xml",
        Some("webmanifest") => "application/manifest+json",
        Some("txt") => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_site_responds_with_an_explanation() {
        let response = Site { name: "none", files: &[] }.serve("/", &HeaderMap::new());
        assert_eq!((response.status(), response.body()), (StatusCode::NOT_IMPLEMENTED, &Bytes::from(LEFT_OUT)));
    }

    #[test]
    fn serves_the_best_accepted_encoding() {
        let site = Site { name: "some", files: &[("a-1.js", b"a"), ("a-1.js.br", b"b"), ("a-1.js.gz", b"z")] };
        for (accepted, encoding, body) in [
            ("gzip, deflate, br, zstd", Some("br"), "b"),
            ("GZIP; q=0.5, br;q=0.0", Some("gzip"), "z"),
            ("brotli, gzip;q=x", None, "a"),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(accepted))]);
            let response = site.serve("/a-1.js", &headers);
            assert_eq!(response.headers().get("content-encoding").map(|it| it.to_str().unwrap()), encoding);
            assert_eq!(response.body(), body);
        }
    }

    #[test]
    fn service_worker_and_manifest_are_revalidated() {
        let files: Files = &[("service-worker.js", b"s"), ("manifest.webmanifest", b"m"), ("a-1.png", b"p")];
        for (path, kind, caching) in [
            ("/service-worker.js", "text/javascript", "no-cache"),
            ("/manifest.webmanifest", "application/manifest+json", "no-cache"),
            ("/a-1.png", "image/png", "max-age=31536000, immutable"),
        ] {
            let response = Site { name: "some", files }.serve(path, &HeaderMap::new());
            assert_eq!(response.headers()["content-type"], kind);
            assert_eq!(response.headers()["cache-control"], caching);
        }
    }

    #[test]
    fn serves_gzip_on_request_and_caches_only_hashed_files() {
        let site = Site { name: "some", files: &[("index.html", b"i"), ("a-1.js", b"a"), ("a-1.js.gz", b"z")] };
        for (path, encodings, status, body, cached) in [
            ("/", "gzip", 200, "i", false),
            ("/a-1.js", "br, gzip", 200, "z", true),
            ("/a-1.js", "gzip;q=0", 200, "a", true),
            ("/../a-1.js", "", 404, "there is no such page", false),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(encodings))]);
            let response = site.serve(path, &headers);
            assert_eq!((response.status().as_u16(), response.body()), (status, &Bytes::from(body)));
            assert_eq!(response.headers()["cache-control"] != "no-store", cached, "{path}");
            assert_eq!(response.headers()["content-security-policy"], POLICY);
        }
    }
}
