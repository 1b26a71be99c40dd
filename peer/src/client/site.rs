//! Finds a cluster by its `https://` address alone. The site's certificate vouches for the fingerprint, this once.

use std::str::FromStr;
use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, Uri, header};
use hyper_util::rt::TokioIo;
use rockpool_device::client::ServerAddress;
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use tokio_util::task::AbortOnDropHandle;

use super::authority::fetch_authority;
use super::dial::{connector, server_name};
use crate::api::{ApiError, ErrorCode};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);
const BODY_BYTES_MAX: usize = 4_096;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// A cluster's address as a user may give it.
pub(crate) enum GivenAddress {
    Pinned(ServerAddress),
    /// The `HOST:PORT` of its web app.
    Site(String),
}

#[derive(serde::Deserialize)]
struct ClusterJson {
    address: String,
    fingerprint: String,
}

impl FromStr for GivenAddress {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        // A link with a damaged fingerprint must not pass for one without.
        let uri = rockpool_text::trim(text).parse::<Uri>().ok().filter(|_| !text.contains('#'));
        let site = uri.filter(|uri| uri.scheme_str() == Some("https") && uri.path() == "/" && uri.query().is_none());
        let site = site.and_then(|uri| Some(format!("{}:{}", uri.host()?, uri.port_u16().unwrap_or(443))));
        text.parse().map(GivenAddress::Pinned).or_else(|error| site.map(GivenAddress::Site).ok_or(error))
    }
}

impl GivenAddress {
    pub(crate) async fn resolve(self) -> Result<ServerAddress, ApiError> {
        let site = match self {
            GivenAddress::Pinned(address) => return Ok(address),
            GivenAddress::Site(site) => site,
        };
        let fetched = tokio::time::timeout(REQUEST_TIMEOUT, Box::pin(fetch(&site))).await;
        let named = fetched.unwrap_or_else(|_| Err("no answer in time".into())).map_err(|why| {
            let text = format!(
                "no cluster can be verified at https://{site} ({why}). Check the name, or give an invite or the cluster's \
                 rockpool:// address"
            );
            ApiError::new(ErrorCode::Unavailable, text)
        })?;
        // A node of an earlier release serves only browsers there.
        let at_site = ServerAddress { address: site, ..named.clone() };
        Ok(if at_site == named || fetch_authority(&at_site).await.is_ok() { at_site } else { named })
    }
}

async fn fetch(site: &str) -> Result<ServerAddress, AnyError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rockpool_os::network::trusted_certificates());
    let verifier =
        WebPkiServerVerifier::builder_with_provider(roots.into(), rustls::crypto::ring::default_provider().into())
            .build()?;
    let socket = rockpool_os::connect_via_proxy(site, CONNECT_TIMEOUT).await?;
    let stream = connector(verifier, b"http/1.1").connect(server_name(site)?, socket).await?;
    let (mut requests, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let request = Request::get("/cluster.json").header(header::HOST, site.strip_suffix(":443").unwrap_or(site));
    let (head, body) = requests.send_request(request.body(String::new())?).await?.into_parts();
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await.unwrap_or_default().to_bytes();
    let ClusterJson { address, fingerprint } =
        serde_json::from_slice(&body).map_err(|_| format!("another web server answers, with {}", head.status))?;
    Ok(format!("rockpool://{address}/#{fingerprint}").parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_site_goes_without_a_fingerprint() {
        let is_site = |rest| matches!(format!("https://a.example/{rest}").parse(), Ok(GivenAddress::Site(_)));
        assert_eq!(["", "3b45", "?cluster=3b45", "#3b45"].map(is_site), [true, false, false, false]);
    }
}
