//! What a role may take of a node: `ALTER ROLE app SET quota.memory = '256MB'`.
//!
//! Quotas are kept among the role's settings. Unlike the others, only a superuser changes them, and no `SET` in a session does.

use std::num::NonZeroU16;
use std::time::Duration;

use rockpool_session::duration;
use rockpool_sql::{SqlError, SqlState};

use crate::memory::size;

/// The bounds of one role at each node; `None` is no bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Quota {
    /// What all its sessions hold together.
    pub(crate) memory_bytes: Option<usize>,
    /// Statements that run at once.
    pub(crate) statements: Option<NonZeroU16>,
    /// How long a statement may take, whatever `statement_timeout` says.
    pub(crate) statement_time: Option<Duration>,
}

/// Whether a setting, by its name or as `name=value`, is a quota.
pub(super) fn is_quota(setting: &str) -> bool {
    setting.starts_with("quota.")
}

impl Quota {
    /// From a role's settings.
    pub(super) fn of(settings: &[(String, String)]) -> Quota {
        // What is refused here is no quota, or one of a later release.
        settings.iter().fold(Quota::default(), |quota, (name, value)| quota.with(name, value).unwrap_or(quota))
    }

    /// The same with one bound changed.
    pub(super) fn with(mut self, name: &str, value: &str) -> Result<Quota, SqlError> {
        let invalid = |hint: String| {
            let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint(hint)
        };
        match name {
            "quota.memory" => self.memory_bytes = Some(size(value).map_err(invalid)?),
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
