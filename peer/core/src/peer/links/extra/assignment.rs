//! Assigns each request's frames to one of a link's connections, and tracks which of them have arrived.
//!
//! A browser does not say what its peer has received. So MARK frames with a running byte count go between the data, and
//! the receiver returns each count on the control channel.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use crate::common::time::Time;
use crate::network::negotiation::ConnectionId;
use crate::transfer::bulk::{BulkFrame, HEADER_BYTES};

const MARK_KIND: u8 = 7;
const MARK_INTERVAL_BYTES: u64 = 128 << 10;
/// How long an extra connection with unconfirmed data may confirm nothing. It is less than a receiver's timeout.
const STALL_TIMEOUT: Duration = Duration::from_secs(6);
/// The number of recent requests whose connection is remembered, which is far more than a receiver has open.
const REQUESTS_MAX: usize = 1_024;

fn encode_mark(sent_bytes: u64) -> Bytes {
    let mut frame = BytesMut::zeroed(HEADER_BYTES);
    frame[0] = MARK_KIND;
    frame.put_u64(sent_bytes);
    frame.freeze()
}

/// Returns the byte count of a MARK frame, or `None` for any other message.
pub(in crate::peer::links) fn decode_mark(message: &[u8]) -> Option<u64> {
    let count = message.get(HEADER_BYTES..).filter(|_| message[0] == MARK_KIND)?;
    count.try_into().ok().map(u64::from_be_bytes)
}

/// The byte counts of one connection's data frames.
#[derive(Debug, Default)]
struct Load {
    sent: u64,
    marked: u64,
    confirmed: u64,
    stalls_at: Option<Time>,
    /// Whether the connection takes no further requests, because it is to be closed.
    is_draining: bool,
}

impl Load {
    fn mark(&mut self) -> Bytes {
        self.marked = self.sent;
        encode_mark(self.sent)
    }
}

#[derive(Clone, Copy, Debug)]
struct Assigned {
    request: u32,
    connection: ConnectionId,
    /// The connection's byte count after the request's latest frame.
    end: u64,
}

/// The connections that carry file data to one device.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) bulk: ConnectionId,
    loads: BTreeMap<ConnectionId, Load>,
    /// The recent requests, least recently used first.
    requests: VecDeque<Assigned>,
    pub(super) delivered_bytes: u64,
}

impl Assignment {
    pub(super) fn new(bulk: ConnectionId) -> Assignment {
        Assignment { bulk, loads: [(bulk, Load::default())].into(), requests: VecDeque::new(), delivered_bytes: 0 }
    }

    pub(super) fn add(&mut self, connection: ConnectionId) {
        self.loads.entry(connection).or_default();
    }

    pub(super) fn drain(&mut self, connection: ConnectionId) {
        self.loads.entry(connection).or_default().is_draining = true;
    }

    pub(super) fn is_draining(&self, connection: ConnectionId) -> bool {
        self.loads.get(&connection).is_some_and(|load| load.is_draining)
    }

    /// Forgets an extra connection, and returns the requests of which data may be lost. The others may go on over
    /// another connection, since nothing of them is left to overtake.
    pub(super) fn remove(&mut self, connection: ConnectionId) -> Vec<u32> {
        let Some(load) = self.loads.remove(&connection) else { return Vec::new() };
        let lost = self.requests.iter().filter(|it| it.connection == connection && it.end > load.confirmed);
        let lost = lost.map(|it| it.request).collect();
        self.requests.retain(|it| it.connection != connection);
        lost
    }

    /// Returns the frames for each connection, with their marks.
    pub(super) fn assign(&mut self, frames: Vec<Bytes>) -> BTreeMap<ConnectionId, Vec<Bytes>> {
        let mut batches: BTreeMap<ConnectionId, Vec<Bytes>> = BTreeMap::new();
        for frame in frames {
            let Some(request) = BulkFrame::decode(frame.clone()).ok().and_then(|it| it.request()) else {
                batches.entry(self.bulk).or_default().push(frame);
                continue;
            };
            let known = self.requests.iter().rposition(|it| it.request == request);
            let known = known.and_then(|at| self.requests.remove(at));
            let connection = known.map_or_else(|| self.least_loaded(), |it| it.connection);
            let (load, batch) = (self.loads.entry(connection).or_default(), batches.entry(connection).or_default());
            load.sent += frame.len() as u64;
            batch.push(frame);
            if load.sent - load.marked >= MARK_INTERVAL_BYTES {
                batch.push(load.mark());
            }
            if self.requests.len() == REQUESTS_MAX {
                self.requests.pop_front();
            }
            self.requests.push_back(Assigned { request, connection, end: load.sent });
        }
        for (connection, load) in self.loads.iter_mut().filter(|(_, load)| load.sent > load.marked) {
            batches.entry(*connection).or_default().push(load.mark());
        }
        batches
    }

    pub(super) fn handle_receipt(&mut self, connection: ConnectionId, count: u64) {
        if let Some(load) = self.loads.get_mut(&connection).filter(|it| it.confirmed < count && count <= it.sent) {
            self.delivered_bytes += count - load.confirmed;
            (load.confirmed, load.stalls_at) = (count, None);
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.loads.values().any(|load| load.confirmed < load.sent)
    }

    /// Starts the stall timers, and returns the extra connections that have stalled or drained.
    pub(super) fn find_finished(&mut self, now: Time) -> Vec<ConnectionId> {
        let extra = self.loads.iter_mut().filter(|(connection, _)| **connection != self.bulk);
        let finished = extra.filter_map(|(connection, load)| {
            let is_finished = match load.confirmed < load.sent {
                true => *load.stalls_at.get_or_insert(now.after(STALL_TIMEOUT)) <= now,
                false => load.is_draining,
            };
            is_finished.then_some(*connection)
        });
        finished.collect()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.loads.values().filter_map(|load| load.stalls_at).min()
    }

    fn least_loaded(&self) -> ConnectionId {
        let open = self.loads.iter().filter(|(_, load)| !load.is_draining);
        open.min_by_key(|(_, load)| load.sent - load.confirmed).map_or(self.bulk, |(connection, _)| *connection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::signal::Purpose;
    use crate::peer::test_fixture::{BOB, connection};

    fn data(request: u8) -> Bytes {
        let mut frame = vec![0; 100];
        (frame[0], frame[3], frame[7]) = (4, 1, request);
        frame.into()
    }

    fn two_connections() -> (Assignment, ConnectionId, ConnectionId) {
        let bulk = connection(BOB, Purpose::Bulk);
        let (mut it, extra) = (Assignment::new(bulk), ConnectionId { generation: u64::MAX, ..bulk });
        it.add(extra);
        (it, bulk, extra)
    }

    #[test]
    fn request_stays_on_its_connection_and_a_new_one_takes_the_least_loaded() {
        let (mut it, bulk, extra) = two_connections();
        let batches = it.assign([1, 2, 2, 2, 3, 2].map(data).into());
        assert_eq!(batches[&bulk], [data(1), data(3), encode_mark(200)]);
        assert_eq!(batches[&extra], [data(2), data(2), data(2), data(2), encode_mark(400)]);
        assert_eq!(batches[&bulk].iter().filter_map(|it| decode_mark(it)).collect::<Vec<_>>(), [200]);
        it.handle_receipt(extra, 401);
        assert_eq!(it.delivered_bytes, 0, "more than was sent");
        it.handle_receipt(extra, 400);
        assert!(it.assign(vec![data(4)]).contains_key(&extra) && it.assign(vec![data(1)]).contains_key(&bulk));
    }

    #[test]
    fn stalled_connection_loses_only_its_unconfirmed_requests() {
        let (mut it, bulk, extra) = two_connections();
        it.assign([1, 1, 1, 2, 3].map(data).into());
        it.handle_receipt(extra, 100);
        assert_eq!(it.find_finished(Time(0)), []);
        assert_eq!(it.find_finished(it.poll_timeout().unwrap()), [extra]);
        assert_eq!(it.remove(extra), [3]);
        assert!(it.assign(vec![data(2)]).contains_key(&bulk));
    }

    #[test]
    fn draining_connection_takes_no_new_request_and_finishes_once_all_has_arrived() {
        let (mut it, bulk, extra) = two_connections();
        it.assign([1, 1, 2].map(data).into());
        it.drain(extra);
        assert!(it.assign(vec![data(3)]).contains_key(&bulk) && it.find_finished(Time(0)).is_empty());
        it.handle_receipt(extra, 100);
        assert_eq!((it.find_finished(Time(0)), it.remove(extra)), (vec![extra], vec![]));
    }
}
