//! The successors of [`Config`] and [`Setting`], whose released forms cannot grow.

use std::ops::{Deref, DerefMut};
use std::sync::LazyLock;

use rockpool_database::memory::parse_bytes;
use rockpool_metadata::meta::model::SignUpRule;
use rockpool_proto::limits::PARCELS_BYTES_DEFAULT;

use super::access::{self, AccessConfig};
use super::settings::{closest_setting, edit_distance, flag_name, has_flag, variable_name};
use super::{Config, SETTINGS, Setting};

/// All validated settings of `rockpool-node start`.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub released: Config,
    pub access: AccessConfig,
    /// The folder or bucket for the mailboxes' parcels, and the limit on their size.
    pub mailbox_files_store: Option<String>,
    pub mailbox_files_disk: u64,
}

impl Default for NodeConfig {
    fn default() -> Self {
        let (released, access) = Default::default();
        NodeConfig { released, access, mailbox_files_store: None, mailbox_files_disk: PARCELS_BYTES_DEFAULT }
    }
}

impl From<Config> for NodeConfig {
    fn from(released: Config) -> Self {
        let sign_ups = Some(released.sign_ups).filter(|rule| *rule != SignUpRule::default());
        let access = AccessConfig { sign_ups, is_stun_off: released.stun.is_none(), ..AccessConfig::default() };
        NodeConfig { released, access, ..NodeConfig::default() }
    }
}

impl Deref for NodeConfig {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.released
    }
}

impl DerefMut for NodeConfig {
    fn deref_mut(&mut self) -> &mut Config {
        &mut self.released
    }
}

/// Each with the setting that it is listed after.
const MAILBOX_SETTINGS: [(&str, NodeSetting); 2] = [
    (
        "mailbox_disk",
        NodeSetting::new(
            "mailbox_files_store",
            "PLACE",
            "Where mailboxes hold files: a folder or s3://BUCKET/PREFIX that all nodes of this cluster share, and no \
             other cluster [default: the data folder, while there is one node]",
            |config, value| {
                config.mailbox_files_store = Some(value.to_owned());
                Ok(())
            },
        ),
    ),
    (
        "mailbox_files_store",
        NodeSetting::new(
            "mailbox_files_disk",
            "SIZE",
            "Space for the files in all mailboxes, or off; an account gets a quarter, up to 2GB; the same on all nodes \
             [default: 8GB]",
            |config, value| {
                let bytes = if value.eq_ignore_ascii_case("off") { Some(0) } else { parse_bytes(value) };
                config.mailbox_files_disk = bytes.ok_or("a size such as 50GB, or off, is expected")? as u64;
                Ok(())
            },
        ),
    ),
];

/// The definition of one setting. The fields are those of [`Setting`].
#[derive(Debug)]
pub struct NodeSetting {
    pub key: &'static str,
    pub value_name: &'static str,
    pub help: &'static str,
    pub secret: bool,
    setter: Setter,
}

type Set<T> = fn(&mut T, &str) -> Result<(), String>;

#[derive(Debug)]
enum Setter {
    Released(Set<Config>),
    Current(Set<NodeConfig>),
}

impl NodeSetting {
    pub(super) const fn new(
        key: &'static str,
        value_name: &'static str,
        help: &'static str,
        set: Set<NodeConfig>,
    ) -> Self {
        NodeSetting { key, value_name, help, secret: false, setter: Setter::Current(set) }
    }

    pub fn all() -> &'static [NodeSetting] {
        static ALL: LazyLock<Vec<NodeSetting>> = LazyLock::new(|| {
            let convert = |&Setting { key, value_name, help, secret, set }| NodeSetting {
                key,
                value_name,
                help,
                secret,
                setter: Setter::Released(set),
            };
            let mut all = Vec::from_iter(SETTINGS.iter().map(convert));
            for (neighbour, setting) in access::SETTINGS.into_iter().chain(MAILBOX_SETTINGS) {
                let at = all.iter().position(|it| it.key == neighbour).expect("the neighbour is listed");
                if setting.key == neighbour { all[at] = setting } else { all.insert(at + 1, setting) }
            }
            all
        });
        &ALL
    }

    pub fn named(key: &str) -> Option<&'static NodeSetting> {
        Self::all().iter().find(|setting| setting.key == key)
    }

    /// Returns the setting that an unknown environment variable is probably meant to be.
    pub fn misspelt_as(variable: &str) -> Option<&'static NodeSetting> {
        let name = variable.to_ascii_lowercase();
        let key = name.strip_prefix("rockpool")?.trim_start_matches(['_', '-']);
        // Stricter than for a key in the file, because devices and scripts have variables with this prefix too.
        let closest =
            closest_setting(key).filter(|closest| edit_distance(key, closest) <= closest.len().div_ceil(4).min(2));
        closest.and_then(Self::named).filter(|setting| setting.variable() != variable)
    }

    /// Parses a value and stores it. The error describes the expected value.
    pub fn set(&self, config: &mut NodeConfig, value: &str) -> Result<(), String> {
        match self.setter {
            Setter::Released(set) => set(config, value),
            Setter::Current(set) => set(config, value),
        }
    }

    pub fn has_flag(&self) -> bool {
        has_flag(self.key, self.secret)
    }

    pub fn flag(&self) -> String {
        flag_name(self.key)
    }

    pub fn variable(&self) -> String {
        variable_name(self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_variables_are_recognized_and_others_are_not() {
        let meant = |variable| NodeSetting::misspelt_as(variable).map(|setting| setting.key);
        assert_eq!(["ROCKPOOL_SIGNUPS", "ROCKPOOL_SIGN_UP", "rockpool_sign_ups"].map(meant), [Some("sign_ups"); 3]);
        assert_eq!(["ROCKPOOL_SIGN_UPS", "ROCKPOOL_CONFIG", "ROCKPOOL_PASSWORD", "PATH"].map(meant), [None; 4]);
        assert_eq!(meant("ROCKPOOL_HOME"), None);
    }
}
