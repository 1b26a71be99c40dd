//! Per-role resource quotas at each node: `ALTER ROLE app SET quota.memory = '256MB'`.
//!
//! Quotas are stored among the role's settings. Unlike other settings, only a superuser can change them, and a
//! session's `SET` cannot.

use std::num::NonZeroU16;
use std::time::Duration;

use rockpool_session::duration;
use rockpool_sql::{SqlError, SqlState};

use crate::memory::parse_size;

/// A role's resource limits at each node. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// Memory limit for all of the role's sessions together.
    pub memory_bytes: Option<usize>,
    /// Maximum number of concurrent statements.
    pub statements: Option<NonZeroU16>,
    /// Maximum duration of a statement, regardless of `statement_timeout`.
    pub statement_time: Option<Duration>,
}

/// Returns whether a setting, given by name or as `name=value`, is a quota.
pub(super) fn is_quota_setting(setting: &str) -> bool {
    setting.starts_with("quota.")
}

impl Quota {
    /// Extracts the quota from a role's settings.
    pub(super) fn from_settings(settings: &[(String, String)]) -> Quota {
        // Skip settings that are not quotas, or that only a later release understands.
        settings.iter().fold(Quota::default(), |quota, (name, value)| quota.with_limit(name, value).unwrap_or(quota))
    }

    /// Returns this quota with one limit changed.
    pub(super) fn with_limit(mut self, name: &str, value: &str) -> Result<Quota, SqlError> {
        let invalid = |hint: String| {
            let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint(hint)
        };
        match name {
            "quota.memory" => self.memory_bytes = Some(parse_size(value).map_err(invalid)?),
            "quota.statements" => {
                let count = value.parse().map_err(|_| invalid("a number from 1 to 65535 is expected".to_owned()))?;
                self.statements = Some(count);
            }
            "quota.statement_time" => {
                self.statement_time = Some(duration(value).map_err(invalid)?).filter(|time| !time.is_zero());
            }
            _ => {
                let message = format!("unrecognized configuration parameter \"{name}\"");
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message)
                    .with_hint("There are quota.memory, quota.statements and quota.statement_time."));
            }
        }
        Ok(self)
    }
}
