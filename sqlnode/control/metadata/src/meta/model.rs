//! Rust types for the rows of the metadata tables: accounts, devices, login sessions and members. `convert` maps them
//! to protobuf.

use rockpool_proto::{AccountId, DeviceId, PoolId};

/// A node's policy for creating accounts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SignUpRule {
    /// Nobody may sign up.
    Closed,
    /// Signing up requires an invite to a pool, which the new account joins.
    Invited,
    /// Anybody may sign up.
    #[default]
    Open,
}

/// Distinguishes full accounts from guest accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountKind {
    /// A full account with a password.
    Person,
    /// A temporary account without a password.
    Guest,
}

impl AccountKind {
    /// Parses the value of the `kind` column.
    pub fn from_word(word: &str) -> Self {
        if word == "guest" { Self::Guest } else { Self::Person }
    }
}

/// An account, as visible to its owner and to members of its pools.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// Identifies the account; never changes.
    pub id: AccountId,
    /// The name used to log in. It is unique, ignoring case.
    pub login_name: String,
    /// The name shown to other users.
    pub display_name: String,
    pub kind: AccountKind,
    /// The time after which the account cannot log in or be in a pool, or `None` if it never expires.
    pub expires_us: Option<i64>,
}

/// The type of client that a device is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceKind {
    Unspecified,
    /// A desktop or laptop.
    Desktop,
    /// A phone or tablet.
    Mobile,
    /// A browser tab.
    Browser,
    /// An unattended machine.
    Server,
}

/// Each device kind with its value in the `kind` column.
const DEVICE_KINDS: [(DeviceKind, &str); 5] = [
    (DeviceKind::Unspecified, "unspecified"),
    (DeviceKind::Desktop, "desktop"),
    (DeviceKind::Mobile, "mobile"),
    (DeviceKind::Browser, "browser"),
    (DeviceKind::Server, "server"),
];

impl DeviceKind {
    /// Returns the value stored in the `kind` column.
    pub fn as_str(self) -> &'static str {
        DEVICE_KINDS.iter().find(|(kind, _)| *kind == self).map_or("unspecified", |(_, word)| word)
    }

    /// Parses the value of the `kind` column. An unknown value gives `Unspecified`.
    pub fn from_word(word: &str) -> Self {
        DEVICE_KINDS.iter().find(|(_, known)| *known == word).map_or(Self::Unspecified, |(kind, _)| *kind)
    }
}

/// A device's signed record of the public key with which others encrypt to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    /// The key's sequence number, which starts at 1 and increases with each new key of the device.
    pub number: u64,
    /// X25519 public key.
    pub exchange_key: [u8; 32],
    /// Signature over the number and the key, by the device's signing key.
    pub signature: [u8; 64],
}

/// A device registered to an account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// The device's id, derived from its signing key.
    pub id: DeviceId,
    /// The account that the device belongs to.
    pub account: AccountId,
    /// The name that the owner gave the device.
    pub name: String,
    pub kind: DeviceKind,
    /// Ed25519 public key.
    pub signing_key: [u8; 32],
    /// The device's newest exchange key, or `None` until it has logged in with one.
    pub key_record: Option<KeyRecord>,
    /// The time at which the device was registered.
    pub created_at_us: i64,
    /// The time at which the device was revoked, if it was.
    pub revoked_at_us: Option<i64>,
    /// The time of the device's last contact with the cluster. `None` if the caller may not see it.
    pub last_seen_us: Option<i64>,
    /// In a pool's member list: the end of the device's suspension from that pool.
    pub suspended_until_us: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionId(pub [u8; 16]);

/// The authenticated caller of a request, as identified by its access token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    pub account: AccountId,
    pub device: DeviceId,
    pub session: SessionId,
}

/// A member's role in a pool, ordered by increasing privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// May read, write and invite.
    Member,
    /// May also remove members and revoke any invite.
    Admin,
    /// Has full control of the pool, having created or inherited it.
    Owner,
}

impl Role {
    /// Returns the value stored in the `role` column.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Member => "member",
            Role::Admin => "admin",
            Role::Owner => "owner",
        }
    }

    /// Parses the value of the `role` column.
    pub fn from_word(word: &str) -> Self {
        match word {
            "owner" => Role::Owner,
            "admin" => Role::Admin,
            _ => Role::Member,
        }
    }
}

/// How much of a pool's message history a new member may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum History {
    /// All messages.
    All,
    /// Only messages sent after joining.
    SinceJoining,
}

impl History {
    /// Returns the value stored in the `history` column.
    pub fn as_str(self) -> &'static str {
        match self {
            History::All => "all",
            History::SinceJoining => "since joining",
        }
    }

    /// Parses the value of the `history` column. An unknown value gives the more restrictive setting.
    pub fn from_word(word: &str) -> Self {
        if word == "all" { History::All } else { History::SinceJoining }
    }
}

/// A pool's settings, which its owners control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolSettings {
    /// The lowest role that may invite.
    pub invites_from: Role,
    /// The history visible to members who join from now on.
    pub history: History,
    /// How long devices retain messages. `None` means forever.
    pub retention: Option<Retention>,
}

/// A pool's policy for how long devices retain message text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The age at which message text is deleted.
    pub keep_seconds: u64,
    /// The time at which retention was enabled. Earlier messages are not deleted.
    pub since_us: i64,
}

/// A current or former member of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub account: Account,
    /// The member's role. It is meaningless for a former member.
    pub role: Role,
    pub joined_at_us: i64,
    /// The time at which a former member left, or `None` for a current member.
    pub left_at_us: Option<i64>,
    /// The pool's change number when the member joined or left.
    pub since_change: u64,
    /// The member may read messages written from this time on. `None` means all messages.
    pub reads_from_us: Option<i64>,
    /// The pool's retention setting, which the member's devices enforce.
    pub retention: Option<Retention>,
    /// All of the member's devices, including revoked ones.
    pub devices: Vec<Device>,
}

/// A pool as one of its members sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pool {
    /// Identifies the pool; never changes.
    pub id: PoolId,
    pub name: String,
    /// The requesting member's role in the pool.
    pub my_role: Role,
    pub member_count: u32,
    pub created_at_us: i64,
    pub settings: PoolSettings,
}

/// An invite that can still be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invite {
    /// The public part of the invite.
    pub id: [u8; 16],
    pub made_by: Account,
    /// When the invite was made, in microseconds since 1970.
    pub created_at_us: i64,
    pub expires_at_us: i64,
    /// The total number of uses that the invite allows.
    pub uses: u32,
    pub uses_left: u32,
}
