//! Changes a setting in the copy of a session that a routine runs in.

use std::sync::Arc;

use rockpool_types::{Result, SqlError, SqlState, date_style_setting, quote_identifier, time_zone_setting};

use super::{SessionInfo, lock_session_state};

/// The types and defaults of a session's settings.
pub trait SettingRules: std::fmt::Debug + Send + Sync {
    /// Fails unless `SET` accepts the value.
    fn check(&self, name: &str, value: &str) -> Result<()>;

    /// Returns a valid value as `SHOW` prints it.
    #[doc(hidden)]
    fn canonical_value(&self, _name: &str, _value: &str) -> Option<String> {
        None
    }

    /// Returns the value after `RESET`.
    fn default_value(&self, name: &str) -> Result<String>;
}

impl SessionInfo {
    pub fn set_setting_rules(&self, rules: Arc<dyn SettingRules>) {
        lock_session_state(&self.state).routines.setting_rules = Some(rules);
    }

    /// Checks a new value for a setting, or returns its default if there is none.
    pub fn resolve_setting(&self, name: &str, value: Option<&str>) -> Result<String> {
        let rules = lock_session_state(&self.state).routines.setting_rules.clone();
        match (rules, value) {
            (rules, Some(value)) => rules.map_or(Ok(()), |rules| rules.check(name, value)).map(|()| value.to_owned()),
            (Some(rules), None) => rules.default_value(name),
            (None, None) => Err(SqlError::unsupported("RESET without a client's session")),
        }
    }

    /// Returns a new value as `SHOW` would print it, or unchanged if it is invalid.
    #[doc(hidden)]
    pub fn shown_setting(&self, name: &str, value: &str) -> String {
        let rules = || lock_session_state(&self.state).routines.setting_rules.clone();
        let shown = match name {
            "datestyle" => self.settings.get(name).and_then(|current| date_style_setting(value, current, current)),
            _ if name == "search_path" || name.contains('.') => None,
            _ => rules().and_then(|rules| rules.canonical_value(name, value)),
        };
        shown.unwrap_or_else(|| value.to_owned())
    }

    /// Returns true under `session_replication_role = replica`.
    pub fn acts_as_replica(&self) -> bool {
        self.settings.get("session_replication_role").is_some_and(|value| value == "replica")
    }

    pub fn set_for_routine(&mut self, name: &str, value: &str) -> Result<()> {
        let invalid = || {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid value for parameter \"{name}\": \"{value}\""),
            )
        };
        let value = match name {
            "role"
            | "session_replication_role"
            | "session_authorization"
            | "transaction_isolation"
            | "transaction_read_only" => {
                return Err(SqlError::unsupported(format!("changing {name} in a statement that calls routines")));
            }
            "timezone" => time_zone_setting(value).ok_or_else(invalid)?,
            "datestyle" => {
                let current = self.settings.get(name).map_or("ISO, MDY", String::as_str);
                date_style_setting(value, current, current).ok_or_else(invalid)?
            }
            "intervalstyle" | "bytea_output" => value.to_lowercase(),
            "search_path" => {
                self.search_path = rockpool_types::split_name_list(value);
                value.to_owned()
            }
            _ => self.shown_setting(name, value),
        };
        self.settings.insert(name.to_owned(), value);
        Ok(())
    }
}

/// Joins the values of `SET name = a, b` into the setting's text.
pub fn join_setting_values(name: &str, values: &[String]) -> String {
    let item = |value: &String| if name == "search_path" { quote_identifier(value) } else { value.clone() };
    values.iter().map(item).collect::<Vec<_>>().join(", ")
}
