//! Remembers which form of a password with surrounding space to try first. Losing it costs one failed attempt.

use serde::{Deserialize, Serialize};

use super::Home;

const FILE_NAME: &str = "password-form.json";
const FORMAT_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    verbatim_first: bool,
}

impl Home {
    pub(crate) fn tries_verbatim_password_first(&self) -> bool {
        matches!(self.read_json(FILE_NAME), Ok(Some(Record { format: FORMAT_VERSION, verbatim_first: true })))
    }

    pub(crate) fn try_verbatim_password_first(&self, verbatim_first: bool) {
        if let Err(error) = self.write_json(FILE_NAME, &Record { format: FORMAT_VERSION, verbatim_first }) {
            tracing::debug!(%error, "the password's form is not recorded");
        }
    }
}
