//! Answers queries, for an open pool and for a stored one.

use std::collections::BTreeMap;

use rockpool_peer_core::entry::HybridTime;
use rockpool_peer_core::{EntryId, Input, Kind, OrderKey, Peer};
use rockpool_proto::DeviceId;

use super::naming::find_message;
use super::open::OpenPool;
use super::{offer_versions, transfers, view};
use crate::api::queries::{Answer, Query, ReadPosition, TimelineItem, TimelineStart};
use crate::api::{ApiError, ErrorCode, LINE_BYTES_MAX};

const TIMELINE_ITEMS_MAX: usize = 1_000;
/// As many as fit in half a line.
const FORMER_DEVICES_MAX: usize = LINE_BYTES_MAX / 140;

impl OpenPool {
    #[doc(hidden)]
    pub fn query(&mut self, query: &Query) -> Result<Answer, ApiError> {
        match query {
            Query::RequestFiles { offers } => {
                for offer in offers {
                    self.machine.peer.request_by_mailbox(transfers::parse_root(offer)?);
                }
                self.input(Input::Timeout);
                Ok(Answer::RequestFiles(self.peer().ledger().is_some_and(|it| it.mailbox_files_since().is_some())))
            }
            Query::ActiveUploads => {
                Ok(Answer::ActiveUploads(view::first_that_fit(self.upload_views(true).into_iter())))
            }
            Query::MailboxUploads => Ok(Answer::MailboxUploads(self.mailbox_uploads())),
            Query::Timeline {
                start: start @ (TimelineStart::Newest | TimelineStart::Before(_)),
                limit,
                only_offers,
            } if let before = (if let TimelineStart::Before(id) = start { Some(&id[..]) } else { None })
                && let Some(items) = self
                    .with_recent(before, *limit, |peer, id, now_ms| timeline_item(peer, id, *only_offers, now_ms)) =>
            {
                Ok(Answer::Timeline(items))
            }
            _ => answer(self.peer(), query, self.now_ms()),
        }
    }

    /// Lists the last items before a message, oldest first, if some have arrived ahead of a long history.
    pub(super) fn with_recent<T: serde::Serialize>(
        &mut self,
        before: Option<&str>,
        limit: usize,
        item: impl Fn(&Peer, EntryId, u64) -> Option<T>,
    ) -> Option<Vec<T>> {
        let (limit, now_ms, peer) = (limit.min(TIMELINE_ITEMS_MAX), self.now_ms(), &mut self.machine.peer);
        let find = |peer: &Peer| peer.log().place(find_message(peer, before?).ok()?);
        let end = if before.is_some() { Some(find(peer).or_else(|| peer.read_recent(find)?)?) } else { None };
        let list = |peer: &Peer| {
            let placed = peer.log().before(end).filter_map(|id| Some((peer.log().place(id)?, item(peer, id, now_ms)?)));
            Vec::from_iter(placed.take(limit))
        };
        let all = BTreeMap::from_iter(peer.read_recent(list)?.into_iter().chain(list(peer)));
        Some(view::first_that_fit(all.into_values().rev().take(limit)).into_iter().rev().collect())
    }
}

pub(super) fn answer(peer: &Peer, query: &Query, now_ms: u64) -> Result<Answer, ApiError> {
    Ok(match query {
        Query::Timeline { start, limit, only_offers } => {
            Answer::Timeline(timeline(peer, start, *limit, *only_offers, now_ms)?)
        }
        Query::ReadPosition { with } => {
            let with = with.as_ref().map(|person| view::find_present_or_former_member(peer, person)).transpose()?;
            Answer::ReadPosition(peer.read_position(with).map(|place| ReadPosition {
                id: view::message_id(place.id),
                at_ms: peer.log().entry(place.id).map_or(place.time.ms.min(now_ms), |entry| entry.shown_ms(now_ms)),
            }))
        }
        Query::EndedOffers { offers } => {
            let roots = offers.iter().map(|id| transfers::parse_root(id)).collect::<Result<Vec<_>, _>>()?;
            let ended = roots.iter().filter(|root| peer.open_offers_of(**root).next().is_none());
            Answer::EndedOffers(ended.map(ToString::to_string).collect())
        }
        Query::ClockLeadMs => Answer::ClockLeadMs(peer.clock_lead_ms()),
        Query::RequestFiles { .. } | Query::MailboxUploads | Query::ActiveUploads => {
            return Err(ApiError::new(ErrorCode::Invalid, "the pool is not open"));
        }
        Query::FormerDevices => {
            let members = peer.directory().members();
            let all = members.flat_map(|member| member.devices.iter().map(|it| (it.key.device_id(), member.account)));
            let former = all.filter(|(device, _)| peer.directory().invalid_since_ms(*device).is_some());
            let ids = former.map(|(device, account)| (device.to_string(), hex::encode(account.0)));
            Answer::FormerDevices(ids.take(FORMER_DEVICES_MAX).collect())
        }
    })
}

fn timeline(
    peer: &Peer,
    start: &TimelineStart,
    limit: usize,
    only_offers: bool,
    now_ms: u64,
) -> Result<Vec<TimelineItem>, ApiError> {
    let log = peer.log();
    let place = |text: &String| {
        let missing = || ApiError::new(ErrorCode::NotFound, format!("there is no message {text}"));
        log.place(find_message(peer, text)?).ok_or_else(missing)
    };
    let ids: Box<dyn Iterator<Item = EntryId>> = match start {
        TimelineStart::Newest => Box::new(log.before(None)),
        TimelineStart::Before(id) => Box::new(log.before(Some(place(id)?))),
        TimelineStart::At(id) => Box::new(log.since(place(id)?)),
        TimelineStart::After(id) => Box::new(log.since(place(id)?).skip(1)),
        &TimelineStart::SinceMs(ms) => {
            let id = EntryId { device: DeviceId([0; DeviceId::LENGTH]), counter: 0 };
            // One fast clock makes all entries sort later than they are dated.
            let is_earlier = move |id: &EntryId| log.entry(*id).is_none_or(|entry| entry.shown_ms(now_ms) < ms);
            Box::new(log.since(OrderKey { time: HybridTime { ms, counter: 0 }, id }).skip_while(is_earlier))
        }
    };
    let item = |id| timeline_item(peer, id, only_offers, now_ms);
    let mut items = view::first_that_fit(ids.filter_map(item).take(limit.min(TIMELINE_ITEMS_MAX)));
    if matches!(start, TimelineStart::Newest | TimelineStart::Before(_)) {
        items.reverse();
    }
    Ok(items)
}

fn timeline_item(peer: &Peer, id: EntryId, only_offers: bool, now_ms: u64) -> Option<TimelineItem> {
    let log = peer.log();
    match log.offer(id) {
        Some(offer) => offer_versions::is_shown(peer, id)
            .then(|| TimelineItem::Offer(offer_versions::past_offer(peer, id, offer, now_ms))),
        None if only_offers || (log.kind(id) != Some(Kind::Text) && log.whisper_info(id).is_none()) => None,
        None => view::message_by_id(peer, id, now_ms).map(TimelineItem::Message),
    }
}
