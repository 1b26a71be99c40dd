//! Trims passwords, and remembers whether to try the trimmed or the verbatim form first. Losing that costs one attempt.

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::Home;

const FILE_NAME: &str = "password-form.json";
const FORMAT_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    verbatim_first: bool,
}

/// Returns the form in which a new password is set: without surrounding space and invisible marks, and without the NUL
/// characters of UTF-16 that was read as UTF-8. A no-break or other special space becomes a plain one (RFC 8265).
pub fn trim_password(typed: &str) -> Zeroizing<String> {
    let plain_space = |c: char| if c.is_whitespace() && !c.is_control() { ' ' } else { c };
    let mut password = Zeroizing::new(String::with_capacity(typed.len()));
    password.extend(rockpool_text::trim(typed).chars().filter(|c| *c != '\0').map(plain_space));
    password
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
