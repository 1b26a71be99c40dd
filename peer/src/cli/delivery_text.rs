//! The wording of a message's delivery.

use rockpool_peer_core::names::sanitize_for_display;

use crate::api::{DeliveryState, DeliveryView};

/// Describes a message's delivery in words, such as "read by bob; delivered to cat".
pub(super) fn describe(delivery: &DeliveryView) -> String {
    let names = |count: usize, named: Vec<&str>| match (sanitize_for_display(&named.join(", ")), count - named.len()) {
        (names, 0) => names,
        (_, more) if named.is_empty() => format!("{more} more"),
        (names, more) => format!("{names} and {more} more"),
    };
    let readers = Vec::from_iter(delivery.read_by.iter().map(String::as_str));
    let unread = delivery.delivered.saturating_sub(delivery.read);
    // Names tell who has not read a message only if all its readers are named.
    let others = delivery.delivered_to.iter().map(String::as_str);
    let others = others.filter(|name| readers.len() == delivery.read && !readers.contains(name));
    let delivered = format!("delivered to {}", names(unread, others.take(unread).collect()));
    let read = format!("read by {}", names(delivery.read.max(readers.len()), readers));
    match delivery.state {
        DeliveryState::Local => "only on this device".into(),
        DeliveryState::Delivered => delivered,
        DeliveryState::Read if unread == 0 => read,
        DeliveryState::Read => format!("{read}; {delivered}"),
        _ if delivery.in_mailbox => "in the mailbox".into(),
        _ => "passed on".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_names_readers_apart_from_other_recipients() {
        let names = |count: usize| &["a", "b", "c", "d", "e"][..count.min(5)];
        let described = [("delivered", 2, 0), ("read", 1, 1), ("read", 3, 1), ("read", 9, 6), ("from-later", 0, 0)].map(
            |(state, delivered, read)| {
                let (delivered_to, read_by) = (names(delivered), names(read));
                let view = serde_json::json!({
                    "state": state, "delivered": delivered, "read": read, "delivered_to": delivered_to, "read_by": read_by,
                });
                describe(&serde_json::from_value(view).unwrap())
            },
        );
        let many = "read by a, b, c, d, e and 1 more; delivered to 3 more";
        assert_eq!(described, ["delivered to a, b", "read by a", "read by a; delivered to b, c", many, "passed on"]);
    }
}
