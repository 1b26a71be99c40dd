//! Members' reports of the devices that the cluster has shut out, such as those of a deleted account.
//!
//! The cluster can write no commit, and most members can remove nobody. But every member can rotate the key, so the report
//! is a field after a rotation, which earlier releases skip. It changes no membership, and the next report replaces it.

use std::collections::BTreeSet;

use prost::Message as _;
use rockpool_proto::DeviceId;

use super::Ledger;
use crate::action::Action;
use crate::commit::{Author, Commit};
use crate::violation::RuleViolation;

#[derive(prost::Message)]
struct Report {
    /// The ids, one after the other.
    #[prost(bytes = "vec", optional, tag = "121")]
    devices: Option<Vec<u8>>,
}

impl Ledger {
    /// Returns the devices that the cluster had shut out when a member last reported that.
    #[doc(hidden)]
    pub fn barred(&self) -> &BTreeSet<DeviceId> {
        &self.barred
    }

    pub(super) fn record_barred(&mut self, commit: &Commit) {
        if matches!(commit.act, Action::Rekey(_))
            && let Ok(Report { devices: Some(ids) }) = Report::decode(commit.wire.content.clone())
        {
            self.barred = ids.as_chunks().0.iter().copied().map(DeviceId).collect();
        }
    }
}

impl Commit {
    /// Adds a report to a drafted key rotation.
    #[doc(hidden)]
    pub fn barring(&self, author: Author<'_>, devices: &BTreeSet<DeviceId>) -> Result<Commit, RuleViolation> {
        self.extended(author, &Report { devices: Some(devices.iter().flat_map(|id| id.0).collect()) }.encode_to_vec())
    }
}
