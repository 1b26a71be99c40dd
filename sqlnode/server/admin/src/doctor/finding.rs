//! The result of one check.

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    Ok,
    /// The node works, but worse than it could.
    Warning,
    /// Something does not work, or is about to stop working.
    Problem,
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub check: &'static str,
    pub level: Level,
    /// What was measured.
    pub detail: String,
    /// What to do about it, unless it is fine.
    pub advice: Option<&'static str>,
}

impl Finding {
    pub(crate) fn new(check: &'static str, level: Level, detail: String, advice: &'static str) -> Finding {
        Finding { check, level, detail, advice: (level != Level::Ok).then_some(advice) }
    }

    pub fn ok(check: &'static str, detail: String) -> Finding {
        Finding { check, level: Level::Ok, detail, advice: None }
    }
}

impl Level {
    pub(super) fn of(is_problem: bool, is_warning: bool) -> Level {
        match (is_problem, is_warning) {
            (true, _) => Level::Problem,
            (false, true) => Level::Warning,
            (false, false) => Level::Ok,
        }
    }
}
