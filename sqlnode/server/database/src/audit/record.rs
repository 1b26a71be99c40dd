//! The records of the audit log: who did what, from where, and with which outcome.

use std::fmt::Display;

/// Maximum length of an actor's name, a source or an action.
const NAME_BYTES_MAX: usize = 128;
/// Maximum length of a subject or a detail.
const TEXT_BYTES_MAX: usize = 1_024;

/// A part of the log with limits of its own, so that what is easy to cause cannot displace what is not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Category {
    /// Administration by superusers and with a node's certificate, except schema changes.
    Admin,
    /// Schema changes by superusers.
    Schema,
    /// Whatever other roles change or attempt.
    User,
    /// Failed authentication, which anybody can cause.
    Login,
}

impl Category {
    pub const ALL: [Category; 4] = [Category::Admin, Category::Schema, Category::User, Category::Login];

    pub fn name(self) -> &'static str {
        match self {
            Category::Admin => "admin",
            Category::Schema => "schema",
            Category::User => "user",
            Category::Login => "login",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    /// The actor lacked the privilege or the password.
    Denied,
    Failed,
    RolledBack,
    /// The action may or may not have taken effect.
    Unknown,
}

impl Outcome {
    pub(super) fn name(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Denied => "denied",
            Outcome::Failed => "failed",
            Outcome::RolledBack => "rolled back",
            Outcome::Unknown => "unknown",
        }
    }
}

/// One record. Its texts are bounded and free of control characters, whatever a client has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub(super) at_us: i64,
    pub(super) category: Category,
    pub(super) actor: String,
    pub(super) source: String,
    pub(super) action: String,
    pub(super) subject: String,
    pub(super) outcome: Outcome,
    pub(super) detail: String,
}

impl Record {
    /// Describes an action whose outcome is not known yet. `source` is the actor's network address.
    pub fn new(
        category: Category,
        actor: &str,
        source: impl Display,
        action: &str,
        subject: impl AsRef<str>,
    ) -> Record {
        Record {
            at_us: 0,
            category,
            actor: printable(actor, NAME_BYTES_MAX),
            source: printable(&source.to_string(), NAME_BYTES_MAX),
            action: printable(action, NAME_BYTES_MAX),
            subject: printable(subject.as_ref(), TEXT_BYTES_MAX),
            outcome: Outcome::Unknown,
            detail: String::new(),
        }
    }

    pub(super) fn set_outcome(&mut self, outcome: Outcome, detail: &str) {
        (self.outcome, self.detail) = (outcome, printable(detail, TEXT_BYTES_MAX));
    }

    /// Writes the record to the node's own log.
    pub(super) fn trace(&self) {
        let Record { actor, source, action, subject, detail, .. } = self;
        let (category, outcome) = (self.category.name(), self.outcome.name());
        tracing::info!(target: "audit", category, actor, source, action, subject, outcome, detail);
    }
}

/// Truncates text, and escapes the characters that could forge or reorder a line of output.
fn printable(text: &str, bytes_max: usize) -> String {
    let mut shown = String::new();
    for c in text.chars() {
        if shown.len() >= bytes_max {
            return shown + "...";
        }
        match c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            true => shown.extend(c.escape_default()),
            false => shown.push(c),
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_text_is_escaped_and_truncated() {
        assert_eq!(printable("é\n\0\u{1b}[2J\u{202e}", 99), r"é\n\u{0}\u{1b}[2J\u{202e}");
        assert_eq!(printable("ééé", 3), "éé...");
    }
}
