//! Answers queries, for an open pool and for a stored one.

use rockpool_peer_core::Input;

use super::open::OpenPool;
use super::timeline::{RecentItems, Timeline};
use super::{transfers, view};
use crate::api::queries::{Answer, Query, ReadPosition};
use crate::api::{ApiError, ErrorCode, LINE_BYTES_MAX};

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
            Query::Timeline { .. } => self.read_timeline(|timeline| answer(timeline, query)),
            _ => answer(Timeline { peer: self.peer(), recent: &RecentItems::default(), now_ms: self.now_ms() }, query),
        }
    }

    pub(super) fn read_timeline<T>(&mut self, read: impl FnOnce(Timeline<'_>) -> T) -> T {
        let now_ms = self.machine.now_ms();
        let recent = &RecentItems::read(&mut self.machine.peer, now_ms);
        read(Timeline { peer: self.peer(), recent, now_ms })
    }
}

pub(super) fn answer(timeline: Timeline<'_>, query: &Query) -> Result<Answer, ApiError> {
    let Timeline { peer, now_ms, .. } = timeline;
    Ok(match query {
        Query::Timeline { start, limit, only_offers } => {
            Answer::Timeline(timeline.page(start, *limit, *only_offers)?)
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
