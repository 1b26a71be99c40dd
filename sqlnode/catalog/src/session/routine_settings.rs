//! Changes a setting in the copy of a session that a routine runs in.

use rockpool_types::{Result, SqlError, SqlState, date_style_setting, quote_identifier, time_zone_setting};

use super::SessionInfo;

impl SessionInfo {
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
                let schemas = value.split(',').map(|schema| schema.trim().trim_matches('"'));
                self.search_path = schemas.filter(|schema| !schema.is_empty()).map(str::to_owned).collect();
                value.to_owned()
            }
            _ => value.to_owned(),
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
