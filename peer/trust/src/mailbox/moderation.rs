//! Decides whether the mailbox obeys a moderator's retraction.
//!
//! The switch is an entry of the message log, which the mailbox may never have held. So owners' devices report it.

use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1::ModerationSwitch;

use super::keys::Records;
use crate::action::Role;
use crate::ledger::Ledger;

/// Returns the role of a device's owner; `None` for a former member.
fn role_of(ledger: &Ledger, device: DeviceId) -> Option<Role> {
    ledger.owner_of(device).filter(|person| person.left.is_none()).map(|person| person.role)
}

/// Returns the switch to store from a device's request.
pub(super) fn accept(ledger: &Ledger, caller: DeviceId, switch: Option<ModerationSwitch>) -> Option<ModerationSwitch> {
    switch.filter(|_| role_of(ledger, caller) == Some(Role::Owner))
}

/// Returns whether device `by` may delete the messages that `author` wrote to the whole pool.
pub(super) fn may_moderate(records: &Records, ledger: &Ledger, by: DeviceId, author: DeviceId) -> bool {
    let admitted = records.iter().filter(|(device, _)| ledger.admits(**device));
    let switches = admitted.filter_map(|(device, record)| accept(ledger, *device, record.moderation));
    let is_on = switches.max_by_key(|switch| (switch.at_ms, !switch.on)).is_some_and(|switch| switch.on);
    is_on && role_of(ledger, by) > role_of(ledger, author).max(Some(Role::Member))
}
