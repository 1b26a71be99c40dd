//! Backup storage under a prefix of an S3-compatible bucket. It uses only PUT, GET, DELETE and LIST of whole objects.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::path::Path as ObjectPath;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};
use rockpool_cluster::error::StartError;

use super::credentials::S3Settings;
use super::http::HyperClient;
use super::listing::Listing;
use crate::backup::error::usage_error;

const RETRIES_MAX: usize = 5;
/// The time after which a failed request is no longer retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(90);
/// The most characters of a server's error that are shown.
const ERROR_CHARS_MAX: usize = 600;
/// A word of a server's message that is this long may be a role's secret key or token.
const SECRET_CHARS_MIN: usize = 40;

#[derive(Clone)]
pub struct Bucket {
    store: Arc<AmazonS3>,
    settings: Arc<S3Settings>,
    name: String,
    prefix: ObjectPath,
}

impl Bucket {
    pub(super) fn open(name: &str, prefix: &ObjectPath) -> Result<Bucket, StartError> {
        let settings = S3Settings::read(|name| std::env::var(name).ok())?;
        let client = HyperClient::new(settings.uses_tls()).map_err(|error| {
            StartError::Tls(format!("{error}; install the system's CA certificates, or name a file in SSL_CERT_FILE"))
        })?;
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(name)
            .with_region(&settings.region)
            .with_allow_http(true)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: RETRIES_MAX, retry_timeout: RETRY_TIMEOUT, ..Default::default() })
            .with_http_connector(client);
        for (key, value) in &settings.credentials {
            builder = builder.with_config(*key, &**value);
        }
        // A bucket with Object Lock refuses an upload without one.
        if settings.sends_checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(endpoint) = &settings.endpoint {
            builder = builder.with_endpoint(endpoint);
        }
        let store = builder.build().map_err(|error| usage_error(format!("the S3 settings are invalid: {error}")))?;
        Ok(Bucket {
            store: Arc::new(store),
            settings: Arc::new(settings),
            name: name.to_owned(),
            prefix: prefix.clone(),
        })
    }

    pub(super) fn child(&self, name: &str) -> Bucket {
        Bucket { prefix: self.key(name), ..self.clone() }
    }

    pub(super) fn url(&self) -> String {
        format!("s3://{}/{}", self.name, self.prefix)
    }

    pub(super) async fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StartError> {
        match async { self.store.get(&self.key(name)).await?.bytes().await }.await {
            Ok(content) => Ok(Some(content.into())),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.child(name).error("read", &error)),
        }
    }

    pub(super) async fn write(&self, name: &str, content: Vec<u8>) -> Result<(), StartError> {
        let written = self.store.put(&self.key(name), content.into()).await;
        written.map(drop).map_err(|error| self.child(name).error("write", &error))
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), StartError> {
        match self.store.delete(&self.key(name)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.child(name).error("delete", &error)),
        }
    }

    pub(super) async fn list(&self) -> Result<Listing, StartError> {
        let listed = self.store.list_with_delimiter(Some(&self.prefix)).await;
        let listed = listed.map_err(|error| self.error("list", &error))?;
        let name = |path: &ObjectPath| path.filename().filter(|_| *path != self.prefix).map(str::to_owned);
        Ok(Listing {
            files: listed.objects.iter().filter_map(|file| Some((name(&file.location)?, file.size))).collect(),
            folders: listed.common_prefixes.iter().filter_map(name).collect(),
        })
    }

    fn key(&self, name: &str) -> ObjectPath {
        self.prefix.clone().join(name)
    }

    fn error(&self, action: &str, error: &object_store::Error) -> StartError {
        let text = error.to_string();
        let advice = match element(&text, "Message") {
            Some(message) if message.to_ascii_lowercase().contains("checksum") => {
                " See AWS_REQUEST_CHECKSUM_CALCULATION"
            }
            Some(_) => "",
            None => ". Check that the bucket exists, and the endpoint, region and credentials",
        };
        let why = describe_error(&text, &self.settings);
        StartError::Unfinished(format!("can't {action} {}: {why}{advice}", self.url()))
    }
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// Shortens an error for logs and the database. A server's reply may quote the request with its credentials.
fn describe_error(text: &str, settings: &S3Settings) -> String {
    let (code, message) = (element(text, "Code").unwrap_or_default(), element(text, "Message"));
    let mut text = format!("{}{code}", text.split('<').next().unwrap_or_default());
    if let Some(message) = message {
        let mask = |word| if str::len(word) < SECRET_CHARS_MIN || word.contains("arn:") { word } else { "…" };
        text += &format!(": {}", message.split_whitespace().map(mask).collect::<Vec<_>>().join(" "));
    }
    for secret in settings.secrets() {
        text = text.replace(&**secret, "…");
    }
    text.trim().chars().filter(|letter| !letter.is_control()).take(ERROR_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_keep_the_servers_code_and_no_credential() {
        let settings = S3Settings::read(|name| name.contains("ACCESS_KEY").then(|| "swordfish".to_owned())).unwrap();
        let reply =
            "403 for swordfish: <?xml?><Error><Code>SignatureDoesNotMatch</Code><Request>token</Request></Error>";
        assert_eq!(describe_error(reply, &settings), "403 for …: SignatureDoesNotMatch");
        let reply = format!("<Code>Expired</Code><Message>swordfish and {} are old</Message>", "t".repeat(40));
        assert_eq!(describe_error(&reply, &settings), "Expired: … and … are old");
    }
}
