//! Durable state for notices, announcements and pending cluster requests, in the table `Kept`. It stores no message
//! text.
//!
//! | key | value |
//! |---|---|
//! | `t` or `a`, entry | a mention's or announcement's time, and whether it was read |
//! | `n`, entry | the accounts to notify of the entry |
//! | `r`, entry | empty: the cluster must delete its copies |
//! | `m` | empty: the pool is muted |

use std::collections::BTreeMap;

use rockpool_proto::{AccountId, DeviceId};

use crate::api::stored_messages::NoticeReason;
use crate::common::record::{Record, Table, View};
use crate::entry::EntryId;

const MENTION_KEY_PREFIX: u8 = b't';
const ANNOUNCEMENT_KEY_PREFIX: u8 = b'a';
const NOTIFY_REQUEST_KEY_PREFIX: u8 = b'n';
const RETRACT_REQUEST_KEY_PREFIX: u8 = b'r';
const MUTED_RECORD_KEY: u8 = b'm';

/// A durable request for the cluster. More urgent variants sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PendingRequest {
    Retract(EntryId),
    Notify(EntryId),
}

/// The state of a mention or announcement that was reported to the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NoticeState {
    pub(super) at_ms: u64,
    pub(super) read: bool,
}

#[derive(Debug, Default)]
pub(super) struct NoticeRecords {
    marks: BTreeMap<(NoticeReason, EntryId), NoticeState>,
    /// Pending requests to the cluster. Each has the counter of our entry that must be durable before it is sent, and
    /// the accounts concerned.
    requests: BTreeMap<PendingRequest, (u64, Vec<AccountId>)>,
    muted: bool,
    unwritten: Vec<Record>,
}

impl NoticeRecords {
    pub(super) fn open(view: &dyn View) -> NoticeRecords {
        let mut records = NoticeRecords::default();
        for tag in [
            MENTION_KEY_PREFIX,
            ANNOUNCEMENT_KEY_PREFIX,
            NOTIFY_REQUEST_KEY_PREFIX,
            RETRACT_REQUEST_KEY_PREFIX,
            MUTED_RECORD_KEY,
        ] {
            view.scan(Table::Kept, &[tag], &mut |key, value| {
                records.muted |= key == [MUTED_RECORD_KEY];
                records.restore_record(key, value);
                key.starts_with(&[tag])
            });
        }
        records
    }

    /// Loads one record. Returns `None` if it names no entry or comes from a later version.
    fn restore_record(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let (tag, id) = key.split_first()?;
        let (device, counter) = id.split_first_chunk()?;
        let id = EntryId { device: DeviceId(*device), counter: u64::from_be_bytes(counter.try_into().ok()?) };
        let mark = value
            .split_first_chunk()
            .map(|(at, read)| NoticeState { at_ms: u64::from_be_bytes(*at), read: read == [1] });
        let people = || value.as_chunks().0.iter().copied().map(AccountId).collect();
        match *tag {
            MENTION_KEY_PREFIX => self.marks.extend([((NoticeReason::Tagged, id), mark?)]),
            ANNOUNCEMENT_KEY_PREFIX => self.marks.extend([((NoticeReason::Announced, id), mark?)]),
            NOTIFY_REQUEST_KEY_PREFIX => self.requests.extend([(PendingRequest::Notify(id), (0, people()))]),
            RETRACT_REQUEST_KEY_PREFIX => self.requests.extend([(PendingRequest::Retract(id), (0, people()))]),
            _ => return None,
        }
        Some(())
    }

    fn queue_record_write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.unwritten.push(Record { table: Table::Kept, key, value: value.map(Into::into) });
    }

    pub(super) fn take_records(&mut self) -> impl Iterator<Item = Record> {
        self.unwritten.drain(..)
    }

    pub(super) fn is_muted(&self) -> bool {
        self.muted
    }

    pub(super) fn set_muted(&mut self, muted: bool) {
        if std::mem::replace(&mut self.muted, muted) != muted {
            self.queue_record_write(vec![MUTED_RECORD_KEY], muted.then(Vec::new));
        }
    }

    pub(super) fn notice_state(&self, reason: NoticeReason, id: EntryId) -> Option<NoticeState> {
        self.marks.get(&(reason, id)).copied()
    }

    /// Returns the notices of one kind, oldest first.
    pub(super) fn notice_states(&self, reason: NoticeReason) -> Vec<(EntryId, NoticeState)> {
        let of_reason = self.marks.iter().filter(|((of, _), _)| *of == reason);
        let mut marks: Vec<_> = of_reason.map(|((_, id), mark)| (*id, *mark)).collect();
        marks.sort_by_key(|(_, mark)| mark.at_ms);
        marks
    }

    pub(super) fn set_notice_state(&mut self, reason: NoticeReason, id: EntryId, mark: Option<NoticeState>) {
        let before = match mark {
            Some(mark) => self.marks.insert((reason, id), mark),
            None => self.marks.remove(&(reason, id)),
        };
        if before != mark {
            let value = mark.map(|mark| [&mark.at_ms.to_be_bytes()[..], &[mark.read.into()]].concat());
            self.queue_record_write(
                record_key(
                    if reason == NoticeReason::Tagged { MENTION_KEY_PREFIX } else { ANNOUNCEMENT_KEY_PREFIX },
                    id,
                ),
                value,
            );
        }
    }

    pub(super) fn mark_notice_read(&mut self, reason: NoticeReason, id: EntryId) {
        self.set_notice_state(reason, id, self.notice_state(reason, id).map(|mark| NoticeState { read: true, ..mark }));
    }

    pub(super) fn has_request(&self, request: PendingRequest) -> bool {
        self.requests.contains_key(&request)
    }

    pub(super) fn request_count(&self) -> usize {
        self.requests.len()
    }

    pub(super) fn add_request(&mut self, request: PendingRequest, own_counter: u64, people: Vec<AccountId>) {
        self.queue_record_write(request_key(request), Some(people.iter().flat_map(|account| account.0).collect()));
        self.requests.insert(request, (own_counter, people));
    }

    /// Returns the first pending request whose entry is durable, given the last durable counter.
    pub(super) fn next_request(&self, durable: u64) -> Option<(PendingRequest, &[AccountId])> {
        let ready = self.requests.iter().find(|(_, (counter, _))| *counter <= durable);
        ready.map(|(request, (_, people))| (*request, people.as_slice()))
    }

    pub(super) fn finish_request(&mut self, request: PendingRequest) {
        self.requests.remove(&request);
        self.queue_record_write(request_key(request), None);
    }

    /// Drops the requests about a chain's entries from `first` on.
    pub(super) fn drop_requests_from(&mut self, first: EntryId) {
        let is_affected = |(PendingRequest::Retract(id) | PendingRequest::Notify(id)): &PendingRequest| {
            id.device == first.device && id.counter >= first.counter
        };
        for request in Vec::from_iter(self.requests.keys().copied().filter(is_affected)) {
            self.finish_request(request);
        }
    }

    pub(super) fn defer_until_restart(&mut self, request: PendingRequest) {
        self.requests.remove(&request);
    }
}

fn record_key(tag: u8, id: EntryId) -> Vec<u8> {
    [&[tag][..], &id.device.0, &id.counter.to_be_bytes()].concat()
}

fn request_key(request: PendingRequest) -> Vec<u8> {
    match request {
        PendingRequest::Retract(id) => record_key(RETRACT_REQUEST_KEY_PREFIX, id),
        PendingRequest::Notify(id) => record_key(NOTIFY_REQUEST_KEY_PREFIX, id),
    }
}
