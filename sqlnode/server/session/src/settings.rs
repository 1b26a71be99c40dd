//! Session settings (PostgreSQL's configuration parameters): the table of known settings, and a session's overrides.
//!
//! A name that contains a dot is a custom setting and accepts any value. Other unknown names are rejected, as in
//! PostgreSQL, so that a mistyped SET does not appear to succeed.

mod quantity;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rockpool_sql::{SetValue, SqlError, SqlState};
use rockpool_types::{
    Encoding, IntervalStyle, TextSearchConfiguration, date_style_setting, quote_identifier, split_name_list,
    time_zone_setting,
};

use crate::duration::{duration, format_duration};
use quantity::Quantity;

/// The default schemas searched for unqualified names.
pub const DEFAULT_SEARCH_PATH: &str = "\"$user\", public";
pub(crate) const ROLE: &str = "role";
pub(crate) const SESSION_AUTHORIZATION: &str = "session_authorization";
/// Maximum size of one setting's value.
const VALUE_BYTES_MAX: usize = 8 * 1024;
/// Maximum number of settings that a session may override.
const SETTING_OVERRIDES_MAX: usize = 256;

/// A setting that is reported to the client in a ParameterStatus message, at startup and after every change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedSetting {
    /// The setting's name, with the capitalization that clients expect.
    pub name: &'static str,
    pub value: String,
}

/// The values that a setting accepts.
enum SettingType {
    /// Read-only: the setting describes the server.
    Fixed,
    /// Accepts any string.
    Text,
    /// Accepts a Boolean, shown as `on` or `off`.
    Bool,
    Number(Quantity),
    /// A duration, shown in the largest unit that divides it.
    Duration,
    /// A character encoding under any of its names. Some client libraries send `'utf-8'` with the quotes.
    Encoding,
    /// An output style, an order of day and month, or both.
    DateStyle,
    TextSearchConfiguration,
    /// A time zone name or offset.
    TimeZone,
    /// One of the listed values, compared case-insensitively. Any Boolean stands for `on` or `off`.
    OneOf(&'static [&'static str]),
}

struct SettingDefinition {
    /// The name as reported to clients. Lookup ignores case.
    name: &'static str,
    default: &'static str,
    ty: SettingType,
    reported: bool,
}

const fn unreported_setting(name: &'static str, default: &'static str, ty: SettingType) -> SettingDefinition {
    SettingDefinition { name, default, ty, reported: false }
}

const fn reported_setting(name: &'static str, default: &'static str, ty: SettingType) -> SettingDefinition {
    SettingDefinition { name, default, ty, reported: true }
}

/// The version that client libraries check before using a feature. The SQL dialect follows PostgreSQL 15.
const SERVER_VERSION: &str = concat!("15.0 (Rockpool ", env!("CARGO_PKG_VERSION"), ")");
const ISOLATION_LEVELS: &[&str] = &["serializable", "repeatable read", "read committed", "read uncommitted"];
const MESSAGE_LEVELS: &[&str] = &[
    "debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error", "fatal",
    "panic",
];
const FLOAT_DIGITS: Quantity = Quantity { is_integer: true, unit: "", least: -15.0, most: 3.0 };

const KNOWN_SETTINGS: &[SettingDefinition] = &[
    reported_setting("application_name", "", SettingType::Text),
    reported_setting("client_encoding", "UTF8", SettingType::Encoding),
    reported_setting("DateStyle", "ISO, MDY", SettingType::DateStyle),
    reported_setting("default_transaction_read_only", "off", SettingType::Bool),
    reported_setting("in_hot_standby", "off", SettingType::Fixed),
    reported_setting("integer_datetimes", "on", SettingType::Fixed),
    reported_setting("IntervalStyle", "postgres", SettingType::OneOf(IntervalStyle::NAMES)),
    reported_setting("is_superuser", "on", SettingType::Fixed),
    reported_setting("server_encoding", "UTF8", SettingType::Fixed),
    reported_setting("server_version", SERVER_VERSION, SettingType::Fixed),
    reported_setting("session_authorization", "", SettingType::Fixed),
    reported_setting("standard_conforming_strings", "on", SettingType::OneOf(&["on"])),
    reported_setting("TimeZone", "UTC", SettingType::TimeZone),
    unreported_setting("array_nulls", "on", SettingType::OneOf(&["on"])),
    unreported_setting("backslash_quote", "safe_encoding", SettingType::OneOf(&["safe_encoding", "on"])),
    unreported_setting("block_size", "8192", SettingType::Fixed),
    unreported_setting("bytea_output", "hex", SettingType::OneOf(&["hex", "escape"])),
    unreported_setting("check_function_bodies", "on", SettingType::Bool),
    unreported_setting("client_min_messages", "notice", SettingType::OneOf(MESSAGE_LEVELS)),
    unreported_setting("default_table_access_method", "heap", SettingType::Text),
    unreported_setting("default_tablespace", "", SettingType::Text),
    unreported_setting(
        "default_text_search_config",
        TextSearchConfiguration::DEFAULT,
        SettingType::TextSearchConfiguration,
    ),
    unreported_setting("default_transaction_deferrable", "off", SettingType::Bool),
    unreported_setting("default_transaction_isolation", "serializable", SettingType::OneOf(ISOLATION_LEVELS)),
    unreported_setting("default_with_oids", "off", SettingType::OneOf(&["off"])),
    unreported_setting("escape_string_warning", "on", SettingType::Bool),
    unreported_setting("extra_float_digits", "1", SettingType::Number(FLOAT_DIGITS)),
    unreported_setting("idle_in_transaction_session_timeout", "0", SettingType::Duration),
    unreported_setting("idle_session_timeout", "0", SettingType::OneOf(&["0"])),
    unreported_setting("jit", "off", SettingType::Bool),
    unreported_setting("lc_collate", "C", SettingType::Fixed),
    unreported_setting("lc_ctype", "C.UTF-8", SettingType::Fixed),
    unreported_setting("lc_messages", "C", SettingType::Text),
    unreported_setting("lc_monetary", "C", SettingType::Text),
    unreported_setting("lc_numeric", "C", SettingType::Text),
    unreported_setting("lc_time", "C", SettingType::Text),
    unreported_setting("lock_timeout", "0", SettingType::Duration),
    unreported_setting("max_connections", "100", SettingType::Fixed),
    unreported_setting("max_identifier_length", "63", SettingType::Fixed),
    unreported_setting("max_index_keys", "32", SettingType::Fixed),
    unreported_setting("max_prepared_transactions", "100", SettingType::Fixed),
    unreported_setting("password_encryption", "scram-sha-256", SettingType::OneOf(&["scram-sha-256"])),
    unreported_setting("quote_all_identifiers", "off", SettingType::OneOf(&["off"])),
    unreported_setting("role", "none", SettingType::Text),
    unreported_setting("row_security", "on", SettingType::Bool),
    unreported_setting("search_path", DEFAULT_SEARCH_PATH, SettingType::Text),
    unreported_setting("server_version_num", "150000", SettingType::Fixed),
    unreported_setting("session_replication_role", "origin", SettingType::OneOf(&["origin", "replica", "local"])),
    unreported_setting("statement_timeout", "0", SettingType::Duration),
    unreported_setting(
        "synchronous_commit",
        "on",
        SettingType::OneOf(&["on", "remote_apply", "remote_write", "local", "off"]),
    ),
    unreported_setting("synchronize_seqscans", "on", SettingType::Bool),
    unreported_setting("temp_tablespaces", "", SettingType::Text),
    unreported_setting("timezone_abbreviations", "Default", SettingType::OneOf(&["Default"])),
    unreported_setting("transaction_isolation", "serializable", SettingType::OneOf(ISOLATION_LEVELS)),
    unreported_setting("transaction_timeout", "0", SettingType::Duration),
    unreported_setting("transform_null_equals", "off", SettingType::OneOf(&["off"])),
];

/// The lines of the table of settings without effect: the fields, and the choices that the last field lists.
static TABLE_LINES: LazyLock<Vec<[Vec<&str>; 2]>> = LazyLock::new(|| {
    let lines = include_str!("settings/without_effect").lines().filter(|line| !line.starts_with('#'));
    let choices = |line: &'static str| line.rsplit('|').next().unwrap_or_default().split(',').collect();
    lines.map(|line| [line.split('|').collect(), choices(line)]).collect()
});

/// The settings that tune parts of PostgreSQL which this server does not have.
static SETTINGS_WITHOUT_EFFECT: LazyLock<Vec<SettingDefinition>> = LazyLock::new(|| {
    let definition = |[fields, choices]: &'static [Vec<&'static str>; 2]| {
        let [name, default, ty, unit, least, most, _] = fields[..] else { return None };
        let ty = match ty {
            "bool" => SettingType::Bool,
            "enum" => SettingType::OneOf(choices),
            number => SettingType::Number(Quantity {
                is_integer: number == "integer",
                unit,
                least: least.parse().ok()?,
                most: most.parse().ok()?,
            }),
        };
        Some(unreported_setting(name, default, ty))
    };
    TABLE_LINES.iter().filter_map(definition).collect()
});

fn definitions() -> impl Iterator<Item = &'static SettingDefinition> {
    KNOWN_SETTINGS.iter().chain(SETTINGS_WITHOUT_EFFECT.iter())
}

fn find_definition(name: &str) -> Option<&'static SettingDefinition> {
    definitions().find(|known| known.name.eq_ignore_ascii_case(name))
}

fn unrecognized_setting_error(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
}

/// Parses the value of a Boolean setting.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" | "t" | "y" => Some(true),
        "off" | "false" | "no" | "0" | "f" | "n" => Some(false),
        _ => None,
    }
}

/// Converts a value that comes as one text, in which `search_path` is a list.
pub(crate) fn setting_value_of_text(name: &str, text: String) -> SetValue {
    SetValue::Values(if name.eq_ignore_ascii_case("search_path") { split_name_list(&text) } else { vec![text] })
}

/// Formats a Boolean setting as `on` or `off`.
pub(crate) fn format_bool(on: bool) -> String {
    if on { "on" } else { "off" }.to_owned()
}

impl SettingType {
    /// Returns the canonical form of a value, or a hint that explains why it is invalid.
    fn normalize(&self, text: &str, settings: &Settings) -> Result<String, String> {
        match self {
            SettingType::Fixed => Err("it cannot be changed".to_owned()),
            SettingType::Text => Ok(text.to_owned()),
            SettingType::Bool => match parse_bool(text) {
                Some(on) => Ok(format_bool(on)),
                None => Err("on or off is expected".to_owned()),
            },
            SettingType::Number(quantity) => quantity.normalize(text),
            SettingType::Duration => duration(text).map(format_duration),
            SettingType::Encoding => match Encoding::by_name(text) {
                Ok(Some(encoding)) => Ok(encoding.name().to_owned()),
                _ => Err("UTF8 or a single-byte encoding is expected; with psql, set PGCLIENTENCODING=UTF8".to_owned()),
            },
            SettingType::DateStyle => {
                let initial = settings.initial.get("datestyle").map_or("", String::as_str);
                date_style_setting(text, settings.get("datestyle").unwrap_or_default(), initial).ok_or_else(|| {
                    "one of ISO, SQL, Postgres and German, and one of MDY, DMY and YMD are expected".to_owned()
                })
            }
            SettingType::TextSearchConfiguration => match TextSearchConfiguration::by_name(text) {
                Some(found) => Ok(format!("pg_catalog.{}", found.name)),
                None => Err("pg_ts_config lists the text search configurations".to_owned()),
            },
            SettingType::TimeZone => time_zone_setting(text).ok_or_else(|| {
                "a name such as UTC or Europe/Berlin, or hours east of Greenwich, is expected".to_owned()
            }),
            SettingType::OneOf(choices) => {
                let boolean = parse_bool(text).map(format_bool);
                match choices.iter().find(|it| it.eq_ignore_ascii_case(text) || boolean.as_deref() == Some(**it)) {
                    Some(choice) => Ok((*choice).to_owned()),
                    None => Err(format!("{} is expected", choices.join(" or "))),
                }
            }
        }
    }
}

/// A session's setting overrides. Cheap to clone, and to compare with a clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The session's defaults: values from the startup packet, and the user's identity.
    initial: Arc<BTreeMap<String, String>>,
    session: Arc<BTreeMap<String, String>>,
    /// `SET LOCAL` values, which override the others until the transaction ends.
    local: Arc<BTreeMap<String, String>>,
}

impl Settings {
    /// Creates settings with the given defaults, which come from the startup packet or the node's configuration.
    pub fn with_initial(values: impl IntoIterator<Item = (String, String)>) -> Result<Settings, SqlError> {
        let mut settings = Settings::default();
        for (name, value) in values {
            settings.set(&name, &setting_value_of_text(&name, value), false)?;
        }
        settings.initial = std::mem::take(&mut settings.session);
        Ok(settings)
    }

    /// Sets the read-only setting `max_connections`.
    pub fn with_max_connections(mut self, count: usize) -> Settings {
        Arc::make_mut(&mut self.initial).insert("max_connections".to_owned(), count.to_string());
        self
    }

    /// Returns the encoding of the text that the client sends and receives.
    pub fn client_encoding(&self) -> Encoding {
        Encoding::of_setting(self.overridden_value("client_encoding"))
    }

    /// Sets the read-only settings `session_authorization` and `is_superuser`.
    pub(crate) fn set_identity(&mut self, user: &str, superuser: bool) {
        let initial = Arc::make_mut(&mut self.initial);
        initial.insert("session_authorization".to_owned(), user.to_owned());
        initial.insert("is_superuser".to_owned(), format_bool(superuser));
    }

    /// Returns the role that has authenticated.
    pub(crate) fn login_role(&self) -> &str {
        self.initial.get(SESSION_AUTHORIZATION).map_or("", String::as_str)
    }

    /// Executes `SET [LOCAL] SESSION AUTHORIZATION`, which also ends a `SET ROLE`.
    pub(crate) fn set_session_user(&mut self, value: &SetValue, local: bool) -> Result<(), SqlError> {
        let user = match value {
            SetValue::Default => self.login_role().to_owned(),
            SetValue::Values(values) => values.join(", "),
        };
        Arc::make_mut(&mut self.local).remove(SESSION_AUTHORIZATION);
        Arc::make_mut(if local { &mut self.local } else { &mut self.session })
            .insert(SESSION_AUTHORIZATION.to_owned(), user);
        self.set(ROLE, &SetValue::Values(vec!["none".to_owned()]), local)
    }

    /// Executes `SET [LOCAL] name = value`.
    pub fn set(&mut self, name: &str, value: &SetValue, local: bool) -> Result<(), SqlError> {
        let name = name.to_lowercase();
        let known = find_definition(&name);
        if known.is_none() && !name.contains('.') {
            return Err(unrecognized_setting_error(&name));
        }
        let values = match value {
            SetValue::Default => {
                if known.is_some_and(|known| matches!(known.ty, SettingType::Fixed)) {
                    return Err(read_only_error(&name));
                }
                Arc::make_mut(&mut self.local).remove(&name);
                if !local {
                    Arc::make_mut(&mut self.session).remove(&name);
                } else if self.session.contains_key(&name) {
                    let default = self.initial.get(&name).map(String::as_str).or(known.map(|known| known.default));
                    Arc::make_mut(&mut self.local).insert(name, default.unwrap_or_default().to_owned());
                }
                return Ok(());
            }
            SetValue::Values(values) => values,
        };
        let text = if name == "search_path" {
            values.iter().map(|schema| quote_identifier(schema)).collect::<Vec<_>>().join(", ")
        } else {
            values.join(", ")
        };
        if text.len() > VALUE_BYTES_MAX || text.contains('\0') {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("the value of \"{name}\" is longer than {VALUE_BYTES_MAX} bytes"),
            ));
        }
        let text = match known {
            Some(SettingDefinition { ty: SettingType::Fixed, .. }) => return Err(read_only_error(&name)),
            Some(known) => known.ty.normalize(&text, self).map_err(|reason| {
                SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid value for parameter \"{}\": \"{text}\"", known.name),
                )
                .with_hint(reason)
            })?,
            None => text,
        };
        if name == "session_replication_role" && text == "replica" && !self.is_on("is_superuser") {
            let message = format!("permission denied to set parameter \"{name}\"");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        if self.session.len() + self.local.len() >= SETTING_OVERRIDES_MAX {
            return Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("a session may change {SETTING_OVERRIDES_MAX} settings"),
            ));
        }
        if local {
            Arc::make_mut(&mut self.local).insert(name, text);
        } else {
            Arc::make_mut(&mut self.local).remove(&name);
            Arc::make_mut(&mut self.session).insert(name, text);
        }
        Ok(())
    }

    /// Executes `RESET name`, or `RESET ALL` if `name` is `None`.
    pub fn reset(&mut self, name: Option<&str>) -> Result<(), SqlError> {
        match name {
            Some(name) => self.set(name, &SetValue::Default, false),
            None => {
                // `RESET ALL` keeps the session's roles.
                for values in [&mut self.session, &mut self.local] {
                    Arc::make_mut(values).retain(|name, _| name == ROLE || name == SESSION_AUTHORIZATION);
                }
                Ok(())
            }
        }
    }

    /// Keeps the custom settings of an earlier state defined, and empty, as PostgreSQL does for the rest of the session.
    pub(crate) fn keep_custom_names(&mut self, earlier: &Settings) {
        for name in [&earlier.initial, &earlier.session, &earlier.local].into_iter().flat_map(|values| values.keys()) {
            if name.contains('.') && self.get(name).is_none() && self.initial.len() < SETTING_OVERRIDES_MAX {
                Arc::make_mut(&mut self.initial).insert(name.clone(), String::new());
            }
        }
    }

    /// Discards the `SET LOCAL` values at the end of a transaction.
    pub fn end_local(&mut self) {
        if !self.local.is_empty() {
            self.local = Arc::default();
        }
    }

    pub(crate) fn overridden_value(&self, name: &str) -> Option<&str> {
        let maps = [&self.local, &self.session, &self.initial];
        maps.into_iter().find_map(|map| map.get(name)).map(String::as_str)
    }

    /// Returns a setting's effective value.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.overridden_value(name).or_else(|| find_definition(name).map(|known| known.default))
    }

    /// Returns whether a setting that defaults to off has been turned on.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.overridden_value(name) == Some("on")
    }

    /// Returns the result of `SHOW name`.
    pub fn show(&self, name: &str) -> Result<String, SqlError> {
        self.get(&name.to_lowercase()).map(str::to_owned).ok_or_else(|| unrecognized_setting_error(name))
    }

    /// Returns the names and values listed by `SHOW ALL`.
    pub fn all(&self) -> Vec<(String, String)> {
        self.exported().into_iter().collect()
    }

    /// Returns the settings that are reported to clients in ParameterStatus messages.
    pub fn reported(&self) -> Vec<ReportedSetting> {
        let told = KNOWN_SETTINGS.iter().filter(|known| known.reported);
        told.map(|known| ReportedSetting {
            name: known.name,
            value: self.overridden_value(&known.name.to_lowercase()).unwrap_or(known.default).to_owned(),
        })
        .collect()
    }

    /// Returns all settings by lower-case name, for `current_setting()`.
    pub fn exported(&self) -> BTreeMap<String, String> {
        let mut all: BTreeMap<_, _> = definitions().map(|it| (it.name.to_lowercase(), it.default.to_owned())).collect();
        all.extend([&self.initial, &self.session, &self.local].into_iter().flat_map(|values| BTreeMap::clone(values)));
        all
    }

    /// Returns the schemas searched for unqualified names.
    pub fn search_path(&self, user: &str) -> Vec<String> {
        let expand = |schema| if schema == "$user" { user.to_owned() } else { schema };
        self.listed_schemas().into_iter().map(expand).collect()
    }

    /// Returns the search path with `$user` left as it is, since a statement can change its role.
    pub(crate) fn listed_schemas(&self) -> Vec<String> {
        split_name_list(self.get("search_path").unwrap_or(DEFAULT_SEARCH_PATH))
    }

    /// How long a statement may run.
    pub fn statement_timeout(&self) -> Option<Duration> {
        self.duration_setting("statement_timeout")
    }

    /// How long a statement may wait for a lock.
    pub fn lock_timeout(&self) -> Option<Duration> {
        self.duration_setting("lock_timeout")
    }

    /// How long an open transaction may wait for the client's next message.
    pub fn idle_in_transaction_timeout(&self) -> Option<Duration> {
        self.duration_setting("idle_in_transaction_session_timeout")
    }

    fn duration_setting(&self, name: &str) -> Option<Duration> {
        // Fast path for a timeout that is unset or 0: timeouts are looked up for every statement, and all are disabled
        // by default.
        let text = self.overridden_value(name).filter(|text| *text != "0")?;
        duration(text).ok().filter(|duration| !duration.is_zero())
    }
}

fn read_only_error(name: &str) -> SqlError {
    SqlError::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{name}\" cannot be changed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_valid_and_canonical() {
        assert_eq!(SETTINGS_WITHOUT_EFFECT.len(), TABLE_LINES.len());
        assert_eq!(Settings::default().all().len(), definitions().count());
        for known in definitions().filter(|known| !matches!(known.ty, SettingType::Fixed)) {
            let normal = known.ty.normalize(known.default, &Settings::default());
            assert_eq!(normal.as_deref(), Ok(known.default), "{}", known.name);
        }
    }

    /// The expected values are those that PostgreSQL 15 shows after these changes, made in this order.
    #[test]
    fn values_are_validated_and_shown_as_in_postgresql() {
        let mut settings = Settings::default();
        for (name, value, shown) in [
            ("datestyle", "german", "German, DMY"),
            ("datestyle", "sql", "SQL, DMY"),
            ("datestyle", "us", "SQL, MDY"),
            ("datestyle", "YMD, postgres", "Postgres, YMD"),
            ("datestyle", "default, european", "ISO, DMY"),
            ("datestyle", "iso, sql", "22023"),
            ("datestyle", "x", "22023"),
            ("work_mem", "65536", "64MB"),
            ("work_mem", "1.5 GB", "1536MB"),
            ("work_mem", "1kB", "22023"),
            ("work_mem", "4mb", "22023"),
            ("effective_cache_size", "100", "800kB"),
            ("deadlock_timeout", "120s", "2min"),
            ("random_page_cost", "1.10", "1.1"),
            ("jit_above_cost", "1e7", "1e+07"),
            ("jit_above_cost", "-1", "-1"),
            ("cpu_tuple_cost", "-1", "22023"),
            ("cpu_tuple_cost", "nan", "22023"),
            ("enable_seqscan", "false", "off"),
            ("enable_sort", "2", "22023"),
            ("constraint_exclusion", "true", "on"),
            ("synchronous_commit", "0", "off"),
            ("extra_float_digits", "-15", "-15"),
            ("extra_float_digits", "4", "22023"),
            ("client_encoding", "iso-8859-15", "LATIN9"),
            ("client_encoding", "x", "22023"),
            ("max_connections", "1", "55P02"),
            ("default_with_oids", "false", "off"),
            ("xmloption", "DOCUMENT", "document"),
        ] {
            let result = settings.set(name, &SetValue::Values(vec![value.to_owned()]), false);
            let result = result.and_then(|()| settings.show(name)).unwrap_or_else(|error| error.state.to_string());
            assert_eq!(result, shown, "{name} = {value}");
        }
    }
}
