//! Lists and searches a pool's messages and offers: those of the log, and those that have come ahead of a long history.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use rockpool_peer_core::entry::HybridTime;
use rockpool_peer_core::{EntryId, Kind, OrderKey, Peer};
use rockpool_proto::DeviceId;
use rockpool_text::fold;

use super::naming::{author_filter, find_shown_message};
use super::{offer_versions, view};
use crate::api::queries::{TimelineItem, TimelineStart};
use crate::api::{ApiError, ErrorCode, LINE_BYTES_MAX, MessageView, PastOffer, Reply, Search};

const PAGE_ITEMS_MAX: usize = 1_000;
/// The maximum number of log entries scanned per search request, so that a search does not delay messages.
const SEARCH_ENTRIES_MAX: usize = 500;

/// What the entries ahead of a long history add to the log's items, or change in them.
#[derive(Default)]
pub(super) struct RecentItems {
    /// The places of the items that the log lacks.
    order: BTreeSet<OrderKey>,
    items: BTreeMap<EntryId, (OrderKey, TimelineItem)>,
    hidden: BTreeSet<EntryId>,
}

impl RecentItems {
    pub(super) fn read(peer: &mut Peer, now_ms: u64) -> RecentItems {
        let item = |peer: &Peer, id| Timeline { peer, recent: &RecentItems::default(), now_ms }.item(id);
        let list = |peer: &Peer| {
            Vec::from_iter(peer.log().in_order().filter_map(|id| Some((id, peer.log().place(id)?, item(peer, id)))))
        };
        let mut recent = RecentItems::default();
        for (id, place, newer) in peer.read_recent(list).unwrap_or_default() {
            match (peer.log().place(id), item(peer, id), newer) {
                (None, _, Some(newer)) => {
                    recent.order.insert(place);
                    recent.items.insert(id, (place, newer));
                }
                (Some(place), Some(logged), Some(newer)) => _ = recent.items.insert(id, (place, amend(logged, newer))),
                (_, Some(TimelineItem::Message(logged)), None) if logged.retracted => {}
                (_, Some(_), None) => _ = recent.hidden.insert(id),
                _ => {}
            }
        }
        recent
    }
}

/// Takes only an edit or a retraction from the newer item, which lacks the rest of the log.
fn amend(mut logged: TimelineItem, newer: TimelineItem) -> TimelineItem {
    match (&mut logged, newer) {
        (TimelineItem::Message(old), TimelineItem::Message(new)) if new.retracted => {
            *old = MessageView { gap_before: old.gap_before, ..new }
        }
        (TimelineItem::Message(old), TimelineItem::Message(new)) if new.marks.edited => {
            (old.text, old.marks.edited) = (new.text, true)
        }
        (TimelineItem::Offer(old), TimelineItem::Offer(new)) if new.offer.marks.edited => {
            (old.offer.marks.caption, old.offer.marks.edited) = (new.offer.marks.caption, true)
        }
        _ => {}
    }
    logged
}

#[derive(Clone, Copy)]
pub(super) struct Timeline<'a> {
    pub(super) peer: &'a Peer,
    pub(super) recent: &'a RecentItems,
    pub(super) now_ms: u64,
}

impl<'a> Timeline<'a> {
    /// Returns as many items as fit in a reply, oldest first.
    pub(super) fn page(
        self,
        start: &TimelineStart,
        limit: usize,
        only_offers: bool,
    ) -> Result<Vec<TimelineItem>, ApiError> {
        let place = |text: &String| {
            self.find(text)?.ok_or_else(|| ApiError::new(ErrorCode::NotFound, format!("there is no message {text}")))
        };
        let ids: Box<dyn Iterator<Item = EntryId>> = match start {
            TimelineStart::Newest => Box::new(self.before(None)),
            TimelineStart::Before(id) => Box::new(self.before(Some(place(id)?))),
            TimelineStart::At(id) => Box::new(self.since(place(id)?)),
            TimelineStart::After(id) => Box::new(self.since(place(id)?).skip(1)),
            &TimelineStart::SinceMs(ms) => Box::new(self.since_time(ms)),
        };
        let item = |id| if only_offers { self.offer(id).map(TimelineItem::Offer) } else { self.item(id) };
        let mut items = view::first_that_fit(ids.filter_map(item).take(limit.min(PAGE_ITEMS_MAX)));
        if matches!(start, TimelineStart::Newest | TimelineStart::Before(_)) {
            items.reverse();
        }
        Ok(items)
    }

    /// Returns the messages before one, or all, newest first.
    pub(super) fn messages_before(
        self,
        id: Option<&str>,
    ) -> Result<impl Iterator<Item = MessageView> + use<'a>, ApiError> {
        let end = id.map(|id| self.find(id)).transpose()?.flatten();
        Ok(self.before(end).filter_map(move |id| self.message(id)))
    }

    /// Searches the next batch of messages, newest first.
    pub(super) fn search(self, search: &Search) -> Result<Reply, ApiError> {
        let gone = || ApiError::new(ErrorCode::NotFound, "the history has changed meanwhile: try again");
        let before = search.before.as_deref().map(|id| self.find(id)?.ok_or_else(gone)).transpose()?;
        let words = Vec::from_iter(search.words.iter().map(|word| fold(word)));
        let is_by_author = author_filter(self.peer, search.from.as_deref());
        let matches = |id: &EntryId| {
            let text = || match self.recent_item(*id) {
                Some(TimelineItem::Message(message)) => (!message.retracted).then(|| fold(&message.text)),
                _ => self.peer.message(*id).map(|message| fold(&message.text.text)),
            };
            is_by_author(id.device) && text().is_some_and(|text| words.iter().all(|word| text.contains(word)))
        };
        let (mut messages, mut bytes, mut last) = (Vec::new(), 0, None);
        for id in self.before(before).take(SEARCH_ENTRIES_MAX) {
            last = Some(id);
            let found = Some(id).filter(matches).and_then(|id| self.message(id));
            let Some(found) = found.filter(|found| !search.mentions || found.marks.mentions_me) else { continue };
            bytes += serde_json::to_vec(&found).map_or(0, |text| text.len());
            messages.push(found);
            if bytes > LINE_BYTES_MAX / 2 {
                break;
            }
        }
        Ok(Reply::Found { messages, before: last.map(view::message_id) })
    }

    /// Returns the offers whose names or captions contain all `words`, newest first.
    pub(super) fn past_offers(self, words: &[String], from: Option<&str>) -> impl Iterator<Item = PastOffer> + use<'a> {
        let words = Vec::from_iter(words.iter().map(|word| fold(word)));
        let (is_by_author, mut next_message) = (author_filter(self.peer, from), None);
        self.before(None).filter_map(move |id| {
            next_message = Some(id).filter(|id| self.is_message(*id)).or(next_message);
            let (name, caption) = match self.recent_item(id) {
                Some(TimelineItem::Offer(past)) => (fold(&past.offer.name), Some(&past.offer.marks.caption)),
                _ => (fold(&self.peer.log().offer(id)?.name), None),
            };
            let caption = || match caption {
                Some(caption) => fold(caption),
                None => fold(&self.peer.offer_as_message(id).unwrap_or_default().text.text),
            };
            let matches = is_by_author(id.device) && words.iter().all(|it| name.contains(it) || caption().contains(it));
            let offer = matches.then(|| self.offer(id))??;
            Some(PastOffer { next_message: Some(next_message.map(view::message_id).unwrap_or_default()), ..offer })
        })
    }

    fn find(self, text: &str) -> Result<Option<OrderKey>, ApiError> {
        Ok(self.place(find_shown_message(self.peer, text)?))
    }

    fn place(self, id: EntryId) -> Option<OrderKey> {
        self.recent.items.get(&id).map(|(place, _)| *place).or_else(|| self.peer.log().place(id))
    }

    fn before(self, end: Option<OrderKey>) -> impl Iterator<Item = EntryId> + use<'a> {
        let recent = self.recent.order.range((Bound::Unbounded, end.map_or(Bound::Unbounded, Bound::Excluded)));
        self.merge(self.peer.log().before(end), recent.rev().copied(), OrderKey::gt)
    }

    fn since(self, start: OrderKey) -> impl Iterator<Item = EntryId> + use<'a> {
        self.merge(self.peer.log().since(start), self.recent.order.range(start..).copied(), OrderKey::lt)
    }

    /// Starts where the shown dates reach `ms`. After a wrong clock, entries sort later or earlier than they are dated.
    fn since_time(self, ms: u64) -> impl Iterator<Item = EntryId> + use<'a> {
        let id = EntryId { device: DeviceId([0; DeviceId::LENGTH]), counter: 0 };
        let place = OrderKey { time: HybridTime { ms, counter: 0 }, id };
        let is_earlier = move |id: &EntryId| self.item(*id).map(|item| item.at_ms() < ms);
        let first = self.before(Some(place)).take_while(|id| is_earlier(id) != Some(true)).last();
        self.since(first.and_then(|id| self.place(id)).unwrap_or(place))
            .skip_while(move |id| is_earlier(id) != Some(false))
    }

    fn merge(
        self,
        logged: impl Iterator<Item = EntryId>,
        recent: impl Iterator<Item = OrderKey>,
        precedes: fn(&OrderKey, &OrderKey) -> bool,
    ) -> impl Iterator<Item = EntryId> {
        let (mut logged, mut recent) = (logged.peekable(), recent.peekable());
        std::iter::from_fn(move || {
            let is_next = |it: &OrderKey| {
                logged.peek().and_then(|id| self.peer.log().place(*id)).is_none_or(|other| precedes(it, &other))
            };
            recent.next_if(is_next).map(|place| place.id).or_else(|| logged.next())
        })
    }

    fn recent_item(self, id: EntryId) -> Option<&'a TimelineItem> {
        self.recent.items.get(&id).map(|(_, item)| item)
    }

    fn item(self, id: EntryId) -> Option<TimelineItem> {
        match self.peer.log().offer(id).is_some() || matches!(self.recent_item(id), Some(TimelineItem::Offer(_))) {
            true => self.offer(id).map(TimelineItem::Offer),
            false => self.message(id).map(TimelineItem::Message),
        }
    }

    fn is_message(self, id: EntryId) -> bool {
        self.peer.log().kind(id) == Some(Kind::Text)
            || self.peer.log().whisper_info(id).is_some_and(|it| it.files.is_none())
            || matches!(self.recent_item(id), Some(TimelineItem::Message(_)))
    }

    fn message(self, id: EntryId) -> Option<MessageView> {
        let log = self.peer.log();
        match self.recent_item(id) {
            Some(TimelineItem::Message(message)) => Some(message.clone()),
            _ if self.recent.hidden.contains(&id) => None,
            _ if log.kind(id) != Some(Kind::Text) && log.whisper_info(id).is_none() => None,
            _ => view::message_by_id(self.peer, id, self.now_ms),
        }
    }

    fn offer(self, id: EntryId) -> Option<PastOffer> {
        if let Some(TimelineItem::Offer(past)) = self.recent_item(id) {
            return Some(past.clone());
        }
        let offer = self
            .peer
            .log()
            .offer(id)
            .filter(|_| !self.recent.hidden.contains(&id) && offer_versions::is_shown(self.peer, id))?;
        Some(offer_versions::past_offer(self.peer, id, offer, self.now_ms))
    }
}
