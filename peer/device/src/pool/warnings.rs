//! Stores the warnings that no subscriber has received, and hands them to the next one.

use super::open::OpenPool;
use crate::api::WarningView;
use crate::home::StoredWarning;

impl OpenPool {
    /// Returns whether a front end receives this pool's events.
    pub fn has_subscribers(&self) -> bool {
        !self.clients.subscribers.is_empty()
    }

    /// Moves the buffered warnings to the home. Those that cannot be stored stay buffered.
    pub(super) fn store_unread_warnings(&mut self) {
        if std::mem::take(&mut self.clients.has_new_warning) {
            let (home, pool, now_ms) = (&self.home, &self.pool_name, self.machine.now_ms());
            self.clients.buffered_warnings.retain(|warning| home.store_warning(now_ms, pool, warning.clone()).is_err());
        }
    }

    pub(super) fn deliver_stored_warnings(&mut self) {
        let shown = |StoredWarning { pool, warning, .. }| match pool == self.pool_name {
            true => warning,
            false => warning.in_context(|text| format!("while {pool} was open: {text}")),
        };
        let warnings: Vec<WarningView> = match self.home.take_warnings() {
            Ok(stored) => stored.into_iter().map(shown).collect(),
            Err(error) => vec![error.into()],
        };
        warnings.into_iter().for_each(|warning| self.clients.warn_or_buffer(warning));
    }
}
