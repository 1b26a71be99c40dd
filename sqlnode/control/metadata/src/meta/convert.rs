//! Conversions between the metadata model and the generated protobuf types or the ledger's.

use bytes::Bytes;
use rockpool_proto::limits::RETENTION_SECONDS_MAX;
use rockpool_proto::meta::v1 as wire;

use super::compat::unsigned_keys;
use super::model::{
    Account, AccountKind, Device, DeviceKind, History, Invite, KeyRecord, Member, Pool, PoolSettings, Retention, Role,
};

/// Converts a 16-byte id to its protobuf form.
pub fn id(bytes: &[u8; 16]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

impl From<Account> for wire::Account {
    fn from(account: Account) -> Self {
        Self {
            account_id: id(account.id.as_bytes()),
            login_name: account.login_name,
            display_name: account.display_name,
            kind: match account.kind {
                AccountKind::Person => wire::AccountKind::Person,
                AccountKind::Guest => wire::AccountKind::Guest,
            }
            .into(),
            expires_at_us: account.expires_us.unwrap_or_default(),
        }
    }
}

impl From<wire::DeviceType> for DeviceKind {
    fn from(kind: wire::DeviceType) -> Self {
        match kind {
            wire::DeviceType::Unspecified => Self::Unspecified,
            wire::DeviceType::Desktop => Self::Desktop,
            wire::DeviceType::Mobile => Self::Mobile,
            wire::DeviceType::Browser => Self::Browser,
            wire::DeviceType::Server => Self::Server,
        }
    }
}

impl From<DeviceKind> for wire::DeviceType {
    fn from(kind: DeviceKind) -> Self {
        match kind {
            DeviceKind::Unspecified => Self::Unspecified,
            DeviceKind::Desktop => Self::Desktop,
            DeviceKind::Mobile => Self::Mobile,
            DeviceKind::Browser => Self::Browser,
            DeviceKind::Server => Self::Server,
        }
    }
}

impl From<KeyRecord> for wire::KeyRecord {
    fn from(record: KeyRecord) -> Self {
        Self {
            number: record.number,
            exchange_key: Bytes::copy_from_slice(&record.exchange_key),
            signature: Bytes::copy_from_slice(&record.signature),
        }
    }
}

impl From<Device> for wire::Device {
    fn from(device: Device) -> Self {
        let (exchange_key, key_record) = unsigned_keys::split(device.key_record);
        Self {
            device_id: id(device.id.as_bytes()),
            account_id: id(device.account.as_bytes()),
            name: device.name,
            r#type: wire::DeviceType::from(device.kind).into(),
            signing_key: Bytes::copy_from_slice(&device.signing_key),
            created_at_us: device.created_at_us,
            revoked_at_us: device.revoked_at_us.unwrap_or_default(),
            suspended_until_us: device.suspended_until_us.unwrap_or_default(),
            last_seen_us: device.last_seen_us.unwrap_or_default(),
            exchange_key,
            key_record: key_record.map(Into::into),
        }
    }
}

impl From<Role> for wire::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Member => Self::Member,
            Role::Admin => Self::Admin,
            Role::Owner => Self::Owner,
        }
    }
}

impl From<rockpool_trust::Role> for Role {
    fn from(role: rockpool_trust::Role) -> Self {
        match role {
            rockpool_trust::Role::Member => Self::Member,
            rockpool_trust::Role::Admin => Self::Admin,
            rockpool_trust::Role::Owner => Self::Owner,
        }
    }
}

impl Role {
    /// Converts a role from protobuf, or returns `None` if it is unspecified.
    pub fn from_wire(role: wire::Role) -> Option<Self> {
        match role {
            wire::Role::Unspecified => None,
            wire::Role::Member => Some(Self::Member),
            wire::Role::Admin => Some(Self::Admin),
            wire::Role::Owner => Some(Self::Owner),
        }
    }
}

impl PoolSettings {
    /// Returns these settings with a client's requested changes applied.
    #[must_use]
    pub fn changed(self, wanted: &wire::PoolSettings, now_us: i64) -> Self {
        Self {
            invites_from: Role::from_wire(wanted.invites_from()).unwrap_or(self.invites_from),
            history: match wanted.history() {
                wire::History::Unspecified => self.history,
                wire::History::All => History::All,
                wire::History::SinceJoining => History::SinceJoining,
            },
            retention: match wanted.retention.map(|wanted| wanted.keep_seconds) {
                None => self.retention,
                Some(0) => None,
                Some(seconds) => Some(Retention {
                    keep_seconds: seconds.min(RETENTION_SECONDS_MAX),
                    since_us: self.retention.map_or(now_us, |before| before.since_us),
                }),
            },
        }
    }
}

impl From<PoolSettings> for wire::PoolSettings {
    fn from(settings: PoolSettings) -> Self {
        let history = match settings.history {
            History::All => wire::History::All,
            History::SinceJoining => wire::History::SinceJoining,
        };
        Self {
            invites_from: wire::Role::from(settings.invites_from).into(),
            history: history.into(),
            retention: settings.retention.map(Into::into),
        }
    }
}

impl From<Retention> for wire::Retention {
    fn from(Retention { keep_seconds, since_us }: Retention) -> Self {
        Self { keep_seconds, since_us }
    }
}

impl From<Invite> for wire::Invite {
    fn from(invite: Invite) -> Self {
        Self {
            invite_id: id(&invite.id),
            made_by: Some(invite.made_by.into()),
            created_at_us: invite.created_at_us,
            expires_at_us: invite.expires_at_us,
            uses: invite.uses,
            uses_left: invite.uses_left,
        }
    }
}

impl From<Member> for wire::Member {
    fn from(member: Member) -> Self {
        Self {
            account: Some(member.account.into()),
            role: member.left_at_us.map_or_else(|| member.role.into(), |_| wire::Role::Unspecified).into(),
            joined_at_us: member.joined_at_us,
            devices: member.devices.into_iter().map(Into::into).collect(),
            left_at_us: member.left_at_us.unwrap_or_default(),
            since_change: member.since_change,
            reads_from_us: member.reads_from_us.unwrap_or_default(),
            retention: member.retention.map(Into::into),
        }
    }
}

impl From<Pool> for wire::Pool {
    fn from(pool: Pool) -> Self {
        Self {
            pool_id: id(pool.id.as_bytes()),
            name: pool.name,
            my_role: wire::Role::from(pool.my_role).into(),
            member_count: pool.member_count,
            created_at_us: pool.created_at_us,
            settings: Some(pool.settings.into()),
            renamed_to: String::new(),
        }
    }
}
