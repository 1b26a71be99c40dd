//! The HTTP client for push services: HTTP/1.1, with the operating system's trusted certificates, without redirects.

use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Empty;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rockpool_cluster::config::WebUrl;
use rockpool_metadata::web_push::{PushSettings, PushTransport};
use rockpool_os::ProxyConnector;

const CONNECTOR: ProxyConnector = ProxyConnector(Duration::from_secs(5));
/// It leaves time for a slow name lookup, and for a direct connection after the proxy has failed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the settings for Web Push. The web app's URL serves as the operator's contact.
pub(super) fn push_settings(more_services: &[WebUrl], web_url: Option<&WebUrl>) -> PushSettings {
    let mut settings = PushSettings::new(Arc::new(PushClient::default()));
    settings.more_origins = more_services.iter().map(|url| url.to_string().trim_end_matches('/').to_owned()).collect();
    settings.contact = web_url.filter(|url| url.secure).map(WebUrl::to_string);
    settings
}

type HttpsClient = Client<HttpsConnector<ProxyConnector>, Empty<Bytes>>;

/// Its clients are built on first use, since a host that sends no pushes may lack trusted certificates.
#[derive(Default)]
struct PushClient {
    secure: OnceLock<Result<HttpsClient, String>>,
    /// For a service on loopback, the only place where the settings allow `http`.
    plain: OnceLock<Client<ProxyConnector, Empty<Bytes>>>,
}

fn client_builder() -> hyper_util::client::legacy::Builder {
    let mut builder = Client::builder(TokioExecutor::new());
    builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
    builder
}

#[tonic::async_trait]
impl PushTransport for PushClient {
    async fn post(&self, endpoint: &str, headers: &[(&'static str, String)]) -> Result<u16, String> {
        let request = hyper::Request::post(endpoint).header("content-length", "0");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
        let request = request.body(Empty::new()).map_err(|error| error.to_string())?;
        let response = if endpoint.starts_with("https:") {
            let client = self.secure.get_or_init(|| {
                let provider = rustls::crypto::ring::default_provider();
                let tls = HttpsConnectorBuilder::new().with_provider_and_platform_verifier(provider);
                let tls = tls.map_err(|error| format!("no trusted certificates: {error}"))?;
                Ok(client_builder().build(tls.https_only().enable_http1().wrap_connector(CONNECTOR)))
            });
            client.as_ref().map_err(String::clone)?.request(request)
        } else {
            self.plain.get_or_init(|| client_builder().build(CONNECTOR)).request(request)
        };
        let response = tokio::time::timeout(REQUEST_TIMEOUT, response).await.map_err(|_| "timed out".to_owned())?;
        response.map(|response| response.status().as_u16()).map_err(|error| {
            // The outer errors only name the client's layers.
            let cause = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source()).last();
            cause.map(ToString::to_string).unwrap_or_default()
        })
    }
}
