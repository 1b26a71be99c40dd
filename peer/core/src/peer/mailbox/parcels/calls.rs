//! The calls in flight, and how many more the path to the cluster bears.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::Backoff;
use rockpool_proto::PoolId;
use rockpool_proto::internal::meta::v1::{ParcelContent, ParcelPart, ParcelsRequest};
use rockpool_seal::Key;

use crate::api::parcels::ParcelCall;
use crate::common::rng::Rng;
use crate::common::time::Time;

/// A browser opens only six connections to one server.
const WINDOW_MAX: usize = 4;
/// A part that takes longer shrinks the window, well before calls time out.
const SLOW_PART: Duration = Duration::from_secs(3);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// One upload of a parcel, with its key.
#[derive(Clone, Debug)]
pub(super) struct Sealed {
    pub(super) id: Bytes,
    pub(super) content: ParcelContent,
    pub(super) key: Key,
}

impl Sealed {
    fn associated_data(&self, index: u32) -> Vec<u8> {
        [&self.content.upload_id[..], &index.to_be_bytes()].concat()
    }

    pub(super) fn seal(&self, index: u32, plain: &[u8], rng: &mut Rng) -> Bytes {
        self.key.seal(rng.random_bytes(), &self.associated_data(index), plain).into()
    }

    pub(super) fn open(&self, index: u32, sealed: &[u8]) -> Option<Bytes> {
        self.key.open(&self.associated_data(index), sealed).map(Bytes::from)
    }

    pub(super) fn has(&self, part: &ParcelPart) -> bool {
        self.id == part.id && self.content.upload_id == part.upload_id
    }
}

/// The failed calls in a row, and until when the next one waits.
#[derive(Debug, Default)]
pub(super) struct Failures {
    pub(super) until: Option<Time>,
    pub(super) count: u32,
}

impl Failures {
    pub(super) fn record(&mut self, now: Time, has_worked: bool) {
        if has_worked {
            self.count = 0;
        } else if self.until.is_none() {
            self.until = Some(now.after(BACKOFF.pause(self.count, 0)));
            self.count = self.count.saturating_add(1);
        }
    }
}

#[derive(Debug)]
pub(super) struct Calls {
    pool: PoolId,
    last_id: u64,
    pub(super) unsent: VecDeque<(u64, ParcelCall)>,
    in_flight: BTreeMap<u64, (Time, ParcelCall)>,
    window: usize,
    pub(super) exchanges: Failures,
    pub(super) puts: Failures,
    pub(super) gets: Failures,
}

impl Calls {
    pub(super) fn new(pool: PoolId) -> Calls {
        let (unsent, in_flight, exchanges, puts, gets) = Default::default();
        Calls { pool, last_id: 0, unsent, in_flight, window: 1, exchanges, puts, gets }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        [&self.exchanges, &self.puts, &self.gets].into_iter().filter_map(|it| it.until).min()
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        for backoff in [&mut self.exchanges, &mut self.puts, &mut self.gets] {
            backoff.until.take_if(|until| *until <= now);
        }
    }

    pub(super) fn is_exchanging(&self) -> bool {
        self.in_flight.values().any(|(_, call)| matches!(call, ParcelCall::Exchange(_)))
    }

    pub(super) fn has_room(&self) -> bool {
        self.in_flight.len() < self.window + usize::from(self.is_exchanging())
    }

    pub(super) fn exchange(&mut self, now: Time, request: ParcelsRequest) {
        self.start(
            now,
            ParcelCall::Exchange(Box::new(ParcelsRequest { pool_id: self.pool.0.to_vec().into(), ..request })),
        );
    }

    /// Stores a part, unless that is under way or must wait.
    pub(super) fn put(&mut self, now: Time, sealed: &Sealed, index: u32, data: Bytes) {
        if let Some(part) = self.next_part(sealed, index).filter(|_| self.puts.until.is_none()) {
            self.start(now, ParcelCall::Put(ParcelPart { data, ..part }));
        }
    }

    /// Fetches a part, unless that is under way or must wait.
    pub(super) fn get(&mut self, now: Time, sealed: &Sealed, index: u32) {
        if let Some(part) = self.next_part(sealed, index).filter(|_| self.gets.until.is_none()) {
            self.start(now, ParcelCall::Get(part));
        }
    }

    fn next_part(&self, sealed: &Sealed, index: u32) -> Option<ParcelPart> {
        let is_it = |(_, call): &(Time, ParcelCall)| matches!(call, ParcelCall::Put(part) | ParcelCall::Get(part) if sealed.has(part) && part.index == index);
        (self.has_room() && !self.in_flight.values().any(is_it)).then(|| ParcelPart {
            pool_id: self.pool.0.to_vec().into(),
            id: sealed.id.clone(),
            upload_id: sealed.content.upload_id.clone(),
            index,
            data: Bytes::new(),
        })
    }

    fn start(&mut self, now: Time, call: ParcelCall) {
        self.last_id += 1;
        self.unsent.push_back((self.last_id, call.clone()));
        self.in_flight.insert(self.last_id, (now, call));
    }

    /// Ends a call, and returns it.
    pub(super) fn finish(&mut self, now: Time, id: u64, has_worked: bool) -> Option<ParcelCall> {
        let (began, call) = self.in_flight.remove(&id)?;
        match call {
            ParcelCall::Exchange(_) => self.exchanges.record(now, has_worked),
            ParcelCall::Put(_) => self.puts.record(now, has_worked),
            ParcelCall::Get(_) => self.gets.record(now, has_worked),
        }
        if !matches!(call, ParcelCall::Exchange(_)) {
            self.window = if has_worked && now < began.after(SLOW_PART) { WINDOW_MAX.min(self.window + 1) } else { 1 };
        }
        Some(call)
    }
}
