//! Renaming a pool.
//!
//! Earlier releases stop following a ledger at an unknown action. So a rename is an invite without uses, which they accept
//! and forget, followed by a field that they skip. That field never makes a commit invalid, or releases would disagree.

use prost::Message as _;
use rockpool_proto::limits::DISPLAY_NAME_CHARS_MAX;
use rockpool_proto::peer::v1::CommitExtension;

use super::authorization::require;
use super::{Ledger, Rename};
use crate::action::{Action, InviteId, Role};
use crate::commit::{Author, Commit};
use crate::violation::RuleViolation;

/// The action of a commit that renames the pool. The ids of real invites are random.
pub(super) const RENAME_ACTION: Action =
    Action::Invite { id: InviteId(*b"setting: name   "), key: [0; 32], uses: 0, expires_at_ms: 0 };

impl Ledger {
    /// Returns the pool's name after the last rename.
    pub fn current_name(&self) -> &str {
        self.renames.last().map_or(self.name(), |rename| rename.name.as_str())
    }

    /// Returns whether the pool has this name, or once had it.
    pub fn has_had_name(&self, name: &str) -> bool {
        self.name() == name || self.renames.iter().any(|rename| rename.name == name)
    }

    /// Returns the renames, oldest first.
    pub fn renames(&self) -> &[Rename] {
        &self.renames
    }

    /// Like [`Ledger::draft`], for a commit that renames the pool. Owners only.
    pub fn draft_rename(&self, author: Author<'_>, now_ms: u64, name: &str) -> Result<Commit, RuleViolation> {
        let commit = self.draft(author, now_ms, RENAME_ACTION)?;
        require(self.is_by_owner(&commit), RuleViolation::RoleTooLow)?;
        require(is_valid_name(name), RuleViolation::Malformed)?;
        require(name != self.current_name(), RuleViolation::NothingToDo)?;
        commit.extended(author, &CommitExtension { pool_name: name.to_owned() }.encode_to_vec())
    }

    /// Applies the rename in an authorized commit, if it has a valid one by an owner.
    pub(super) fn record_rename(&mut self, commit: &Commit) {
        if commit.act == RENAME_ACTION
            && self.is_by_owner(commit)
            && let Ok(CommitExtension { pool_name: name }) = CommitExtension::decode(commit.wire.content.clone())
            && is_valid_name(&name)
        {
            let at = self.now();
            self.renames.push(Rename { name, by: commit.account, at });
        }
    }

    fn is_by_owner(&self, commit: &Commit) -> bool {
        self.member(commit.account).is_some_and(|person| person.role == Role::Owner)
    }
}

fn is_valid_name(name: &str) -> bool {
    (1..=DISPLAY_NAME_CHARS_MAX).contains(&name.chars().count()) && !name.chars().any(char::is_control)
}
