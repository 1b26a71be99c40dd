//! The modes of row and table locks, and how a table lock is requested.
//!
//! A table lock travels as a `KeyShare` lock on a key that no row has, so a leader of an earlier release grants it without
//! effect:
//!
//! ```text
//!   <table prefix> ff ff <1 if explicit> <mode, from 0 for ACCESS SHARE to 7 for ACCESS EXCLUSIVE>
//! ```
//!
//! The others are *intention locks*, which precede a transaction's row locks in the same request.

use crate::request::LockStrength;
use crate::txn::index_prefix;

const ROW_SHARE: u8 = 1;
const ROW_EXCLUSIVE: u8 = 2;
/// For each table lock mode, the modes that it conflicts with. The lowest bit is mode 0.
const CONFLICTS: [u8; 8] =
    [0b1000_0000, 0b1100_0000, 0b1111_0000, 0b1111_1000, 0b1110_1100, 0b1111_1100, 0b1111_1110, 0b1111_1111];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Row(LockStrength),
    Table { number: u8, is_explicit: bool },
}

impl Mode {
    pub(super) fn intention(writes: bool) -> Mode {
        Mode::Table { number: if writes { ROW_EXCLUSIVE } else { ROW_SHARE }, is_explicit: false }
    }

    /// Returns the table lock that a key requests, if it requests one.
    pub(super) fn of_table_key(key: &[u8]) -> Option<Mode> {
        match *key {
            [.., 0xff, 0xff, explicit @ 0..2, number @ 0..8] if index_prefix(key).len() == key.len() => {
                Some(Mode::Table { number, is_explicit: explicit == 1 })
            }
            _ => None,
        }
    }

    /// Returns the key and strength that stand for this mode in the table or index of `key`.
    pub(super) fn encode(self, key: &[u8]) -> (Vec<u8>, LockStrength) {
        match self {
            Mode::Row(strength) => (index_prefix(key).to_vec(), strength),
            Mode::Table { number, is_explicit } => {
                ([table_prefix(key), &[0xff, 0xff, is_explicit.into(), number]].concat(), LockStrength::KeyShare)
            }
        }
    }

    pub(super) fn conflicts(self, other: Mode) -> bool {
        match (self, other) {
            (Mode::Row(one), Mode::Row(other)) => one.conflicts(other),
            (Mode::Table { number: one, .. }, Mode::Table { number: other, .. }) => {
                CONFLICTS[usize::from(one)] & (1 << other) != 0
            }
            _ => false,
        }
    }

    /// Returns true for a table lock in SHARE mode or a stronger one.
    pub(super) fn blocks_writes(self) -> bool {
        self.conflicts(Mode::intention(true))
    }

    pub(super) fn is_intention(self) -> bool {
        matches!(self, Mode::Table { is_explicit: false, .. })
    }
}

/// Returns the prefix that all keys of a table share: that of an index, without the index's id.
pub(super) fn table_prefix(key: &[u8]) -> &[u8] {
    index_prefix(key).split_last_chunk::<4>().map_or(&[], |(table, _)| table)
}
