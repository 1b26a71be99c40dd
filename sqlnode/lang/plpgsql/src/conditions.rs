//! The names of error conditions.

use rockpool_types::SqlState;

const CONDITION_NAMES: &str = include_str!("condition_names");

/// The errors that an exception handler catches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Every error but a failed assertion.
    Others,
    /// One code, or its whole class if the code ends in `000`.
    State(SqlState),
}

impl Condition {
    pub fn matches(self, state: SqlState) -> bool {
        match self {
            Condition::Others => state != SqlState::ASSERT_FAILURE,
            Condition::State(own) => {
                own == state || own.as_str().strip_suffix("000").is_some_and(|class| state.as_str().starts_with(class))
            }
        }
    }
}

/// Returns the codes of a condition name. A few names have two.
pub(crate) fn states_by_name(name: &str) -> impl Iterator<Item = SqlState> {
    let entries = CONDITION_NAMES.lines().filter_map(|line| line.split_once(' '));
    entries.filter(move |(_, known)| *known == name).filter_map(|(code, _)| SqlState::from_code(code))
}

pub(crate) fn state_by_code(code: &str) -> Option<SqlState> {
    SqlState::from_code(code).filter(|_| !code.bytes().any(|byte| byte.is_ascii_lowercase()))
}

/// Parses the `ERRCODE` option of RAISE, which is a code or a condition name.
pub fn state_by_name(name: &str) -> Option<SqlState> {
    state_by_code(name).or_else(|| states_by_name(name).next())
}
