//! The actions that a ledger commit can contain.

mod compat;

pub use compat::{ListedDevice, ListedPerson, Upgrade};

use bytes::Bytes;
use rockpool_proto::{AccountId, DeviceId, Epoch};

use crate::account::AccountKey;
use crate::identity::SIGNATURE_BYTES;

/// A member's role, ordered by privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Can chat and share files.
    Member,
    /// Can also remove members and revoke invites.
    Admin,
    /// Controls roles and settings. The pool's founder or a successor.
    Owner,
}

/// The pool settings stored in the ledger, which owners control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// The lowest role that may invite.
    pub invites_from: Role,
    /// The lowest role that may pin an announcement without a vote.
    pub announces_from: Role,
    /// Whether new members get the message keys of earlier epochs, and so can read the history.
    pub shares_history: bool,
    /// Whether guests may join.
    pub admits_guests: bool,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules { invites_from: Role::Member, announces_from: Role::Admin, shares_history: true, admits_guests: false }
    }
}

/// An invite's id, in both the ledger and the cluster's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InviteId(pub [u8; 16]);

/// A reference to a message log entry that includes its hash, so that the entry cannot be substituted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryPin {
    pub device: DeviceId,
    /// The entry's position in its device's chain.
    pub counter: u64,
    /// The hash of the entry's header.
    pub hash: [u8; 32],
}

/// An action that a majority of members can take by vote, regardless of their roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Motion {
    /// Removes an account and prevents it from rejoining with any invite.
    Ban(AccountId),
    /// Lifts a ban.
    Pardon(AccountId),
    /// Changes a member's role.
    SetRole(AccountId, Role),
    /// Retracts any member's message.
    Retract(EntryPin),
    /// Pins a message as an announcement.
    Announce(EntryPin),
}

/// A key rotation: a new epoch of the pool's MLS group. The commit's author holds the new key.
#[derive(Clone, PartialEq, Eq)]
pub struct Rekey {
    /// The MLS commit, or `None` to start a new group with only the author.
    pub mls_commit: Option<Bytes>,
    /// Devices that held the previous key and are excluded from this one.
    pub dropped: Vec<DeviceId>,
    /// The BLAKE3 hash of the MLS `GroupInfo` that other devices use to join.
    pub group_info_hash: [u8; 32],
    /// A check value for verifying a copy of the key received from another device.
    pub key_check: [u8; 32],
}

impl std::fmt::Debug for Rekey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} bytes, dropping {:?}", self.mls_commit.as_ref().map(Bytes::len), self.dropped)
    }
}

/// The action of one ledger commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Creates the pool, with the author as owner. The first commit.
    Found {
        pool_name: String,
        /// The cluster's public key for signing receipts.
        sequencer_key: [u8; 32],
        /// The founder's account key, from which the pool id is derived.
        key: AccountKey,
        login_name: String,
    },
    /// Creates an invite: any holder of the invite's secret key may join. The invite lapses if its author loses the
    /// right to invite.
    Invite {
        id: InviteId,
        /// The invite's public key.
        key: [u8; 32],
        /// The number of times that the invite can be used.
        uses: u32,
        /// The invite's expiry, by the cluster's clock.
        expires_at_ms: u64,
    },
    /// Revokes an invite.
    EndInvite(InviteId),
    /// Adds the author's account to the pool.
    Join {
        /// The invite used to join.
        invite: InviteId,
        /// A signature by the invite's key.
        proof: [u8; SIGNATURE_BYTES],
        /// The joining account's public key.
        key: AccountKey,
        /// The account's login name, or `None` for a guest.
        login_name: Option<String>,
    },
    /// Records the login name of a guest who has upgraded to a regular account.
    Name(String),
    /// Removes a member with a lower role, or the author.
    Remove {
        account: AccountId,
        /// The time at which the removal took effect, if a signed log entry removed the member before this commit.
        since_ms: Option<u64>,
    },
    /// Permanently revokes a device of the author's account.
    Revoke(DeviceId),
    /// Changes a role. Owners may set others' roles; any member may lower their own.
    SetRole(AccountId, Role),
    /// Changes the pool's rules. Owners only.
    SetRules(Rules),
    /// Pins a message as an announcement.
    Announce(EntryPin),
    /// Puts a motion to the vote, and counts the author's vote as yes.
    Propose(Motion),
    /// Votes yes or no on the proposal made at the given ledger epoch.
    Vote(Epoch, bool),
    /// Rotates the message encryption key.
    Rekey(Rekey),
    /// The first commit of a pool that predates ledgers.
    Upgrade(Box<Upgrade>),
    /// Sets the account key of a member that the pool's upgrade commit listed without one. Allowed once, from a device
    /// listed in that commit.
    SetKey(AccountKey),
}

/// The invite id that marks a commit as a change of the mailbox setting. Real ids are random.
pub(crate) const MAILBOX_SETTING: InviteId = InviteId(*b"setting: mailbox");
/// The same for the relay setting.
pub(crate) const RELAY_SETTING: InviteId = InviteId(*b"setting: relay  ");
/// The same for files in the mailbox.
pub(crate) const FILES_SETTING: InviteId = InviteId(*b"setting: files  ");

impl Action {
    /// Returns the action that switches the pool's mailbox on or off. It has an effect only if an owner commits it.
    ///
    /// Earlier releases reject an unknown action, and rules that look unchanged to them. So the setting is encoded as an
    /// invite without uses, which they accept and forget.
    pub fn set_mailbox(on: bool) -> Action {
        Action::Invite { id: MAILBOX_SETTING, key: [u8::from(on); 32], uses: 0, expires_at_ms: 0 }
    }

    /// Returns the value that the action sets, if it was made by [`Action::set_mailbox`].
    pub fn mailbox_setting(&self) -> Option<bool> {
        [false, true].into_iter().find(|on| *self == Action::set_mailbox(*on))
    }

    /// Returns the action that decides whether the mailbox holds files, encoded like [`Action::set_mailbox`].
    #[doc(hidden)]
    pub fn set_mailbox_files(on: bool) -> Action {
        Action::Invite { id: FILES_SETTING, key: [u8::from(on); 32], uses: 0, expires_at_ms: 0 }
    }

    /// Returns the value that the action sets, if it was made by [`Action::set_mailbox_files`].
    #[doc(hidden)]
    pub fn mailbox_files_setting(&self) -> Option<bool> {
        [false, true].into_iter().find(|on| *self == Action::set_mailbox_files(*on))
    }

    /// Returns the value that the action sets, if it changes any of the settings that are encoded as invites.
    #[doc(hidden)]
    pub fn setting(&self) -> Option<bool> {
        self.mailbox_setting().or(self.mailbox_files_setting()).or(self.relay_setting())
    }

    /// Returns the action that allows or refuses relay servers, encoded like [`Action::set_mailbox`].
    #[doc(hidden)]
    pub fn set_relay(allowed: bool) -> Action {
        Action::Invite { id: RELAY_SETTING, key: [u8::from(allowed); 32], uses: 0, expires_at_ms: 0 }
    }

    /// Returns the value that the action sets, if it was made by [`Action::set_relay`].
    #[doc(hidden)]
    pub fn relay_setting(&self) -> Option<bool> {
        [false, true].into_iter().find(|allowed| *self == Action::set_relay(*allowed))
    }
}
