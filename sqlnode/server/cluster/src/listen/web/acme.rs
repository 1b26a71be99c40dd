//! Obtains and renews the web certificate by ACME (RFC 8555).
//!
//! The CA validates the name with a handshake on the same port that browsers use (TLS-ALPN-01), so no other port has to
//! be open. The account and certificate are stored in the data folder, so startup never waits for the CA.

use std::error::Error;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, BodyWrapper, CertificateIdentifier, ChallengeType, Identifier,
    NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use rockpool_database::database::Environment;
use rockpool_database::log_target;
use rockpool_os::ProxyConnector;
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use zeroize::Zeroizing;

use super::renewal::{RenewalSchedule, Step};
use crate::config::WebConfig;
use crate::error::ConfigError;
use crate::identity::{normalize_pem, read_small_file, write_atomically};
use crate::listen::certificate::{CertificateResolver, Validity};

/// Timeout for one attempt to obtain a certificate.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(300);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The only profile under which Let's Encrypt certifies an IP address. Its certificates last six days.
const ADDRESS_PROFILE: &str = "shortlived";
/// Retry policy for polling an ACME order.
const ORDER_POLL_POLICY: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));
/// The ACME error type for an account that the CA no longer knows.
const NO_SUCH_ACCOUNT: &str = "urn:ietf:params:acme:error:accountDoesNotExist";

/// Any ACME failure. All are handled alike: logged and retried later.
type AcmeError = Box<dyn Error + Send + Sync>;

/// ACME client that keeps one domain name's certificate renewed with one CA.
pub(super) struct AcmeClient {
    directory: String,
    root: Option<PathBuf>,
    contact: Option<String>,
    terms_agreed: bool,
    name: String,
    account_file: PathBuf,
    /// File with both the key and the chain, so that a crash cannot leave them mismatched.
    certificate_file: PathBuf,
    certificate: Arc<CertificateResolver>,
    schedule: RenewalSchedule,
    /// The current certificate, once the CA has given renewal information for it. Naming it in the next order exempts
    /// that from rate limits.
    replaces: Option<CertificateIdentifier<'static>>,
}

impl AcmeClient {
    /// Creates the client, and installs the certificate stored in `data` for this CA and name, if there is one.
    pub(super) fn open(
        directory: &str,
        name: &str,
        config: &WebConfig,
        data: &Path,
        certificate: Arc<CertificateResolver>,
    ) -> Result<AcmeClient, ConfigError> {
        let mut acme = AcmeClient {
            directory: directory.to_owned(),
            root: config.acme_ca.clone(),
            contact: config.acme_email.as_ref().map(|address| format!("mailto:{address}")),
            terms_agreed: config.acme_agree_terms,
            name: name.to_owned(),
            account_file: data.join(format!("{}.json", file_prefix(directory))),
            certificate_file: acme_certificate_file(data, directory, name),
            certificate,
            schedule: RenewalSchedule::default(),
            replaces: None,
        };
        acme.account_builder().map_err(|error| {
            ConfigError::Combination(format!(
                "no trusted root certificate for {directory} ({error}): --acme-ca FILE has to hold a certificate in \
                 PEM; without it the system's are needed (the package ca-certificates)"
            ))
        })?;
        match acme.install_stored_certificate() {
            Ok(stored) => acme.schedule = stored.map(RenewalSchedule::from_validity).unwrap_or_default(),
            Err(error) => {
                tracing::warn!(target: log_target!(), %error, "{} is unusable, and will be replaced", acme.certificate_file.display())
            }
        }
        Ok(acme)
    }

    fn install_stored_certificate(&self) -> Result<Option<Validity>, AcmeError> {
        let stored = read_small_file(&self.certificate_file)?.map(Zeroizing::new);
        Ok(stored.map(|pem| self.certificate.install(pem.as_bytes(), pem.as_bytes())).transpose()?)
    }

    /// Obtains a certificate whenever one is due, forever.
    pub(super) async fn renew_forever(mut self, environment: Arc<dyn Environment>) {
        let now_s = || environment.now_us() / 1_000_000;
        let jitter = || u64::from_le_bytes(environment.random());
        loop {
            match self.schedule.next_step(now_s()) {
                Step::Sleep(wait) => tokio::time::sleep(wait).await,
                Step::AskForRenewalInfo => {
                    let info = with_timeout(self.fetch_renewal_info()).await;
                    let info = info.inspect_err(
                        |error| tracing::debug!(target: log_target!(), %error, "no renewal information from the CA"),
                    );
                    self.schedule.record_info(now_s(), info.ok(), jitter());
                }
                Step::Renew => {
                    tracing::info!(target: log_target!(), name = self.name, directory = self.directory, "asking for a certificate");
                    let got = with_timeout(self.obtain_certificate()).await;
                    *self.certificate.challenge.lock() = None;
                    // Also after a failure, because a CA refuses to replace the same certificate twice.
                    self.replaces = None;
                    self.schedule.record_attempt(now_s(), got.as_ref().ok().copied(), jitter());
                    *self.certificate.problem.lock() = got.as_ref().err().map(|error| describe(&**error));
                    if let Err(error) = got {
                        let (name, seconds) = (&self.name, self.schedule.due_s - now_s());
                        tracing::warn!(target: log_target!(),
                            error = &*error as &(dyn Error + 'static),
                            "no certificate for {name}: this node has to reach the authority, and the authority this \
                             node's --web at {name}:443. The next attempt is in {seconds} s"
                        );
                    }
                }
            }
        }
    }

    /// Returns the window in which the CA wants the current certificate renewed, and when to ask again.
    async fn fetch_renewal_info(&mut self) -> Result<(Range<i64>, Duration), AcmeError> {
        let current = self.certificate.leaf().ok_or("there is no certificate")?;
        let id = CertificateIdentifier::try_from(&current)?.into_owned();
        let account = self.stored_account().await?.ok_or("there is no account")?;
        let (info, retry_after) = account.renewal_info(&id).await?;
        self.replaces = Some(id);
        let window = info.suggested_window;
        Ok((window.start.unix_timestamp()..window.end.unix_timestamp(), retry_after))
    }

    async fn stored_account(&self) -> Result<Option<Account>, AcmeError> {
        let stored = read_small_file(&self.account_file)?.map(Zeroizing::new);
        let Some(json) = stored else { return Ok(None) };
        let damaged = |_| format!("{} is damaged; delete it to make a new account", self.account_file.display());
        let credentials = serde_json::from_str(&json).map_err(damaged)?;
        Ok(Some(self.account_builder()?.from_credentials(credentials).await?))
    }

    async fn obtain_certificate(&self) -> Result<Validity, AcmeError> {
        let mut order = self.place_order().await?;
        self.complete_challenge(&mut order).await?;
        let key = Zeroizing::new(order.finalize().await?);
        let chain = order.poll_certificate(&ORDER_POLL_POLICY).await?;
        let validity = self.certificate.install(chain.as_bytes(), key.as_bytes())?;
        // If the new certificate cannot be saved, do not fail: another order would not fix the disk, and would use up
        // the CA's rate limit.
        if let Err(error) = store_secret(&self.certificate_file, [key.as_str(), &chain].concat()).await {
            tracing::warn!(target: log_target!(), %error, "the certificate could not be saved; the next start requests another");
        }
        Ok(validity)
    }

    fn account_builder(&self) -> Result<AccountBuilder, AcmeError> {
        let (builder, provider) = (HttpsConnectorBuilder::new(), Arc::new(rustls::crypto::ring::default_provider()));
        let tls = match &self.root {
            None => builder.with_provider_and_platform_verifier(provider)?,
            Some(file) => {
                let mut roots = rustls::RootCertStore::empty();
                roots.add(CertificateDer::from_pem_slice(&normalize_pem(&rockpool_text::read_file(file)?))?)?;
                let config =
                    rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
                builder.with_tls_config(config.with_root_certificates(roots).with_no_client_auth())
            }
        };
        let connector = tls.https_only().enable_http1().wrap_connector(ProxyConnector(CONNECT_TIMEOUT));
        let client = Client::builder(TokioExecutor::new()).build::<_, BodyWrapper<Bytes>>(connector);
        Ok(Account::builder_with_http(Box::new(client)))
    }

    /// Places an order with the stored account, or with a new account if the CA does not know it.
    async fn place_order(&self) -> Result<Order, AcmeError> {
        let names = [self.name.parse().map_or_else(|_| Identifier::Dns(self.name.clone()), Identifier::Ip)];
        if let Some(account) = self.stored_account().await? {
            let order = match self.replaces.clone() {
                Some(id) => new_order(&account, &names).replaces(id),
                None => new_order(&account, &names),
            };
            match account.new_order(&order).await {
                Err(instant_acme::Error::Api(problem)) if problem.r#type.as_deref() == Some(NO_SUCH_ACCOUNT) => {}
                order => return Ok(order?),
            }
        }
        let contact = self.contact.as_deref();
        let new = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: self.terms_agreed,
            only_return_existing: false,
        };
        let (account, credentials) = self.account_builder()?.create(&new, self.directory.clone(), None).await?;
        store_secret(&self.account_file, serde_json::to_string(&credentials)?).await?;
        Ok(account.new_order(&new_order(&account, &names)).await?)
    }

    /// Completes the TLS-ALPN-01 challenge, unless the CA still has a valid authorization for the name.
    async fn complete_challenge(&self, order: &mut Order) -> Result<(), AcmeError> {
        let mut authorizations = order.authorizations();
        let mut authorization = authorizations.next().await.ok_or("the order has no authorization")??;
        if authorization.status == AuthorizationStatus::Pending {
            let challenge = authorization.challenge(ChallengeType::TlsAlpn01);
            let mut challenge = challenge.ok_or("the authority does not offer TLS-ALPN-01")?;
            let answer = challenge_certificate(&self.name, challenge.key_authorization().digest().as_ref())?;
            *self.certificate.challenge.lock() = Some(Arc::new(answer));
            challenge.set_ready().await?;
        }
        if order.poll_ready(&ORDER_POLL_POLICY).await? == OrderStatus::Ready {
            return Ok(());
        }
        // Fetch the order's challenge, because only it carries the reason that the order failed.
        if let Some(Ok(mut authorization)) = order.authorizations().next().await
            && let Some(problem) = authorization.refresh().await?.challenges.iter().find_map(|it| it.error.as_ref())
        {
            return Err(problem.to_string().into());
        }
        Err("the authority refused the order".into())
    }
}

fn new_order<'a>(account: &Account, names: &'a [Identifier]) -> NewOrder<'a> {
    let needs_profile = matches!(names, [Identifier::Ip(_)]) && account.profiles().any(|it| it.name == ADDRESS_PROFILE);
    if needs_profile { NewOrder::new(names).profile(ADDRESS_PROFILE) } else { NewOrder::new(names) }
}

/// Formats an error with its causes.
fn describe(error: &(dyn Error + 'static)) -> String {
    let mut texts =
        Vec::from_iter(std::iter::successors(Some(error), |&error| error.source()).map(ToString::to_string));
    texts.dedup_by(|cause, error| error.contains(&**cause));
    texts.join(": ")
}

/// Returns the file that holds the key and the chain for `name` from the CA at `directory`.
pub fn acme_certificate_file(data: &Path, directory: &str, name: &str) -> PathBuf {
    data.join(format!("{}-{name}.pem", file_prefix(directory)))
}

/// Names files by CA, so that switching from staging to production does not reuse the staging certificate.
fn file_prefix(directory: &str) -> String {
    format!("tls/acme-{}", hex::encode(&blake3::hash(directory.as_bytes()).as_bytes()[..4]))
}

async fn with_timeout<T>(request: impl Future<Output = Result<T, AcmeError>>) -> Result<T, AcmeError> {
    let answer = tokio::time::timeout(ATTEMPT_TIMEOUT, request).await;
    answer.unwrap_or_else(|_| Err("the authority did not answer in time".into()))
}

/// Creates the self-signed certificate that answers a TLS-ALPN-01 challenge.
fn challenge_certificate(name: &str, digest: &[u8]) -> Result<CertifiedKey, AcmeError> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new([name.to_owned()])?;
    params.custom_extensions.push(rcgen::CustomExtension::new_acme_identifier(digest));
    let signer = rustls::crypto::ring::sign::any_supported_type(&PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
    Ok(CertifiedKey::new(vec![params.self_signed(&key)?.der().clone()], signer))
}

async fn store_secret(path: &Path, secret: String) -> Result<(), AcmeError> {
    let (path, secret) = (path.to_owned(), Zeroizing::new(secret));
    Ok(tokio::task::spawn_blocking(move || write_atomically(&path, secret.as_bytes(), 0o600)).await??)
}
