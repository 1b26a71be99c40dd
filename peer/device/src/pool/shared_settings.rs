//! Passes the user's settings between the home and the peer, which shares them with the user's other devices.

use rockpool_peer_core::{Command, Input};

use super::caller::Caller;
use super::open::OpenPool;
use crate::api::{ApiError, Event};
use crate::home::Home;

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

    /// Applies what the user has changed on another device. After a failure, the next opening tries again.
    pub(super) fn take_shared_settings(&mut self) {
        let Some(settings) = self.machine.peer.take_new_settings() else { return };
        let merged = self.home.merge_shared_settings(settings);
        if let Err(error) = merged.and_then(|is_new| if is_new { self.apply_ignored() } else { Ok(()) }) {
            self.warn(format!("the settings of your other devices are not applied: {error}"));
        }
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
        self.submit(Command::Ignore(self.home.ignored_people()?.by_account()), Caller::nobody());
        // Front ends read the history and the offers again.
        self.clients.publish(Event::Skipped { count: 0 });
        Ok(())
    }
}
