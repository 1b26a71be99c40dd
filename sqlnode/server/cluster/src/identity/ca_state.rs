//! The replicated state of the cluster's certificate authorities, and the steps of a rotation. It holds no secret.
//!
//! ```text
//!   steady ── prepare ──> preparing ── activate ──> rotating ── retire ──> steady
//!                         └ prepare ┘
//! ```
//!
//! Nothing trusts a CA before it is activated, so an interrupted preparation is simply replaced.

use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

use super::authority::Fingerprint;

/// How many replaced CAs still lead to the current one. Clients accept at most six intermediate certificates.
const EARLIER_AUTHORITIES_MAX: usize = 4;

/// A DER certificate, stored in hex.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct StoredCertificate(pub CertificateDer<'static>);

impl TryFrom<String> for StoredCertificate {
    type Error = hex::FromHexError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        hex::decode(text).map(|der| StoredCertificate(der.into()))
    }
}

impl From<StoredCertificate> for String {
    fn from(certificate: StoredCertificate) -> String {
        hex::encode(certificate.0)
    }
}

impl StoredCertificate {
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaState {
    /// The CA that issues the nodes' certificates.
    pub current: StoredCertificate,
    /// The CA that it replaced, until that is retired.
    pub previous: Option<StoredCertificate>,
    /// A new CA whose key is being distributed.
    pub next: Option<StoredCertificate>,
    /// For each replaced CA, newest first: its successor's cross-certificate, then its own certificate.
    pub chain: Vec<StoredCertificate>,
    /// When `current` was activated, or 0.
    pub rotated_at_us: i64,
}

/// Why a step of a rotation is not possible now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    #[error("a rotation is in progress: finish it with `rockpool-node ca retire` before you begin another")]
    InProgress,
    #[error("another rotation was begun at the same time; see `rockpool-node ca status`")]
    Superseded,
    #[error("the CA has not been replaced, so there is none to retire: run `rockpool-node ca rotate` first")]
    NotRotated,
}

impl CaState {
    /// Returns the CAs that nodes trust, the current one first.
    pub fn trusted(&self) -> impl Iterator<Item = &StoredCertificate> {
        std::iter::once(&self.current).chain(&self.previous)
    }

    pub fn prepare(self, next: StoredCertificate) -> Result<CaState, StepError> {
        if self.previous.is_some() { Err(StepError::InProgress) } else { Ok(CaState { next: Some(next), ..self }) }
    }

    /// Makes the prepared CA the current one. `cross` certifies its key under the CA that it replaces.
    pub fn activate(
        self,
        next: StoredCertificate,
        cross: StoredCertificate,
        now_us: i64,
    ) -> Result<CaState, StepError> {
        if self.next.as_ref() != Some(&next) {
            return Err(StepError::Superseded);
        }
        let chain = [cross, self.current.clone()].into_iter().chain(self.chain);
        let chain = chain.take(2 * EARLIER_AUTHORITIES_MAX).collect();
        Ok(CaState { current: next, previous: Some(self.current), next: None, chain, rotated_at_us: now_us })
    }

    /// Stops trusting the previous CA. Changes nothing if the last rotation is finished.
    pub fn retire(self) -> Result<CaState, StepError> {
        if self.next.is_some() || (self.previous.is_none() && self.chain.is_empty()) {
            return Err(StepError::NotRotated);
        }
        Ok(CaState { previous: None, ..self })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(byte: u8) -> StoredCertificate {
        StoredCertificate(vec![byte].into())
    }

    fn first() -> CaState {
        CaState { current: certificate(1), previous: None, next: None, chain: Vec::new(), rotated_at_us: 0 }
    }

    #[test]
    fn steps_are_refused_out_of_order() {
        assert_eq!(first().retire(), Err(StepError::NotRotated));
        let replaced = first().prepare(certificate(2)).unwrap().prepare(certificate(3)).unwrap();
        assert_eq!(replaced.clone().retire(), Err(StepError::NotRotated));
        assert_eq!(replaced.clone().activate(certificate(2), certificate(12), 5), Err(StepError::Superseded));
        let rotating = replaced.activate(certificate(3), certificate(13), 5).unwrap();
        assert!(rotating.trusted().eq(&[certificate(3), certificate(1)]));
        assert_eq!(rotating.clone().prepare(certificate(4)), Err(StepError::InProgress));
        let retired = rotating.retire().unwrap();
        assert!(retired.trusted().eq(&[certificate(3)]));
        assert_eq!(retired.clone().retire(), Ok(retired));
    }

    #[test]
    fn stored_format_stays_readable() {
        let stored = r#"{"current":"02","previous":"01","next":null,"chain":["0c","01"],"rotated_at_us":5}"#;
        let state = first().prepare(certificate(2)).unwrap().activate(certificate(2), certificate(12), 5).unwrap();
        assert_eq!(serde_json::from_str::<CaState>(stored).unwrap(), state);
        assert_eq!(serde_json::to_string(&state).unwrap(), stored);
    }
}
