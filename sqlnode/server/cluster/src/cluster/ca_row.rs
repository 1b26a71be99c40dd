//! Stores the state of the certificate authorities as JSON in `system.cluster`. There is no row before the first rotation.

use rockpool_database::database::cluster_rows::{delete_row, read_row, write_row};
use rockpool_database::database::{DbError, Tx};

use crate::identity::CaState;

/// The number in the row's name is its format version.
const ROW: &str = "certificate_authorities_1";

pub fn read_ca_state(tx: &mut Tx<'_>) -> Result<Option<CaState>, DbError> {
    read_row(tx, ROW)
}

/// Replaces or removes the row.
pub fn write_ca_state(tx: &mut Tx<'_>, state: Option<&CaState>) -> Result<(), DbError> {
    match state {
        Some(state) => write_row(tx, ROW, state),
        None => delete_row(tx, ROW),
    }
}
