//! Tells people when their account was logged in to with a device that is new.
//!
//! Whoever has the password can add a device, and from then on it speaks for them. The cluster tells every device of a pool
//! who its members are and with which devices, so the others see it at once, or when they are next in a pool.

use rockpool_peer_core::names::sanitize_for_display;
use rockpool_peer_core::roster::{Directory, Member, MemberDevice};
use rockpool_proto::DeviceId;

use super::open::OpenPool;

impl OpenPool {
    /// Looks at members before the machine takes them over.
    pub(super) fn notice_own_devices(&mut self, members: &[Member]) {
        let own = self.machine.peer.device_id();
        let new = members.iter().flat_map(|member| new_devices(self.machine.peer.directory(), own, member));
        let texts: Vec<String> = new.map(sentence).collect();
        for text in texts {
            tracing::warn!("{text}");
            self.audience.warn(text);
        }
    }
}

/// Names the device by its id where people may copy a command: whoever added it has chosen its name.
fn sentence(device: &MemberDevice) -> String {
    let id = device.key.device_id().to_string();
    format!(
        "your account was logged in to with a new device, {}. If that was not you: rockpool device revoke {}, then \
         rockpool password --end-others",
        sanitize_for_display(&device.name),
        &id[..12]
    )
}

/// Devices of the account behind `own` that were not known. None while nothing is known of that account: then all are.
fn new_devices<'a>(directory: &Directory, own: DeviceId, member: &'a Member) -> Vec<&'a MemberDevice> {
    if directory.member_of(own).is_none_or(|known| known.account != member.account) {
        return Vec::new();
    }
    let is_new =
        |device: &&MemberDevice| device.revoked_at_ms.is_none() && directory.device(device.key.device_id()).is_none();
    member.devices.iter().filter(is_new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rockpool_peer_core::identity::DeviceKeys;
    use rockpool_peer_core::roster::{DeviceType, Role, Standing};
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
            standing: Standing::Member(Role::Member),
            since_change: 0,
            reads_from_ms: 0,
            retention: None,
            devices: devices.iter().map(device).collect(),
        }
    }

    #[test]
    fn new_devices_of_ones_own_account_are_told_once() {
        let own = DeviceKeys::from_secret(&[1; 32]).public().device_id();
        let mut directory = Directory::default();
        let new = |directory: &Directory, member: &Member| {
            new_devices(directory, own, member).iter().map(|device| device.name.clone()).collect::<Vec<_>>()
        };
        assert!(new(&directory, &member(1, &[1, 2])).is_empty(), "the first look at a pool");
        directory.put(member(1, &[1, 2]));
        directory.put(member(2, &[3]));
        assert_eq!(new(&directory, &member(1, &[1, 2, 4, 101])), ["device 4"]);
        assert!(new(&directory, &member(2, &[3, 5])).is_empty(), "somebody else's");
        directory.put(member(1, &[1, 2, 4]));
        assert!(new(&directory, &member(1, &[1, 2, 4])).is_empty());
    }
}
