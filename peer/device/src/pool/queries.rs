//! Answers queries, for an open pool and for a stored one.

use rockpool_peer_core::entry::HybridTime;
use rockpool_peer_core::{EntryId, Kind, OrderKey, Peer};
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
    pub fn query(&self, query: &Query) -> Result<Answer, ApiError> {
        answer(self.peer(), query, self.now_ms())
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
    let item = |id| match log.offer(id) {
        Some(offer) => offer_versions::is_shown(peer, id)
            .then(|| TimelineItem::Offer(offer_versions::past_offer(peer, id, offer, now_ms))),
        None if only_offers || (log.kind(id) != Some(Kind::Text) && log.whisper_info(id).is_none()) => None,
        None => view::message_by_id(peer, id, now_ms).map(TimelineItem::Message),
    };
    let mut items = view::first_that_fit(ids.filter_map(item).take(limit.min(TIMELINE_ITEMS_MAX)));
    if matches!(start, TimelineStart::Newest | TimelineStart::Before(_)) {
        items.reverse();
    }
    Ok(items)
}
