//! Records that the account was deleted. A restore of the cluster can undo that, so the record only changes what the user
//! is told, and the next session removes it.

use super::Home;
use crate::api::{ApiError, ErrorCode, Remedy};

const FILE_NAME: &str = "deleted.json";

impl Home {
    pub(crate) fn is_account_deleted(&self) -> bool {
        self.files.read(FILE_NAME).is_ok_and(|found| found.is_some())
    }

    pub(crate) fn set_account_deleted(&self, is_deleted: bool) {
        if is_deleted {
            // It would create the account again at a restored cluster.
            self.update_resync_state(|state| state.ticket.clear());
        }
        let stored = match is_deleted {
            _ if is_deleted == self.is_account_deleted() => Ok(()),
            true => self.write_json(FILE_NAME, &serde_json::json!({ "format": 1 })),
            false => self.files.remove(FILE_NAME),
        };
        if let Err(error) = stored {
            tracing::info!(%error, "cannot record whether the account is deleted");
        }
    }

    pub(crate) fn deleted_account_error() -> ApiError {
        let advice = ". Its history stays readable here. For another account, use another --home";
        ApiError::new(ErrorCode::Denied, "this account was deleted, by its owner or by the cluster's operator")
            .with_remedy(Remedy::NewDevice, advice)
    }
}
