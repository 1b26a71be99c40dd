//! A certificate from an authority that speaks ACME (RFC 8555), and the next one in time.
//!
//! The authority checks the name by a handshake with the very port that browsers use (TLS-ALPN-01), so nothing else has to be
//! open. Account and certificate are kept in the data folder: a start asks nobody, and never waits for the authority.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, ChallengeType, Identifier, NewAccount, NewOrder, Order, OrderStatus,
    RetryPolicy,
};
use rockpool_base::Backoff;
use rustls::sign::CertifiedKey;
use rustls_pki_types::PrivatePkcs8KeyDer;
use zeroize::Zeroizing;

use crate::config::WebConfig;
use crate::database::Environment;
use crate::error::ConfigError;
use crate::identity::{read_small, write_whole};
use crate::listen::certificate::{Certificate, Validity};

/// Between attempts. Authorities allow a name about five failures in an hour.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(120), Duration::from_secs(6 * 3_600));
/// How long one attempt may take.
const ATTEMPT_MAX: Duration = Duration::from_secs(300);
/// How an order is waited for.
const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));
/// The wall clock is looked at so often: it is set, and machines are paused.
const SLEEP_MAX: Duration = Duration::from_secs(600);
/// What an authority says of an account that it has forgotten.
const NO_SUCH_ACCOUNT: &str = "urn:ietf:params:acme:error:accountDoesNotExist";

/// Whatever it is, it is told, and tried again later.
type Failure = Box<dyn Error + Send + Sync>;

/// When to ask for a certificate. Times are seconds since 1970.
#[derive(Debug, Default)]
struct Schedule {
    due_s: i64,
    failures: u32,
}

impl Schedule {
    /// A third of a certificate's life is left for things to go wrong in.
    fn of(Validity { from_s, until_s }: Validity) -> Schedule {
        Schedule { due_s: until_s - (until_s - from_s) / 3, failures: 0 }
    }

    /// An attempt is over. A certificate that is due when it arrives counts as none: a clock is wrong.
    fn attempted(&mut self, now_s: i64, got: Option<Validity>, chance: u64) {
        *self = got.map(Schedule::of).filter(|next| next.due_s > now_s).unwrap_or(Schedule {
            due_s: now_s.saturating_add_unsigned(PAUSES.pause(self.failures, chance).as_secs()),
            failures: self.failures.saturating_add(1),
        });
    }

    fn wait(&self, now_s: i64) -> Option<Duration> {
        (self.due_s > now_s).then(|| Duration::from_secs(self.due_s.abs_diff(now_s)).min(SLEEP_MAX))
    }
}

/// Keeps one name supplied by one authority.
pub(super) struct Acme {
    directory: String,
    root: Option<PathBuf>,
    contact: Option<String>,
    terms_agreed: bool,
    name: String,
    account_file: PathBuf,
    /// Key and chain in one, so that no crash parts them.
    certificate_file: PathBuf,
    certificate: Arc<Certificate>,
    schedule: Schedule,
}

impl Acme {
    /// Has `certificate` show what the folder `data` keeps of this authority for this name.
    pub(super) fn open(
        directory: &str,
        name: &str,
        config: &WebConfig,
        data: &Path,
        certificate: Arc<Certificate>,
    ) -> Result<Acme, ConfigError> {
        // Who goes from an authority for trials to the real one must not keep the trial's certificate.
        let authority = hex::encode(&blake3::hash(directory.as_bytes()).as_bytes()[..4]);
        let mut acme = Acme {
            directory: directory.to_owned(),
            root: config.acme_ca.clone(),
            contact: config.acme_email.as_ref().map(|address| format!("mailto:{address}")),
            terms_agreed: config.acme_agree_terms,
            name: name.to_owned(),
            account_file: data.join(format!("tls/acme-{authority}.json")),
            certificate_file: data.join(format!("tls/acme-{authority}-{name}.pem")),
            certificate,
            schedule: Schedule::default(),
        };
        acme.client().map_err(|error| {
            ConfigError::Combination(format!(
                "nobody can vouch for {directory} ({error}): --acme-ca FILE has to hold a certificate in PEM; without \
                 it the system's are needed (the package ca-certificates)"
            ))
        })?;
        match acme.show_kept() {
            Ok(kept) => acme.schedule = kept.map(Schedule::of).unwrap_or_default(),
            Err(error) => tracing::warn!(%error, "{} is of no use, and is replaced", acme.certificate_file.display()),
        }
        Ok(acme)
    }

    fn show_kept(&self) -> Result<Option<Validity>, Failure> {
        let kept = read_small(&self.certificate_file)?.map(Zeroizing::new);
        Ok(kept.map(|pem| self.certificate.show(pem.as_bytes(), pem.as_bytes())).transpose()?)
    }

    /// Gets a certificate whenever one is due, for ever.
    pub(super) async fn renew(mut self, environment: Arc<dyn Environment>) {
        let now_s = || environment.now_us() / 1_000_000;
        loop {
            while let Some(wait) = self.schedule.wait(now_s()) {
                tokio::time::sleep(wait).await;
            }
            tracing::info!(name = self.name, directory = self.directory, "asking for a certificate");
            let got = tokio::time::timeout(ATTEMPT_MAX, self.obtain()).await;
            let got = got.unwrap_or_else(|_| Err("the authority did not answer in time".into()));
            *self.certificate.challenge.lock() = None;
            self.schedule.attempted(now_s(), got.as_ref().ok().copied(), u64::from_le_bytes(environment.random()));
            if let Err(error) = got {
                let (name, seconds) = (&self.name, self.schedule.due_s - now_s());
                tracing::warn!(
                    error = &*error as &(dyn Error + 'static),
                    "no certificate for {name}: this node has to reach the authority, and the authority this node's \
                     --web at {name}:443. The next attempt is in {seconds} s"
                );
            }
        }
    }

    async fn obtain(&self) -> Result<Validity, Failure> {
        let mut order = self.order().await?;
        self.prove(&mut order).await?;
        let key = Zeroizing::new(order.finalize().await?);
        let chain = order.poll_certificate(&POLLING).await?;
        let validity = self.certificate.show(chain.as_bytes(), key.as_bytes())?;
        // Asking again would not mend a disk, and would use up what the authority allows.
        if let Err(error) = keep(&self.certificate_file, [key.as_str(), &chain].concat()).await {
            tracing::warn!(%error, "the certificate is not kept: the next start asks for another");
        }
        Ok(validity)
    }

    fn client(&self) -> Result<AccountBuilder, instant_acme::Error> {
        self.root.as_ref().map_or_else(Account::builder, Account::builder_with_root)
    }

    /// Orders under the account that is kept, or under a new one if the authority knows none.
    async fn order(&self) -> Result<Order, Failure> {
        let names = [Identifier::Dns(self.name.clone())];
        let kept = read_small(&self.account_file)?.map(Zeroizing::new);
        if let Some(credentials) = kept.and_then(|json| serde_json::from_str(&json).ok()) {
            let account = self.client()?.from_credentials(credentials).await?;
            match account.new_order(&NewOrder::new(&names)).await {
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
        let (account, credentials) = self.client()?.create(&new, self.directory.clone(), None).await?;
        keep(&self.account_file, serde_json::to_string(&credentials)?).await?;
        Ok(account.new_order(&NewOrder::new(&names)).await?)
    }

    /// Shows the authority that the name leads here, unless it remembers.
    async fn prove(&self, order: &mut Order) -> Result<(), Failure> {
        let mut authorizations = order.authorizations();
        let mut authorization = authorizations.next().await.ok_or("the order names nothing to prove")??;
        if authorization.status == AuthorizationStatus::Pending {
            let challenge = authorization.challenge(ChallengeType::TlsAlpn01);
            let mut challenge = challenge.ok_or("the authority does not offer TLS-ALPN-01")?;
            let answer = answer(&self.name, challenge.key_authorization().digest().as_ref())?;
            *self.certificate.challenge.lock() = Some(Arc::new(answer));
            challenge.set_ready().await?;
        }
        if order.poll_ready(&POLLING).await? == OrderStatus::Ready {
            return Ok(());
        }
        // Why not, only the challenge says.
        if let Some(Ok(mut authorization)) = order.authorizations().next().await
            && let Some(problem) = authorization.refresh().await?.challenges.iter().find_map(|it| it.error.as_ref())
        {
            return Err(problem.to_string().into());
        }
        Err("the authority refused the order".into())
    }
}

/// The certificate that answers a challenge.
fn answer(name: &str, digest: &[u8]) -> Result<CertifiedKey, Failure> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new([name.to_owned()])?;
    params.custom_extensions.push(rcgen::CustomExtension::new_acme_identifier(digest));
    let signer = rustls::crypto::ring::sign::any_supported_type(&PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
    Ok(CertifiedKey::new(vec![params.self_signed(&key)?.der().clone()], signer))
}

async fn keep(path: &Path, secret: String) -> Result<(), Failure> {
    let (path, secret) = (path.to_owned(), Zeroizing::new(secret));
    Ok(tokio::task::spawn_blocking(move || write_whole(&path, secret.as_bytes(), 0o600)).await??)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_is_due_after_two_thirds_and_neither_failures_nor_a_wrong_clock_pester_the_authority() {
        const DAY: i64 = 86_400;
        assert_eq!(Schedule::default().wait(DAY), None);
        let first = Validity { from_s: 0, until_s: 90 * DAY };
        let mut schedule = Schedule::of(first);
        let waits = [0, 60 * DAY - 1, 60 * DAY].map(|now_s| schedule.wait(now_s));
        assert_eq!(waits, [Some(SLEEP_MAX), Some(Duration::from_secs(1)), None]);
        let mut pause_after = |got| {
            schedule.attempted(60 * DAY, got, 0);
            schedule.due_s - 60 * DAY
        };
        assert_eq!([None, Some(first), None].map(&mut pause_after), [120, 240, 480]);
        assert_eq!([None; 40].map(&mut pause_after)[39], DAY / 4);
        let short = Validity { from_s: 60 * DAY, until_s: 66 * DAY };
        assert_eq!([Some(short), None].map(&mut pause_after), [4 * DAY, 120]);
    }
}
