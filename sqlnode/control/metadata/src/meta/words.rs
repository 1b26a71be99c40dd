//! Decodes the columns that hold one of a few words. An unknown word is an error, since a guess could grant a right.

use rockpool_trust::Misbehaviour;

use super::model::{AccountKind, DeviceKind, History, Role};
use crate::database::{DbError, Row};

pub(super) trait Word: Sized {
    const NOUN: &'static str;

    fn parse(word: &str) -> Option<Self>;

    fn from_column(row: &Row, column: usize) -> Result<Self, DbError> {
        let word = row.text(column)?;
        Self::parse(word)
            .ok_or_else(|| DbError::Fatal(format!("a table of meta has the unknown {} {word:?}", Self::NOUN)))
    }
}

impl Word for AccountKind {
    const NOUN: &'static str = "kind of account";

    fn parse(word: &str) -> Option<Self> {
        matches!(word, "person" | "guest").then(|| Self::from_word(word))
    }
}

impl Word for DeviceKind {
    const NOUN: &'static str = "kind of device";

    fn parse(word: &str) -> Option<Self> {
        Some(Self::from_word(word)).filter(|known| known.as_str() == word)
    }
}

impl Word for Role {
    const NOUN: &'static str = "role";

    fn parse(word: &str) -> Option<Self> {
        Some(Self::from_word(word)).filter(|known| known.as_str() == word)
    }
}

impl Word for History {
    const NOUN: &'static str = "history setting";

    fn parse(word: &str) -> Option<Self> {
        Some(Self::from_word(word)).filter(|known| known.as_str() == word)
    }
}

impl Word for Misbehaviour {
    const NOUN: &'static str = "kind of report";

    fn parse(word: &str) -> Option<Self> {
        Self::from_name(word)
    }
}
