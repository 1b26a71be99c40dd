//! The two forms of a password: trimmed, as new ones are set, and verbatim, as earlier releases set them.
//!
//! A password with surrounding space or a byte order mark is tried in both forms. Each try is a request of its own,
//! which the cluster counts like any other, so the second form gives an attacker no free guess.

use zeroize::Zeroizing;

use super::Cluster;
use crate::api::{ApiError, ErrorCode};
use crate::home::password_form::trim_password;

impl Cluster {
    /// Makes a call that proves an existing password, with its other form too if the first is refused.
    pub(super) async fn with_password<T, F>(
        &self,
        typed: &str,
        call: impl Fn(Zeroizing<String>) -> F,
    ) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, ApiError>>,
    {
        let (trimmed, verbatim) = (trim_password(typed), Zeroizing::new(typed.to_owned()));
        if trimmed == verbatim {
            return call(verbatim).await;
        }
        // A refused form goes last from then on. Otherwise its failure could throttle the right form at every attempt.
        let is_verbatim_first = self.home().tries_verbatim_password_first();
        let (first, second) = if is_verbatim_first { (verbatim, trimmed) } else { (trimmed, verbatim) };
        match call(first).await {
            Err(error) if error.code == ErrorCode::Denied && error.remedy.is_none() => {
                self.home().try_verbatim_password_first(!is_verbatim_first);
                call(second).await
            }
            outcome => outcome,
        }
    }
}
