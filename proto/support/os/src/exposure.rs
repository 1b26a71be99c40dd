//! The result of checking a folder that is to hold secrets.

/// How other users can reach the files in a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// The folder belongs to another user, whom `owner` identifies for a message.
    OtherOwner { owner: String },
    /// Others can replace the files. The command `fix` ends that.
    Writable { fix: String },
    /// The files inherit access rights of others. The command `fix` ends that.
    Shared { fix: String },
    /// The folder has no owner or no access rights, as on FAT.
    NoAccessControl,
}
