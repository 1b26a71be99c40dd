//! Shows file offers among the messages of `history` and `search`.

use serde::Serialize;

use super::line_wrap::wrap_to_terminal;
use super::print;
use crate::api::{MessageView, PastOffer};

/// A message or an offer. In JSON, only an offer has the key `offer`.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum HistoryLine {
    Message(MessageView),
    Offer(PastOffer),
}

impl HistoryLine {
    pub(super) fn format(&self, format_message: fn(&MessageView) -> String) -> String {
        let PastOffer { offer, open, replaced_by, .. } = match self {
            HistoryLine::Message(message) => return format_message(message),
            HistoryLine::Offer(past) => past,
        };
        let state = match replaced_by {
            Some(new) => format!(" (replaced by {new:.12})"),
            None if *open => String::new(),
            None => " (withdrawn)".into(),
        };
        let to = offer.whispered_to.as_ref().map(|to| format!(" (whispered to {})", print::sanitize_line(to)));
        wrap_to_terminal(format!(
            "{} * offer {:.12}{state}{} <{}> {}, {}{}",
            print::format_local_time(offer.at_ms),
            offer.id,
            to.unwrap_or_default(),
            print::format_device(&offer.from),
            print::sanitize_line(&offer.name),
            print::format_size(offer.bytes, offer.files),
            print::format_offer_metadata(&offer.marks),
        ))
    }
}

/// Interleaves two lists by time, keeping the order of each, and returns the last `limit` lines.
pub(super) fn merge(messages: Vec<MessageView>, offers: Vec<PastOffer>, limit: usize) -> Vec<HistoryLine> {
    let (mut offers, mut lines) = (offers.into_iter().peekable(), Vec::new());
    for message in messages {
        lines.extend(std::iter::from_fn(|| offers.next_if(|it| it.at_ms < message.at_ms)).map(HistoryLine::Offer));
        lines.push(HistoryLine::Message(message));
    }
    lines.extend(offers.map(HistoryLine::Offer));
    lines.split_off(lines.len().saturating_sub(limit))
}
