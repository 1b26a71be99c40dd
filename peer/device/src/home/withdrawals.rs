//! The offers that were withdrawn here, and may have versions that this device has not heard of.

use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::ApiError;

const FILE_NAME: &str = "withdrawals.json";
/// Of more, the newest are remembered.
const WITHDRAWALS_MAX: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Withdrawal {
    pub(crate) device: String,
    pub(crate) counter: u64,
    /// The entry's hash in hex, which also tells the pools apart.
    pub(crate) hash: String,
    /// A hash of the offer's name, which its retraction erases and its versions share.
    pub(crate) name_hash: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Withdrawals {
    offers: Vec<Withdrawal>,
}

impl Home {
    pub(crate) fn withdrawals(&self) -> Vec<Withdrawal> {
        self.read_versioned::<Withdrawals>(FILE_NAME).unwrap_or_default().offers
    }

    pub(crate) fn add_withdrawal(&self, withdrawal: Withdrawal) -> Result<(), ApiError> {
        let mut offers = self.withdrawals();
        offers.retain(|it| *it != withdrawal);
        offers.push(withdrawal);
        offers.drain(..offers.len().saturating_sub(WITHDRAWALS_MAX));
        self.write_versioned(FILE_NAME, Withdrawals { offers })
    }
}
