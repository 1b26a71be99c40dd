//! Machine-readable advice on errors and warnings, which each front end words itself.

use serde::{Deserialize, Serialize};

/// The action that resolves an error or a warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Remedy {
    /// Configure a cluster.
    AddServer,
    LogIn,
    /// Log out of the current account first.
    LogOut,
    /// Start with a new device key, that is, with an empty home.
    NewDevice,
    /// Get the account key from another device or from the recovery key.
    LinkDevice,
    /// Get a new link code on the new device.
    RestartLink,
    /// Revoke an unknown device of this account, and change the password.
    RevokeDevice,
    /// Compare safety numbers with a member whose key changed.
    VerifyContact {
        login_name: String,
    },
    /// Ask the recipient to log in once, which publishes their device's key for whispers.
    RecipientLogIn,
    OpenPool,
    LeavePool,
    /// Ask an owner to upgrade a pool that has no ledger.
    UpgradePool,
    /// Ask the owner whether they upgraded the pool, and if so, trust the cluster once.
    ConfirmUpgrade,
    /// After a restore of the cluster, end a pool's wait for its devices, or leave its fork.
    ResumePool,
    /// Retry when the cluster is reachable.
    WaitForCluster,
    /// Restart the process that has the pool open, which may be older than the client.
    RestartDaemon,
    /// Delete saved messages to free quota.
    DeleteSaved,
    /// Let the members vote on the announcement.
    ProposeAnnouncement,
    /// Offer the content as a file instead of as a message.
    SendAsFile,
    /// Offer files from where they are, instead of uploading a copy.
    OfferInPlace,
    /// Discard an incomplete download, then start it again.
    DiscardDownload,
    /// Look up the message in the history.
    CheckHistory,
    /// Look up the person in the member list.
    CheckMembers,
    /// Look up the message among the saved ones.
    CheckSaved,
    /// Look at the existing proposals.
    CheckProposals,
    /// Look at the pool's reports.
    CheckReports,
    /// Read the documentation of the request's arguments.
    CheckUsage,
    /// Look at the unreachable devices in the pool's status.
    #[doc(hidden)]
    CheckConnection,
    /// A remedy of a later release.
    #[serde(other)]
    Unknown,
}
