//! Confirmation prompts for irreversible actions. The default answer is no.

use std::io::{IsTerminal, Write};

use super::Context;
use crate::api::{ApiError, ErrorCode};

/// Succeeds if the user confirms or passed `--yes`. Fails if prompting is impossible.
pub(super) fn confirm(context: &Context, question: &str, yes: bool) -> Result<(), ApiError> {
    if yes {
        return Ok(());
    }
    if context.json || !std::io::stdin().is_terminal() {
        return Err(ApiError::new(ErrorCode::Invalid, format!("{question} Cannot prompt here. Confirm with --yes")));
    }
    match prompt_line(&format!("{question} [y/N] ")).is_some_and(|answer| is_yes(&answer)) {
        true => Ok(()),
        false => Err(ApiError::new(ErrorCode::Cancelled, "nothing was changed")),
    }
}

/// Returns whether a person has typed this command. A script may have inherited their terminal, and must not stop at a
/// question that an earlier release did not ask.
pub(super) fn is_typed() -> bool {
    std::io::stdin().is_terminal()
        && (super::output_redirect::is_active() || !rockpool_os::process::is_part_of_script())
}

/// Asks about a recommended step, for which Enter means yes.
pub(super) fn ask_default_yes(question: &str) -> bool {
    prompt_line(&format!("{question} [Y/n] ")).is_some_and(|answer| answer.trim().is_empty() || is_yes(&answer))
}

/// Prints a prompt and blocks until a line is typed. Returns `None` at the end of input.
pub(super) fn prompt_line(question: &str) -> Option<String> {
    if let Some(answer) = super::output_redirect::prompt_in_chat(question, false) {
        return answer.ok().map(|answer| answer.to_string());
    }
    let _ = std::io::stderr().write_all(question.as_bytes());
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).is_ok_and(|bytes| bytes > 0).then_some(answer)
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::is_yes;

    #[test]
    fn confirmation_defaults_to_no() {
        assert!(["y\n", " Yes \r\n"].map(is_yes).iter().all(|yes| *yes));
        assert!(!["", "\n", "n\n", "yep\n", "yes please\n"].map(is_yes).iter().any(|yes| *yes));
    }
}
