//! Remembers the flags and environment variables of a start, so that a restart without them behaves the same.
//!
//! ```text
//!   defaults  <  file  <  remembered  <  environment  <  flags
//! ```
//!
//! The operator's latest instruction wins: a remembered value is dropped once its setting is edited in the file. The
//! values have a file of their own, because earlier releases refuse unknown keys in `rockpool.toml`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{NodeConfig, NodeSetting, file};
use crate::error::{ConfigError, Origin, StartError};
use crate::identity::{read_small_file, write_atomically};

const FILE_NAME: &str = "remembered.toml";
const FILE_HEADER: &str = "# Settings from earlier starts. To drop one, run `rockpool-node start --forget NAME`.\n";
/// Settings that concern only one start.
const PER_START: [&str; 5] = ["data", "join", "token", "token_file", "ca_from"];
const LISTENERS: [&str; 5] = ["grpc", "pg", "http", "web", "stun"];

/// What one start was told.
pub struct Sources<'a> {
    pub flags: &'a [(&'static str, String)],
    pub environment: &'a dyn Fn(&str) -> Option<String>,
    /// The value of `--config`.
    pub file: Option<&'a Path>,
    /// The values of `--forget`: names of settings, `config` or `all`.
    pub forget: &'a [String],
}

/// The settings of a start, including those remembered from earlier ones.
pub struct StartConfig {
    pub config: NodeConfig,
    /// Lines that tell the operator what was taken over from earlier starts, and what will not be.
    pub notices: Vec<String>,
    path: PathBuf,
    stored: Option<Remembered>,
    next: Remembered,
}

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Remembered {
    /// The number of settings, which reveals a truncated file. That must not pass for one without `sign_ups`.
    count: usize,
    config: Option<PathBuf>,
    settings: BTreeMap<String, Entry>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Entry {
    /// The setting's value in the configuration file when this one was given.
    overrides: Option<String>,
    value: String,
}

impl StartConfig {
    pub fn load(sources: &Sources<'_>) -> Result<StartConfig, StartError> {
        let given_file = sources.file.map(file::read).transpose()?;
        let located =
            NodeConfig::default().with_file(given_file.iter().flatten().filter(|it| it.setting.key == "data"))?;
        let located = located.with_overrides(sources.flags, &sources.environment)?;
        let path = located.data.join(FILE_NAME);
        let stored = if sources.forget.iter().any(|name| name == "all") { None } else { Remembered::read(&path)? };
        let mut next = stored.clone().unwrap_or(Remembered { count: 0, config: None, settings: BTreeMap::new() });
        next.forget(sources.forget)?;

        let mut reused = Vec::new();
        let written = match (given_file, &next.config) {
            (Some(written), _) => written,
            (None, Some(file)) => {
                reused.push(format!("--config {}", file.display()));
                file::read(file).map_err(|error| with_forget_advice(error, &reused))?
            }
            (None, None) if located.default_file().is_file() => file::read(&located.default_file())?,
            (None, None) => Vec::new(),
        };
        if let Some(file) = sources.file {
            next.config = Some(std::path::absolute(file).unwrap_or_else(|_| file.to_owned()));
        }
        let in_file = |key: &str| written.iter().find(|it| it.setting.key == key).map(|it| it.value.clone());
        next.settings.retain(|key, entry| entry.overrides == in_file(key));

        let given = sources.given();
        let mut config = NodeConfig::default().with_file(&written)?;
        // Settings of a later release are skipped but kept.
        for (setting, entry) in next.settings.iter().filter_map(|(key, entry)| Some((NodeSetting::named(key)?, entry)))
        {
            if !given.contains_key(setting.key) {
                reused.push(format!("{} {}", setting.flag(), entry.value));
                let applied = config.apply_setting(setting, &entry.value, Origin::Flag(setting.flag()));
                applied.map_err(|error| with_forget_advice(error, &reused))?;
            }
        }
        let mut config = config.with_overrides(sources.flags, &sources.environment)?;
        if sources.file.is_none() && next.config.is_some() {
            // The remembered file may name the folder's former place.
            config.data = located.released.data;
        }
        config.validate().map_err(|error| with_forget_advice(error, &reused))?;

        let mut notices = Vec::new();
        if !reused.is_empty() {
            notices.push(format!("remembered from earlier starts: {} (--forget NAME drops one)", reused.join(" ")));
        }
        for (key, (setting, value)) in given {
            match why_not_remembered(setting, &value, in_file(key).as_deref()) {
                Some(why) => notices.push(format!("`{key}` applies to this start only, because {why}")),
                None if setting.value_name == "FILE" => {
                    let value = std::path::absolute(&value).map_or(value, |path| path.display().to_string());
                    next.settings.insert(key.to_owned(), Entry { overrides: in_file(key), value });
                }
                None => drop(next.settings.insert(key.to_owned(), Entry { overrides: in_file(key), value })),
            }
        }
        next.count = next.settings.len();
        Ok(StartConfig { config, notices, path, stored, next })
    }

    /// Returns the configuration file, which need not exist, and the file of remembered settings.
    pub fn files(&self) -> (PathBuf, &Path) {
        (self.next.config.clone().unwrap_or_else(|| self.config.default_file()), &self.path)
    }

    /// Stores the settings for the next start. Call it once the node has started, so that mistakes are not remembered.
    pub fn save(&self) -> Result<(), StartError> {
        if self.stored.as_ref() == Some(&self.next) {
            return Ok(());
        }
        let path = &self.path;
        let text = toml::to_string(&self.next).map_err(std::io::Error::other).map_err(StartError::io("write", path))?;
        write_atomically(path, format!("{FILE_HEADER}{text}").as_bytes(), 0o600)
    }
}

impl Sources<'_> {
    /// Returns the lasting settings that flags and the environment give, by key.
    fn given(&self) -> BTreeMap<&'static str, (&'static NodeSetting, String)> {
        let lasting = NodeSetting::all().iter().filter(|setting| !PER_START.contains(&setting.key));
        let values = lasting.filter_map(|setting| {
            let flag = self.flags.iter().rfind(|(key, _)| *key == setting.key).map(|(_, value)| value.clone());
            Some((setting.key, (setting, flag.or_else(|| (self.environment)(&setting.variable()))?)))
        });
        values.collect()
    }
}

impl Remembered {
    fn read(path: &Path) -> Result<Option<Remembered>, StartError> {
        let Some(text) = read_small_file(path)? else { return Ok(None) };
        let is_valid = |it: &Remembered| {
            let is_key = |key: &String| key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            it.count == it.settings.len() && it.settings.keys().all(is_key)
        };
        let parsed = toml::from_str(&text).ok().filter(is_valid).ok_or_else(|| StartError::Damaged {
            path: path.to_owned(),
            reason: "the remembered settings are damaged; start once with --forget all and every setting that the \
                     node needs, such as --sign-ups"
                .to_owned(),
        })?;
        Ok(Some(parsed))
    }

    fn forget(&mut self, names: &[String]) -> Result<(), ConfigError> {
        for name in names {
            match name.trim_start_matches('-').replace('-', "_").as_str() {
                "all" => {}
                "config" => self.config = None,
                key if self.settings.remove(key).is_some() || NodeSetting::named(key).is_some() => {}
                key => {
                    let (origin, hint) = (Origin::Flag("--forget".to_owned()), super::settings::closest_setting(key));
                    return Err(ConfigError::UnknownKey { origin, key: name.clone(), hint });
                }
            }
        }
        Ok(())
    }
}

fn why_not_remembered(setting: &NodeSetting, value: &str, in_file: Option<&str>) -> Option<&'static str> {
    match setting.key {
        "sign_ups" if matches!((in_file, value), (Some("closed"), "invited" | "open") | (Some("invited"), "open")) => {
            Some("it admits more people than the configuration file does: change it there to keep it")
        }
        _ if setting.secret => Some("it is a secret: a file with it would be remembered"),
        key if LISTENERS.contains(&key) && value.ends_with(":0") => Some("port 0 means a new port each time"),
        "log" => Some("it is mostly raised for a while: put it in the configuration file to keep it"),
        "pg_plaintext_loopback" if matches!(value, "yes" | "true") => {
            Some("it turns TLS off: put it in the configuration file to keep it")
        }
        _ => None,
    }
}

/// Names the remembered settings in an error that they may have caused.
fn with_forget_advice(error: ConfigError, reused: &[String]) -> ConfigError {
    if reused.is_empty() {
        return error;
    }
    let reused = reused.join(" ");
    ConfigError::Combination(format!("{error}\nRemembered from earlier starts: {reused}. --forget NAME drops one"))
}

#[cfg(test)]
mod tests {
    use rockpool_metadata::meta::model::SignUpRule;

    use super::*;
    use crate::config::PlaintextPolicy;

    struct Folder(tempfile::TempDir);

    impl Folder {
        fn new() -> Folder {
            Folder(tempfile::tempdir().unwrap())
        }

        fn write(&self, name: &str, text: &str) -> String {
            std::fs::write(self.0.path().join(name), text).unwrap();
            self.0.path().join(name).display().to_string()
        }

        /// Starts with `given`, whose upper-case names are environment variables.
        fn start(&self, given: &[(&'static str, &str)]) -> Result<StartConfig, StartError> {
            let value = |name: &str| given.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
            let mut flags = vec![("data", self.0.path().display().to_string())];
            let settings = given.iter().filter(|(key, _)| NodeSetting::named(key).is_some());
            flags.extend(settings.map(|(key, value)| (*key, (*value).to_owned())));
            let (file, forget) = (value("config").map(PathBuf::from), Vec::from_iter(value("forget")));
            let sources = Sources { flags: &flags, environment: &value, file: file.as_deref(), forget: &forget };
            StartConfig::load(&sources).inspect(|loaded| loaded.save().unwrap())
        }

        fn sign_ups(&self, given: &[(&'static str, &str)]) -> SignUpRule {
            self.start(given).unwrap().config.sign_ups
        }
    }

    #[test]
    fn flags_variables_and_the_config_file_last_until_they_are_forgotten() {
        for source in ["sign_ups", "ROCKPOOL_SIGN_UPS", "config"] {
            let folder = Folder::new();
            let file = folder.write("node.toml", "sign_ups = 'closed'");
            let (value, name) = if source == "config" { (&*file, "config") } else { ("closed", "sign-ups") };
            assert_eq!(folder.sign_ups(&[(source, value)]), SignUpRule::Closed);
            let restarted = folder.start(&[]).unwrap();
            assert_eq!(restarted.config.sign_ups, SignUpRule::Closed, "{source}");
            assert!(restarted.notices[0].contains(&format!("--{name} {value}")), "{:?}", restarted.notices);
            assert_eq!(folder.sign_ups(&[("forget", name)]), SignUpRule::Open);
            assert_eq!(folder.sign_ups(&[]), SignUpRule::Open);
        }
    }

    #[test]
    fn latest_instruction_wins_between_a_flag_and_the_file() {
        let folder = Folder::new();
        folder.write("rockpool.toml", "grpc = '127.0.0.1:1'\nsign_ups = 'open'");
        folder.start(&[("grpc", "127.0.0.1:2"), ("sign_ups", "closed")]).unwrap();
        folder.write("rockpool.toml", "grpc = '127.0.0.1:1'\nsign_ups = 'invited'");
        let config = folder.start(&[]).unwrap().config;
        assert_eq!((config.grpc.port(), config.sign_ups), (2, SignUpRule::Invited));
        folder.write("rockpool.toml", "sign_ups = 'open'");
        assert_eq!(folder.sign_ups(&[]), SignUpRule::Open);
    }

    #[test]
    fn secrets_and_unsafe_settings_are_not_remembered_and_the_start_says_so() {
        let folder = Folder::new();
        let given = [("ROCKPOOL_TURN_SECRET", "swordfish"), ("pg_plaintext_loopback", "yes"), ("pg", "127.0.0.1:0")];
        let notices = folder.start(&given).unwrap().notices;
        assert_eq!(notices.iter().filter(|line| line.contains("this start only")).count(), 3, "{notices:?}");
        let stored = std::fs::read_to_string(folder.0.path().join(FILE_NAME)).unwrap();
        assert!(!format!("{stored}{notices:?}").contains("swordfish"));
        let config = folder.start(&[]).unwrap().config;
        assert_eq!((config.pg_plaintext_loopback, config.pg.port()), (PlaintextPolicy::Refused, 7432));
    }

    #[test]
    fn start_is_refused_when_remembered_settings_are_truncated_or_their_file_is_gone() {
        let folder = Folder::new();
        folder.start(&[("sign_ups", "closed"), ("leases", "off")]).unwrap();
        let whole = std::fs::read_to_string(folder.0.path().join(FILE_NAME)).unwrap();
        for length in 0..whole.trim_end().len() {
            folder.write(FILE_NAME, &whole[..length]);
            let error = folder.start(&[]).err().unwrap_or_else(|| panic!("accepted {}", &whole[..length]));
            assert!(error.exit_code() == 3 && error.to_string().contains("--forget all"), "{error}");
        }
        let file = folder.write("node.toml", "sign_ups = 'closed'");
        assert_eq!(folder.sign_ups(&[("forget", "all"), ("config", &file)]), SignUpRule::Closed);
        std::fs::remove_file(file).unwrap();
        let error = folder.start(&[]).err().unwrap().to_string();
        assert!(error.contains("node.toml") && error.contains("--forget"), "{error}");
        assert!(folder.start(&[("forget", "sign-up")]).err().unwrap().to_string().contains("did you mean `sign_ups`"));
    }

    #[test]
    fn opening_sign_ups_once_does_not_override_the_file_for_good() {
        let folder = Folder(tempfile::tempdir().unwrap());
        folder.write("rockpool.toml", "sign_ups = 'closed'");
        assert_eq!(folder.sign_ups(&[("ROCKPOOL_SIGN_UPS", "open")]), SignUpRule::Open);
        assert_eq!(folder.sign_ups(&[]), SignUpRule::Closed);
    }
}
