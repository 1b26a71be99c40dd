//! The HTTP client for S3: HTTP/1.1, with the operating system's trusted certificates.

use std::error::Error;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use rockpool_os::ProxyConnector;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;

use crate::backup::FILE_BYTES_MAX;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time allowed for a request or a response, in addition to that for its body.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// A transfer that is slower than this times out.
const BYTES_PER_SECOND_MIN: u64 = 64 * 1024;
/// Idle connections are closed before S3 closes them, which it does after about 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(super) struct HyperClient(Client<HttpsConnector<ProxyConnector>, HttpRequestBody>);

impl HyperClient {
    /// Creates a client. Without `uses_tls` it loads no certificates, which a host may lack.
    pub(super) fn new(uses_tls: bool) -> Result<HyperClient, Box<dyn Error>> {
        let (builder, provider) = (HttpsConnectorBuilder::new(), rustls::crypto::ring::default_provider());
        let builder = if uses_tls {
            builder.with_provider_and_platform_verifier(provider)?
        } else {
            let tls = ClientConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions()?;
            builder.with_tls_config(tls.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
        };
        let mut client = Client::builder(TokioExecutor::new());
        client.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        // The services that hand out a role's credentials speak plain HTTP.
        Ok(HyperClient(
            client.build(builder.https_or_http().enable_http1().wrap_connector(ProxyConnector(CONNECT_TIMEOUT))),
        ))
    }
}

impl HttpConnector for HyperClient {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[tonic::async_trait]
impl HttpService for HyperClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let time_for =
            |bytes: u64| MESSAGE_TIMEOUT + Duration::from_secs(bytes.min(FILE_BYTES_MAX) / BYTES_PER_SECOND_MIN);
        let timed_out = |elapsed| HttpError::new(HttpErrorKind::Timeout, elapsed);
        let sending = timeout(time_for(request.body().content_length() as u64), self.0.request(request));
        let response = sending.await.map_err(timed_out)?.map_err(|error| {
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            // The outer errors only name the client's layers.
            let cause = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source()).last();
            HttpError::new_boxed(kind, cause.map(ToString::to_string).unwrap_or_default().into())
        })?;
        let (head, body) = response.into_parts();
        let expected_bytes = hyper::body::Body::size_hint(&body).exact().unwrap_or(FILE_BYTES_MAX);
        let receiving = timeout(time_for(expected_bytes), Limited::new(body, FILE_BYTES_MAX as usize).collect());
        let body = receiving.await.map_err(timed_out)?;
        let body = body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?;
        Ok(HttpResponse::from_parts(head, body.to_bytes().into()))
    }
}
