//! Shows file offers among the messages of `history` and `search`.

use std::collections::BTreeMap;

use super::line_wrap::wrap_to_terminal;
use super::print;
use crate::api::queries::TimelineItem;
use crate::api::{MessageView, PastOffer};

pub(super) fn format(item: &TimelineItem, format_message: fn(&MessageView) -> String) -> String {
    match item {
        TimelineItem::Message(message) => format_message(message),
        TimelineItem::Offer(past) => wrap_to_terminal(format_offer(past, print::format_local_time(past.at_ms))),
    }
}

pub(super) fn format_offer(PastOffer { offer, open, replaced_by, .. }: &PastOffer, time: String) -> String {
    let state = match replaced_by {
        Some(new) if *new == offer.id => " (sent again)".into(),
        Some(new) => format!(" (replaced by {new:.12})"),
        None if *open => String::new(),
        None => " (withdrawn)".into(),
    };
    let to = offer.whispered_to.as_ref().map(|to| format!(" (whispered to {})", print::sanitize_line(to)));
    // A caption's line has the id for replies and reactions.
    let lacks_id = offer.marks.caption.is_empty() && !offer.marks.short_id.is_empty();
    let id = if lacks_id { format!(", message {}", offer.marks.short_id) } else { String::new() };
    format!(
        "{time}{} * offer {:.12}{state}{} <{}> {}, {}{id}{}",
        offer
            .marks
            .delivery
            .as_ref()
            .map(|it| format!(" [{}]", super::delivery_text::describe(it)))
            .unwrap_or_default(),
        offer.id,
        to.unwrap_or_default(),
        print::format_device(&offer.from),
        print::sanitize_line(&offer.name),
        print::format_size(offer.bytes, offer.files),
        print::format_offer_metadata(&offer.marks),
    )
}

/// Interleaves two lists in the pool's order or else by time, keeping the order of each, and returns the last `limit` lines.
pub(super) fn merge(messages: Vec<MessageView>, offers: Vec<PastOffer>, limit: usize) -> Vec<TimelineItem> {
    let places: BTreeMap<&str, usize> = messages.iter().map(|it| it.id.as_str()).chain([""]).zip(0..).collect();
    let mut latest = messages.len();
    let place = |offer: PastOffer| {
        let known = offer.next_message.as_deref().and_then(|id| places.get(id).copied());
        // A slow clock gives all the same time. An offer whose next message is not listed is then the older.
        let is_earlier =
            |it: &MessageView| it.at_ms < offer.at_ms || (it.at_ms == offer.at_ms && offer.next_message.is_none());
        latest = latest.min(known.unwrap_or_else(|| messages.partition_point(is_earlier)));
        (latest, offer)
    };
    let (mut offers, mut lines) = (Vec::from_iter(offers.into_iter().rev().map(place)), Vec::new());
    for (index, message) in messages.into_iter().enumerate() {
        lines.extend(std::iter::from_fn(|| offers.pop_if(|it| it.0 <= index)).map(|it| TimelineItem::Offer(it.1)));
        lines.push(TimelineItem::Message(message));
    }
    lines.extend(offers.into_iter().rev().map(|it| TimelineItem::Offer(it.1)));
    lines.split_off(lines.len().saturating_sub(limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_keep_their_place_whatever_their_dates() {
        let line = |id: &str, at_ms: u64| {
            serde_json::json!({
                "id": id, "at_ms": at_ms, "device_id": "", "device": "", "author": "", "this_device": false, "text": "",
                "retracted": false, "gap_before": false, "name": "", "files": 1, "bytes": 1, "seeders": 0,
            })
        };
        let messages =
            [("1", 1), ("3", 3), ("5", 5)].map(|(id, at_ms)| serde_json::from_value(line(id, at_ms)).unwrap());
        let offers = [("0", 1, Some("unlisted")), ("2", 99, Some("3")), ("4", 4, None), ("6", 0, Some(""))].map(
            |(id, at_ms, next)| {
                let past =
                    serde_json::json!({ "offer": line(id, at_ms), "at_ms": at_ms, "open": true, "next_message": next });
                serde_json::from_value(past).unwrap()
            },
        );
        let ids = merge(messages.into(), offers.into(), 9).into_iter().map(|line| match line {
            TimelineItem::Message(it) => it.id,
            TimelineItem::Offer(it) => it.offer.id,
        });
        assert_eq!(String::from_iter(ids), "0123456");
    }
}
