//! Decides when to report in the ledger which devices the cluster has shut out.

use std::collections::BTreeSet;

use rockpool_proto::DeviceId;
use rockpool_trust::Ledger;

use crate::roster::{Directory, Roster};

/// The most devices in one report, which must fit in a commit beside the key rotation.
const DEVICES_MAX: usize = 512;

#[derive(Debug, Default)]
pub(super) struct BarredReports {
    /// Our last report. It is not repeated, so members whom the cluster tells different things cannot fill the ledger.
    ours: Option<BTreeSet<DeviceId>>,
    /// The report that was due when we last looked.
    pending: Option<BTreeSet<DeviceId>>,
    /// The ledger's list when it was last applied.
    applied: BTreeSet<DeviceId>,
}

impl BarredReports {
    /// Returns the list to report, if the ledger's is wrong.
    pub(super) fn due(
        &mut self,
        ledger: &Ledger,
        directory: &Directory,
        roster: &Roster,
    ) -> Option<BTreeSet<DeviceId>> {
        // A removal entry spreads by itself.
        let is_removed = |device| {
            directory
                .pending_removals()
                .any(|(account, _)| directory.member_of(device).is_some_and(|it| it.account == account))
        };
        let barred =
            ledger.admitted_devices().filter(|device| directory.is_barred(roster, *device) && !is_removed(*device));
        let barred = BTreeSet::from_iter(barred.take(DEVICES_MAX));
        self.ours.take_if(|ours| *ours != barred);
        let is_reported = ledger.barred().iter().filter(|device| ledger.admits(**device)).eq(&barred);
        self.pending = (!is_reported && self.ours.is_none()).then_some(barred);
        self.pending.clone()
    }

    pub(super) fn handle_own_rotation(&mut self) {
        self.ours = self.pending.take().or(self.ours.take());
    }

    /// Returns whether the ledger's list has changed since the last call.
    pub(super) fn take_change(&mut self, ledger: &Ledger) -> bool {
        std::mem::replace(&mut self.applied, ledger.barred().clone()) != self.applied
    }
}
