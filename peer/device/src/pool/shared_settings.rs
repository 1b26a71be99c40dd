//! Passes the user's settings between the home and the peer, which shares them with the user's other devices.

use std::time::Duration;

use rockpool_peer_core::{Command, Input, Settings, Time};

use super::caller::Caller;
use super::open::OpenPool;
use crate::api::{ApiError, Event, PrivacySettings};
use crate::home::Home;
use crate::home::ignored::IgnoredPeople;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Settings from another device that the home has yet to take, as on a full disk.
pub(super) struct UnstoredSettings {
    settings: Settings,
    retry_at: Time,
}

impl OpenPool {
    /// Returns the time by which to order a change: the cluster's if it is known, since all devices share that.
    pub(super) fn shared_now_ms(&mut self) -> u64 {
        // The clock may have jumped since the peer last read it.
        self.input(Input::Timeout);
        self.now_ms().saturating_sub_signed(self.peer().clock_lead_ms().unwrap_or(0))
    }

    pub(super) fn share_settings(&mut self) {
        match self.home.shared_settings() {
            Ok(settings) => self.machine.peer.share_settings(&settings),
            Err(error) => tracing::warn!(%error, "the settings do not reach your other devices"),
        }
        self.input(Input::Timeout);
    }

    /// Applies what the user has changed on another device. What cannot be stored holds all the same, and is tried again.
    pub(super) fn take_shared_settings(&mut self) {
        let Some(settings) = self.machine.peer.take_new_settings().cloned() else {
            if self.unstored_settings.as_ref().is_some_and(|it| it.retry_at <= self.machine.time()) {
                _ = self.store_received_settings();
            }
            return;
        };
        self.unstored_settings = Some(UnstoredSettings { settings, retry_at: Time::default() });
        if let Err(error) = self.store_received_settings() {
            let failed = if self.apply_ignored().is_ok() { "stored" } else { "applied" };
            self.warn(format!("the settings of your other devices are not {failed}: {error}"));
        }
    }

    pub(super) fn store_received_settings(&mut self) -> Result<(), ApiError> {
        let Some(unstored) = &mut self.unstored_settings else { return Ok(()) };
        unstored.retry_at = self.machine.time().after(RETRY_INTERVAL);
        let is_new = self.home.merge_shared_settings(&unstored.settings)?;
        self.unstored_settings = None;
        if is_new { self.apply_ignored() } else { Ok(()) }
    }

    pub(super) fn privacy(&self) -> Result<PrivacySettings, ApiError> {
        self.with_unstored()?.map_or_else(|| self.home.privacy(), |(privacy, _)| Ok(privacy))
    }

    pub(super) fn ignored_people(&self) -> Result<IgnoredPeople, ApiError> {
        self.with_unstored()?.map_or_else(|| self.home.ignored_people(), |(_, people)| Ok(people))
    }

    fn with_unstored(&self) -> Result<Option<(PrivacySettings, IgnoredPeople)>, ApiError> {
        self.unstored_settings.as_ref().map_or(Ok(None), |it| self.home.preview_merge(&it.settings))
    }

    pub(super) fn change_privacy(
        &mut self,
        read_marks: Option<bool>,
        typing: Option<bool>,
    ) -> Result<PrivacySettings, ApiError> {
        let now_ms = self.shared_now_ms();
        if read_marks.or(typing).is_some() {
            self.store_received_settings()?;
            self.home.change_privacy_at(now_ms, read_marks, typing)?;
        }
        self.privacy()
    }

    /// Applies the newer settings of another home of the same account, which may never open this pool.
    #[doc(hidden)]
    pub fn take_settings_of(&mut self, other: &Home) -> Result<(), ApiError> {
        if other.must_session()?.account_id == self.home.must_session()?.account_id
            && self.home.merge_shared_settings(&other.shared_settings()?)?
        {
            self.apply_ignored()?;
            self.share_settings();
        }
        Ok(())
    }

    pub(super) fn apply_ignored(&mut self) -> Result<(), ApiError> {
        self.submit(Command::Ignore(self.ignored_people()?.by_account()), Caller::nobody());
        // Front ends read the history and the offers again.
        self.clients.publish(Event::Skipped { count: 0 });
        Ok(())
    }
}
