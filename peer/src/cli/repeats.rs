//! Suppresses events that would print a line a second time.
//!
//! An event describes its message or proposal as it is now. So a device that catches up gets the same description once
//! for the original entry, and again for each edit or vote.

use std::collections::VecDeque;

use crate::api::{Event, MessageView};

/// The most messages and proposals that are remembered.
const REMEMBERED_MAX: usize = 1_000;

/// The last shown state of recent messages and proposals.
#[derive(Default)]
pub(super) struct Repeats {
    shown: VecDeque<(String, blake3::Hash)>,
}

impl Repeats {
    /// Records an event, and returns whether its subject was last shown in the same state.
    pub(super) fn is_repeat(&mut self, event: &Event) -> bool {
        match event {
            Event::Message(message) => {
                self.record_message(message);
                false
            }
            Event::Edited(message) => self.record_message(message),
            Event::Proposal(proposal) => self.record(&proposal.number.to_string(), &proposal.to_string()),
            _ => false,
        }
    }

    /// Records that a message is shown, and returns whether it already was, with the same text.
    pub(super) fn record_message(&mut self, message: &MessageView) -> bool {
        self.record(&message.id, &format!("{} {}", message.marks.edited, message.text))
    }

    fn record(&mut self, subject: &str, state: &str) -> bool {
        let state = blake3::hash(state.as_bytes());
        if let Some((_, before)) = self.shown.iter_mut().rfind(|(known, _)| known == subject) {
            return std::mem::replace(before, state) == state;
        }
        if self.shown.len() == REMEMBERED_MAX {
            self.shown.pop_front();
        }
        self.shown.push_back((subject.to_owned(), state));
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edit_is_shown_only_if_it_changes_what_was_shown() {
        let message = |text: &str| -> MessageView {
            let fields = serde_json::json!({
                "id": "aa:1", "device_id": "aa", "device": "phone", "author": "ann", "this_device": false, "at_ms": 0,
                "text": text, "retracted": false, "gap_before": false, "edited": true,
            });
            serde_json::from_value(fields).unwrap()
        };
        let mut repeats = Repeats::default();
        assert!(!repeats.is_repeat(&Event::Message(message("six"))));
        let edits = ["six", "seven", "seven", "six"].map(|text| repeats.is_repeat(&Event::Edited(message(text))));
        assert_eq!(edits, [true, false, true, false]);
    }
}
