//! The options and default settings of a database.

use std::collections::BTreeSet;

use rockpool_catalog::Database;
use rockpool_catalog::session::{SessionInfo, send_notice};
use rockpool_parser::{DatabaseOption, SetValue};
use rockpool_plan::env::is_role_setting;
use rockpool_types::{Result, SqlError, SqlState, quote_identifier};

/// Maximum size of a database's settings and comment. The catalog of every database holds a copy.
const TEXT_BYTES_MAX: usize = 16 << 10;
const LOCALE_OPTIONS: [&str; 3] = ["locale", "lc_collate", "icu_locale"];

pub(super) fn option_value<'a>(options: &'a [DatabaseOption], wanted: &str) -> Option<&'a str> {
    options.iter().find(|(name, _)| name == wanted)?.1.as_deref()
}

/// Checks all options, and applies those that ALTER DATABASE also takes.
pub(super) fn apply_options(database: &mut Database, options: &[DatabaseOption], is_new: bool) -> Result<()> {
    let mut seen = BTreeSet::new();
    for (name, value) in options {
        if !seen.insert(name) {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
        }
        match (name.as_str(), value.as_deref()) {
            ("is_template", value) => database.is_template = parse_flag(name, value.unwrap_or("false"))?,
            ("allow_connections", value) => database.refuses_connections = !parse_flag(name, value.unwrap_or("true"))?,
            ("connection_limit", value) => database.connection_limit = parse_limit(value.unwrap_or("-1"))?,
            ("tablespace", None | Some("pg_default")) => {}
            ("tablespace", Some(other)) => {
                return Err(SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("tablespace \"{other}\" does not exist"),
                ));
            }
            (_, value) if is_new => check_creation_option(name, value)?,
            _ => return Err(unknown_option_error(name)),
        }
    }
    Ok(())
}

fn unknown_option_error(name: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, format!("option \"{name}\" not recognized"))
}

/// Returns true if a value is one of the choices, apart from case and punctuation.
fn is_one_of(value: &str, choices: &[&str]) -> bool {
    choices.contains(&value.to_lowercase().replace(['-', '_', '.'], "").as_str())
}

fn check_creation_option(name: &str, value: Option<&str>) -> Result<()> {
    let supported: &[&str] = match name {
        "owner" | "template" | "lc_ctype" | "collation_version" => return Ok(()),
        _ if LOCALE_OPTIONS.contains(&name) => return Ok(()),
        "encoding" => &["utf8", "unicode", "6"],
        "locale_provider" => &["libc", "icu"],
        "strategy" => &["wallog", "filecopy"],
        "oid" | "location" => &[],
        _ => return Err(unknown_option_error(name)),
    };
    match value.filter(|value| !is_one_of(value, supported)) {
        Some(value) => Err(SqlError::unsupported(format!("a database with {} {value}", name.to_uppercase()))),
        None => Ok(()),
    }
}

/// Nearly every dump names a locale, so one that would sort differently gets a warning instead of an error.
pub(super) fn warn_about_locale(options: &[DatabaseOption], session: &SessionInfo) {
    let mut locales = LOCALE_OPTIONS.iter().filter_map(|name| option_value(options, name));
    if let Some(locale) = locales.find(|locale| !is_one_of(locale, &["", "c", "posix", "cutf8"])) {
        send_notice(session, SqlState::WARNING, format!("locale \"{locale}\" is ignored: text sorts by its bytes"));
    }
}

fn parse_flag(name: &str, value: &str) -> Result<bool> {
    match value.to_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("{name} requires a Boolean value"))),
    }
}

fn parse_limit(value: &str) -> Result<Option<u32>> {
    match value.parse::<i32>() {
        Ok(limit @ -1..) => Ok(u32::try_from(limit).ok()),
        _ => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {value}"))),
    }
}

/// Returns the text to store for a setting, or `None` for its default.
pub(super) fn setting_text(name: &str, value: &SetValue) -> Option<String> {
    match value {
        SetValue::Default => None,
        SetValue::Values(schemas) if name == "search_path" => {
            Some(schemas.iter().map(|schema| quote_identifier(schema)).collect::<Vec<_>>().join(", "))
        }
        SetValue::Values(values) => Some(values.join(", ")),
    }
}

pub(super) fn change_setting(database: &mut Database, name: &str, text: Option<String>) -> Result<()> {
    if is_role_setting(name) || name.starts_with("quota.") {
        return Err(SqlError::unsupported(format!("the setting \"{name}\" for a database")));
    }
    database.settings.retain(|(known, _)| known != name);
    database.settings.extend(text.map(|text| (name.to_owned(), text)));
    Ok(())
}

pub(super) fn check_size(database: &Database) -> Result<()> {
    let texts = database.settings.iter().flat_map(|(name, value)| [name, value]).chain(&database.comment);
    if texts.map(String::len).sum::<usize>() > TEXT_BYTES_MAX {
        let message = format!("the settings and comment of a database have at most {TEXT_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}
