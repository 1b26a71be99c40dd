//! Errors of the local store.

use std::path::Path;

use crate::api::{ApiError, ErrorCode};

/// An error of the local store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file cannot be opened, read or written.
    #[error("the local store: {}", describe(.0))]
    Database(#[from] redb::Error),
    /// The store was written by a later version of this program.
    #[error("the local store was written by a later version of rockpool: use that one")]
    OtherFormat,
    /// A record does not decode, or the file fails its checksums.
    #[error("the local store holds a damaged {0}")]
    Damaged(&'static str),
}

fn describe(error: &redb::Error) -> String {
    match error {
        redb::Error::PreviousIo => "a write has failed. If the disk is full, free some space".to_owned(),
        other => other.to_string(),
    }
}

macro_rules! database_errors {
    ($($error:ty),*) => {$(
        impl From<$error> for StoreError {
            fn from(error: $error) -> Self {
                StoreError::Database(error.into())
            }
        }
    )*};
}
database_errors!(
    std::io::Error,
    redb::DatabaseError,
    redb::TransactionError,
    redb::TableError,
    redb::StorageError,
    redb::CommitError
);

pub(super) type Result<T> = std::result::Result<T, StoreError>;

impl StoreError {
    /// Converts an error in opening the store at `path`. A damaged store gets advice.
    pub(crate) fn with_advice(self, path: &Path) -> ApiError {
        let path = path.display();
        let text = match self {
            StoreError::Damaged(what) => format!(
                "{path} has a damaged {what}, and was left as it is. Restore a backup (rockpool restore), or move the \
                 file away: the other devices in your pools then send their history again"
            ),
            other => other.to_string(),
        };
        ApiError::new(ErrorCode::Disk, text)
    }
}
