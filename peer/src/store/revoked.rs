//! Erases a revoked device's MLS states, each of which holds a copy of its signing key.

use rockpool_peer_core::{MLS_STATE_RECORD, Table as CoreTable};

use super::scrub::NEEDS_SCRUB_KEY;
use super::{METADATA_TABLE, Result, Store, core_table};

impl Store {
    /// Deletes every pool's MLS state, purges it from the file, and closes the store. The epoch keys stay, so the
    /// history remains readable.
    pub(crate) fn erase_mls_states(self) -> Result<()> {
        let (transaction, mut has_erased) = (self.database.begin_write()?, false);
        transaction.open_table(core_table(CoreTable::Ledger))?.retain(|key, _| {
            let is_state = key.split_first_chunk::<16>().is_some_and(|(_pool, name)| name == MLS_STATE_RECORD);
            has_erased |= is_state;
            !is_state
        })?;
        if has_erased {
            transaction.open_table(METADATA_TABLE)?.insert(NEEDS_SCRUB_KEY, [].as_slice())?;
            transaction.commit()?;
        } else {
            transaction.abort()?;
        }
        self.scrub()
    }
}
