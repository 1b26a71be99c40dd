//! Parses the TOML configuration file, a flat list of settings, and records each setting's line number.

use std::io;
use std::path::{Path, PathBuf};

use rockpool_text::{decode, numbered_lines, read_file, trim};
use toml::de::{DeTable, DeValue};
use zeroize::Zeroizing;

use super::NodeSetting;
use super::settings::closest_setting;
use crate::error::{ConfigError, Origin};

/// One setting read from the configuration file, with its location.
pub(super) struct FileSetting {
    pub(super) setting: &'static NodeSetting,
    pub(super) value: String,
    pub(super) origin: Origin,
}

/// Reads a text file in any Unicode encoding, with line feeds between its trimmed lines.
pub fn read_text_file(path: &Path) -> io::Result<Zeroizing<String>> {
    let text =
        decode(&read_file(path)?).ok_or_else(|| io::Error::other("it is not UTF-8 or UTF-16; save it as UTF-8"))?;
    Ok(Zeroizing::new(Vec::from_iter(numbered_lines(&text).map(|(_, line)| trim(line))).join("\n")))
}

/// Reads a configuration file. Every key must be a known setting and appear only once.
pub(super) fn read(path: &Path) -> Result<Vec<FileSetting>, ConfigError> {
    let text = read_text_file(path).map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
    let line_of = |offset: usize| 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
    let origin_at = |offset: usize| Origin::File(path.to_owned(), line_of(offset));

    let table = DeTable::parse(&text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        ConfigError::Syntax { origin: origin_at(offset), reason: error.message().to_owned() }
    })?;
    let mut written = Vec::new();
    for (key, value) in table.get_ref() {
        let origin = origin_at(key.span().start);
        let name: &str = key.get_ref();
        let Some(setting) = NodeSetting::named(name) else {
            return Err(ConfigError::UnknownKey { origin, key: name.to_owned(), hint: closest_setting(name) });
        };
        let value = match value.get_ref() {
            DeValue::String(text) => text.to_string(),
            DeValue::Integer(number) if number.radix() == 10 => number.as_str().to_owned(),
            DeValue::Boolean(yes) => yes.to_string(),
            other => {
                let reason = "a string or a number is expected".to_owned();
                let value = format!("(a {})", other.type_str());
                return Err(ConfigError::BadValue { origin, key: setting.key, value, reason });
            }
        };
        written.push(FileSetting { setting, value, origin });
    }
    Ok(written)
}

/// Returns the data folder that a configuration file names, if it names one.
pub fn data_folder_in(path: &Path) -> Result<Option<PathBuf>, ConfigError> {
    Ok(read(path)?.into_iter().find(|line| line.setting.key == "data").map(|line| line.value.into()))
}

/// The settings that determine a node's addresses, which must persist across restarts.
const ADDRESS_SETTINGS: [&str; 4] = ["grpc", "pg", "http", "advertise"];

/// Generates a configuration file that persists the address flags, or `None` if there is nothing to persist.
pub(super) fn address_settings_text(flags: &[(&'static str, String)]) -> Option<String> {
    // Don't persist addresses with port 0, which means a new port at each start. `advertise` is exempt: it has no port,
    // but may be an IPv6 address that ends in `:0`.
    let lasts = |key, value: &str| key == "advertise" || !value.ends_with(":0");
    // Persist the certificate settings with the web address, which is useless without them.
    let web_lasts = flags.iter().any(|(key, value)| *key == "web" && lasts(*key, value));
    let of_web = |key: &str| web_lasts && (key.starts_with("web") || key.starts_with("acme"));
    let lasting =
        flags.iter().filter(|(key, value)| (ADDRESS_SETTINGS.contains(key) && lasts(*key, value)) || of_web(key));
    let written = |key: &str, value: &str| match std::path::absolute(value) {
        Ok(path) if NodeSetting::named(key).is_some_and(|it| it.value_name == "FILE") => path.display().to_string(),
        _ => value.to_owned(),
    };
    let lines: String =
        lasting.map(|(key, value)| format!("{key} = {}\n", toml::Value::from(written(key, value)))).collect();
    (!lines.is_empty()).then(|| {
        format!("# Where this node listens, from the flags of its first start. Flags and environment variables win.\n{lines}")
    })
}
