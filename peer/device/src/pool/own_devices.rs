//! Warns the user when a new device logs in to their account.
//!
//! Anyone with the password can add a device, which then acts for the account. The cluster sends each device in a pool
//! the members and their devices, so the account's other devices notice at once, or when they next open a pool.

use rockpool_peer_core::names::sanitize_for_display;
use rockpool_peer_core::roster::{Directory, Member, MemberDevice};
use rockpool_proto::DeviceId;

use super::open::OpenPool;
use crate::api::{Remedy, WarningView};

impl OpenPool {
    /// Checks updated members for new devices of this account. Must run before the state machine sees the update.
    pub(super) fn warn_of_new_own_devices(&mut self, members: &[Member]) {
        let own = self.machine.peer.device_id();
        let is_own = |member: &&Member| member.devices.iter().any(|device| device.key.device_id() == own);
        let Some(member) = members.iter().find(is_own) else { return };
        let stored = self.home.own_devices();
        let seen = stored.as_ref().ok().and_then(Option::as_deref);
        for device in new_devices(self.machine.peer.directory(), own, member, seen) {
            let warning = new_device_warning(device);
            tracing::warn!("{}", warning.text);
            self.clients.warn_or_buffer(warning);
        }
        // The warnings are stored before their devices count as seen.
        self.store_unread_warnings();
        let saved = stored.and_then(|seen| {
            let mut seen = seen.unwrap_or_default();
            let ids = member.devices.iter().map(|device| device.key.device_id().to_string());
            let unseen: Vec<String> = ids.filter(|id| !seen.contains(id)).collect();
            seen.extend_from_slice(&unseen);
            if unseen.is_empty() { Ok(()) } else { self.home.save_own_devices(seen) }
        });
        if let Err(error) = saved {
            self.clients.warn_or_buffer(error.into());
        }
    }
}

/// Formats the new-device warning. The suggested command uses the device id, because whoever added the device chose its
/// name.
fn new_device_warning(device: &MemberDevice) -> WarningView {
    let id = device.key.device_id().to_string();
    let cause = format!("your account was logged in to with a new device, {}", sanitize_for_display(&device.name));
    let advice = format!(". If that was not you: rockpool device revoke {id:.12}, then rockpool password --end-others");
    WarningView::new(cause, Remedy::RevokeDevice, &advice)
}

/// Returns the devices of `own`'s account that are not among those `seen` in any pool. Without such a list, this
/// pool's directory decides; if that lacks the account too, it is the first look, and no device counts as new.
fn new_devices<'a>(
    directory: &Directory,
    own: DeviceId,
    member: &'a Member,
    seen: Option<&[String]>,
) -> Vec<&'a MemberDevice> {
    let is_new = |id: DeviceId| match seen.filter(|seen| seen.contains(&own.to_string())) {
        Some(seen) => !seen.contains(&id.to_string()),
        None => directory.member_of(own).is_some() && directory.device(id).is_none(),
    };
    member.devices.iter().filter(|device| device.revoked_at_ms.is_none() && is_new(device.key.device_id())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rockpool_peer_core::identity::DeviceKeys;
    use rockpool_peer_core::roster::{DeviceType, MembershipStatus, Role};
    use rockpool_proto::AccountId;

    fn member(account: u8, devices: &[u8]) -> Member {
        let device = |seed: &u8| MemberDevice {
            key: DeviceKeys::from_secret(&[*seed; 32]).public().clone(),
            name: format!("device {seed}"),
            device_type: DeviceType::Desktop,
            exchange_key: None,
            revoked_at_ms: (*seed > 100).then_some(1),
            suspended: false,
        };
        Member {
            account: AccountId([account; 16]),
            login_name: "ann".into(),
            display_name: "Ann".into(),
            standing: MembershipStatus::Member(Role::Member),
            since_change: 0,
            reads_from_ms: 0,
            retention: None,
            devices: devices.iter().map(device).collect(),
        }
    }

    #[test]
    fn new_devices_of_own_account_are_reported_once() {
        let own = DeviceKeys::from_secret(&[1; 32]).public().device_id();
        let mut directory = Directory::default();
        let new = |directory: &Directory, member: &Member, seen: Option<&[String]>| {
            new_devices(directory, own, member, seen).iter().map(|device| device.name.clone()).collect::<Vec<_>>()
        };
        assert!(new(&directory, &member(1, &[1, 2]), None).is_empty(), "the first look at a pool");
        directory.put(member(1, &[1, 2]));
        assert_eq!(new(&directory, &member(1, &[1, 2, 4, 101]), None), ["device 4"]);
        // A device that has only logged in never reaches the directory, which follows the ledger.
        let seen = Vec::from_iter(member(1, &[1, 2, 4]).devices.iter().map(|it| it.key.device_id().to_string()));
        assert!(new(&directory, &member(1, &[1, 2, 4]), Some(&seen)).is_empty());
        assert_eq!(new(&Directory::default(), &member(1, &[1, 4, 5]), Some(&seen)), ["device 5"], "in another pool");
    }
}
