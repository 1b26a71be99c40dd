//! The settings that a person's devices share: privacy, and who is blocked or muted.
//!
//! Each stays in its own file. This module records when each was last changed, so that the later of two changes wins.

use std::collections::BTreeMap;

use rockpool_peer_core::{Setting, Settings};
use serde::{Deserialize, Serialize};

use super::Home;
use super::ignored::IgnoredPeople;
use crate::api::{ApiError, PrivacySettings};

const FILE_NAME: &str = "shared-settings.json";
const READ_MARKS: &str = "read_marks";
const TYPING: &str = "typing";
const OFF: &str = "off";

/// The version and value of each setting that was ever changed. The empty value is the default.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Changes {
    settings: BTreeMap<String, (u64, String)>,
}

impl Home {
    /// Returns the settings to share. One that differs from its record, as after the loss of its file, counts as older
    /// than any change. So does one that an earlier release has set.
    pub(crate) fn shared_settings(&self) -> Result<Settings, ApiError> {
        let in_force = self.settings_in_force()?.into_iter();
        let mut settings = Settings::from_iter(in_force.map(|(name, value)| (name, Setting { version: 0, value })));
        for (name, (version, value)) in self.changes().settings {
            if settings.get(&name).map_or("", |it| &it.value) == value {
                settings.insert(name, Setting { version, value });
            }
        }
        Ok(settings)
    }

    /// Records a change of the user's, and then has `save` store it. In this order a failure changes no setting.
    pub(crate) fn change_shared_settings(
        &self,
        now_ms: u64,
        (privacy, people): (PrivacySettings, IgnoredPeople),
        save: impl FnOnce() -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        let (before, after, recorded) = (self.settings_in_force()?, values_of(privacy, people), self.changes());
        let mut changes = recorded.clone();
        for name in before.keys().chain(after.keys()).filter(|name| before.get(*name) != after.get(*name)) {
            let known = changes.settings.entry(name.clone()).or_default();
            *known = (now_ms.max(known.0.saturating_add(1)), after.get(name).cloned().unwrap_or_default());
        }
        self.write_versioned(FILE_NAME, changes)?;
        save().inspect_err(|_| _ = self.write_versioned(FILE_NAME, recorded))
    }

    /// Applies the settings that are newer than this device's. Returns whether there were any.
    pub(crate) fn merge_shared_settings(&self, theirs: &Settings) -> Result<bool, ApiError> {
        let Some((privacy, people, changes)) = self.merged(theirs)? else { return Ok(false) };
        self.save_privacy(privacy)?;
        self.save_ignored_people(people)?;
        self.write_versioned(FILE_NAME, changes).map(|()| true)
    }

    /// Returns what [`Home::merge_shared_settings`] would store, if anything.
    pub(crate) fn preview_merge(
        &self,
        theirs: &Settings,
    ) -> Result<Option<(PrivacySettings, IgnoredPeople)>, ApiError> {
        Ok(self.merged(theirs)?.map(|(privacy, people, _)| (privacy, people)))
    }

    fn merged(&self, theirs: &Settings) -> Result<Option<(PrivacySettings, IgnoredPeople, Changes)>, ApiError> {
        let (ours, mut changes) = (self.shared_settings()?, self.changes());
        let newer = Vec::from_iter(theirs.iter().filter(|(name, setting)| ours.get(*name) < Some(setting)));
        if newer.is_empty() {
            return Ok(None);
        }
        let (mut privacy, mut people) = (self.privacy()?, self.ignored_people()?);
        for (name, Setting { version, value }) in newer {
            match name.split_once('/').unwrap_or((name, "")) {
                (READ_MARKS, _) => privacy.read_marks = value != OFF,
                (TYPING, _) => privacy.typing = value != OFF,
                ("blocked", account) => _ = people.blocked.insert(account.into(), value.clone()),
                ("muted", account) => _ = people.muted.insert(account.into(), value.clone()),
                // Left unrecorded, a later release's setting is applied after an upgrade.
                _ => continue,
            }
            changes.settings.insert(name.clone(), (*version, value.clone()));
        }
        [&mut people.blocked, &mut people.muted].into_iter().for_each(|list| list.retain(|_, name| !name.is_empty()));
        Ok(Some((privacy, people, changes)))
    }

    /// Encodes the privacy settings and as many blocks and mutes as fit, newest first. Padding hides whether there are any.
    pub(crate) fn pack_settings(&self, bytes: usize) -> Result<Vec<u8>, ApiError> {
        let mut settings = Vec::from_iter(self.shared_settings()?.into_iter().filter(|(_, it)| !it.value.is_empty()));
        settings
            .sort_by_key(|(name, it)| (name.contains('/'), name.starts_with("muted"), std::cmp::Reverse(it.version)));
        let mut packed = Vec::new();
        for (name, Setting { version, value }) in settings {
            let item = serde_json::json!([name, version, value]).to_string();
            if packed.len() + item.len() <= bytes {
                packed.extend(item.bytes());
            }
        }
        packed.resize(bytes, b' ');
        Ok(packed)
    }

    pub(crate) fn merge_packed_settings(&self, packed: &[u8]) -> Result<(), ApiError> {
        let items =
            serde_json::Deserializer::from_slice(packed).into_iter::<(String, u64, String)>().map_while(Result::ok);
        self.merge_shared_settings(&items.map(|(name, version, value)| (name, Setting { version, value })).collect())
            .map(drop)
    }

    fn changes(&self) -> Changes {
        self.read_versioned(FILE_NAME).unwrap_or_default()
    }

    fn settings_in_force(&self) -> Result<BTreeMap<String, String>, ApiError> {
        Ok(values_of(self.privacy()?, self.ignored_people()?))
    }
}

/// Returns the values that differ from the defaults.
fn values_of(
    PrivacySettings { read_marks, typing }: PrivacySettings,
    people: IgnoredPeople,
) -> BTreeMap<String, String> {
    let switches = [(READ_MARKS, read_marks), (TYPING, typing)].into_iter().filter(|(_, is_on)| !is_on);
    let mut values = BTreeMap::from_iter(switches.map(|(name, _)| (name.to_owned(), OFF.to_owned())));
    for (list, people) in [("blocked", people.blocked), ("muted", people.muted)] {
        values.extend(people.into_iter().map(|(account, name)| (format!("{list}/{account}"), name)));
    }
    values
}
