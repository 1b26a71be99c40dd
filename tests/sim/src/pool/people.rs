//! Who takes part in a run: devices, their owners, and the pools they talk in. All of it follows from numbers, which the
//! tables keep and the trace shows.

use rockpool_peer_core::{DeviceKeys, DeviceType, Member, MemberDevice, Role, Standing};
use rockpool_proto::{AccountId, DeviceId, PoolId};

pub(super) struct Person {
    pub(super) secret: [u8; 32],
    pub(super) id: DeviceId,
    pub(super) account: u64,
}

/// Everybody, in order of their numbers.
pub(super) struct People {
    persons: Vec<Person>,
}

impl People {
    /// A device for each of these accounts.
    pub(super) fn new(owners: &[u64]) -> People {
        let person = |(number, account): (u8, &u64)| {
            let secret = [number + 1; 32];
            Person { secret, id: DeviceKeys::from_secret(&secret).device_id(), account: *account }
        };
        People { persons: (0..).zip(owners).map(person).collect() }
    }

    pub(super) fn count(&self) -> usize {
        self.persons.len()
    }

    pub(super) fn person(&self, device: usize) -> &Person {
        &self.persons[device]
    }

    /// The number of a device.
    pub(super) fn number_of(&self, id: DeviceId) -> Option<usize> {
        self.persons.iter().position(|person| person.id == id)
    }

    /// The devices of an account.
    pub(super) fn devices_of(&self, account: u64) -> impl Iterator<Item = usize> {
        (0..self.persons.len()).filter(move |device| self.persons[*device].account == account)
    }

    /// An account as devices are shown it.
    pub(super) fn card(&self, account: u64, standing: Standing) -> Member {
        let device = |device: usize| MemberDevice {
            key: DeviceKeys::from_secret(&self.persons[device].secret).public().clone(),
            name: String::new(),
            device_type: DeviceType::Unknown,
            exchange_key: None,
            revoked_at_ms: None,
            suspended: false,
        };
        Member {
            account: account_id(account),
            login_name: format!("user{account}"),
            display_name: String::new(),
            standing,
            since_change: 0,
            reads_from_ms: 0,
            retention: None,
            devices: self.devices_of(account).map(device).collect(),
        }
    }
}

/// The standing of somebody who left at that time, or of a member.
pub(super) fn standing(left_at_ms: Option<u64>) -> Standing {
    left_at_ms.map_or(Standing::Member(Role::Member), |since_ms| Standing::Former { since_ms })
}

/// The id of an account.
pub(super) fn account_id(account: u64) -> AccountId {
    AccountId([account as u8 + 1; 16])
}

/// The id of a pool.
pub(super) fn pool_id(pool: u64) -> PoolId {
    PoolId([pool as u8 + 1; 16])
}

/// The number of a pool.
pub(super) fn pool_number(id: PoolId) -> u64 {
    u64::from(id.0[0]) - 1
}
