//! The pool's mailbox: the production rules over key-value rows, and their checks.
//!
//! ```text
//!   mailbox/P/D        the record of device D
//!   mail/P/D/C         D's entry with counter C
//! ```
//!
//! In half of the pools with a ledger the mailbox is on throughout, so all other checks run with it. Once the pool has
//! converged, its devices come online one at a time and must still get each other's messages. The mailbox must then be
//! empty. Expiry and quotas are not reached.

use super::ledgers::PoolRows;
use super::tables::TxnResult;
use super::world::World;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_engine::TransactionError;
use rockpool_engine::kv::Direction;
use rockpool_peer_core::{CallReply, Command, DeliveryState, EntryId, Peer, StoredMessageReply};
use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1::MailboxRequest;
use rockpool_trust::mailbox::{MailboxError, MailboxStore, PoolMailbox, retract};

/// The time for one step of the mailbox test, which covers several polls and lost calls.
const STEP_TIMEOUT_US: u64 = 150_000_000;
/// The number of devices that take turns in the mailbox test.
const TURNS_MAX: usize = 3;

impl PoolRows<'_> {
    fn entry_key(&self, author: DeviceId, counter: u64) -> String {
        format!("mail/{}/{author}/{counter}", self.pool)
    }

    pub(super) fn exchange_mailbox(
        &mut self,
        device: usize,
        request: &MailboxRequest,
    ) -> Result<TxnResult, TransactionError> {
        let (ledger, now_ms, caller) = (self.ledger_at(self.epoch()?)?, self.now_ms, self.people.person(device).id);
        let outcome = PoolMailbox::open(self, &ledger, now_ms, None).and_then(|it| it.exchange(caller, request));
        let reply = StoredMessageReply::Mailbox(Box::new(outcome.map_err(store_error)?.reply));
        Ok(TxnResult::Called(Ok(CallReply::Kept(reply))))
    }

    pub(super) fn retract_from_mailbox(&mut self, id: EntryId) -> Result<(), TransactionError> {
        retract(self, id.device, id.counter).map_err(store_error)
    }
}

/// Panics on any error but the store's, since all devices are honest and no row is corrupt.
fn store_error(error: MailboxError<TransactionError>) -> TransactionError {
    match error {
        MailboxError::Store(error) => error,
        other => panic!("the mailbox failed: {other:?}"),
    }
}

impl MailboxStore for PoolRows<'_> {
    type Error = TransactionError;

    fn devices(&mut self) -> Result<Vec<(DeviceId, Vec<u8>)>, TransactionError> {
        let mut records = Vec::new();
        for id in (0..self.people.device_count()).map(|device| self.people.person(device).id) {
            records.extend(self.rows.get_bytes(&format!("mailbox/{}/{id}", self.pool))?.map(|row| (id, row.to_vec())));
        }
        Ok(records)
    }

    fn put_device(&mut self, device: DeviceId, record: Option<&[u8]>) -> Result<(), TransactionError> {
        let key = format!("mailbox/{}/{device}", self.pool);
        match record {
            Some(record) => self.rows.put_bytes(&key, record.to_vec()),
            None => self.rows.delete(&key),
        }
    }

    fn entries(&mut self, author: DeviceId, first: u64, last: u64) -> Result<Vec<Vec<u8>>, TransactionError> {
        let rows = (first..=last).map(|counter| self.rows.get_bytes(&self.entry_key(author, counter)));
        rows.filter_map(Result::transpose).map(|row| Ok(row?.to_vec())).collect()
    }

    fn put_entry(&mut self, author: DeviceId, counter: u64, record: &[u8]) -> Result<(), TransactionError> {
        self.rows.put_bytes(&self.entry_key(author, counter), record.to_vec())
    }

    fn delete_entries(&mut self, author: DeviceId, first: u64, last: u64) -> Result<(), TransactionError> {
        (first..=last).try_for_each(|counter| self.rows.delete(&self.entry_key(author, counter)))
    }

    fn is_retracted(&mut self, author: DeviceId, counter: u64) -> Result<bool, TransactionError> {
        let id = EntryId { device: author, counter };
        Ok(self.rows.get::<1>(&format!("retracted/{}/{id}", self.pool))?.is_some())
    }
}

impl World {
    /// Lets devices of the first pool write in turns, never two at a time, and checks that each reads the others.
    pub(super) fn run_mailbox_test(&mut self) -> Result<(), Failure> {
        let present = Vec::from_iter(self.present_devices(0));
        let has_mailbox = self.peers(0).any(|(_, peer)| peer.ledger().is_some_and(|it| it.mailbox_since().is_some()));
        if !has_mailbox || present.len() < 2 {
            return Ok(());
        }
        // Let what the devices have shown reach their disks.
        self.run_until(self.now().plus_us(1_000_000), |_| false)?;
        present.iter().for_each(|device| self.stop_until_started(*device));
        let (turns, mut written) = (&present[..present.len().min(TURNS_MAX)], Vec::<EntryId>::new());
        for &device in turns.iter().chain(&turns[..1]) {
            self.devices[device].lost = false;
            self.start_device(device)?;
            let reads_all = |peer: &Peer| peer.is_attached() && written.iter().all(|id| peer.message(*id).is_some());
            self.wait_for_peer(device, "has not read the mailbox", reads_all)?;
            let text = self.unique_text();
            self.issue_command(device, Command::Say(text.as_str().into()))?;
            let find = |peer: &Peer| {
                let is_it = |id: &EntryId| peer.message(*id).is_some_and(|message| message.text.text == text);
                peer.log().before(None).find(is_it).filter(|id| id.counter <= peer.mailbox_counter())
            };
            self.wait_for_peer(device, "has not left its message in the mailbox", |peer| find(peer).is_some())?;
            let is_marked = |peer: &Peer| {
                let state = find(peer).and_then(|id| peer.delivery(id)).map(|delivery| delivery.state);
                state >= Some(DeliveryState::InMailbox)
            };
            self.wait_for_peer(device, "has not marked its message as in the mailbox", is_marked)?;
            written.extend(self.devices[device].real_peer().and_then(find));
            self.stop_until_started(device);
        }
        self.cluster.trace.count_coverage(mark::MAILBOX_CONVERSATION);
        for device in &present {
            self.devices[*device].lost = false;
            self.start_device(*device)?;
        }
        let describe = |world: &World| world.describe_unconverged().or_else(|| world.describe_leftover_mail());
        self.run_until(self.now().plus_us(STEP_TIMEOUT_US), |world| describe(world).is_none())?;
        describe(self).map_or(Ok(()), |what| Err(format!("after the mailbox test, {what}")))
    }

    fn stop_until_started(&mut self, device: usize) {
        self.kill_device(device, true);
        // The workload restarts every stopped device that is not lost.
        self.devices[device].lost = true;
    }

    fn wait_for_peer(&mut self, device: usize, failure: &str, holds: impl Fn(&Peer) -> bool) -> Result<(), Failure> {
        let holds = |world: &World| world.devices[device].real_peer().is_some_and(&holds);
        self.run_until(self.now().plus_us(STEP_TIMEOUT_US), holds)?;
        if holds(self) { Ok(()) } else { Err(format!("d{device}, alone in the pool, {failure}")) }
    }

    /// Describes an entry that the first pool's mailbox holds although all of its devices are present and have it.
    fn describe_leftover_mail(&self) -> Option<String> {
        let peers = Vec::from_iter(self.peers(0).map(|(_, peer)| peer));
        if peers.first()?.ledger()?.admitted_devices().count() > peers.len() {
            return None;
        }
        let store = self.cluster.begin_on_newest_state(self.cluster.leader()?).ok()?;
        peers.iter().find_map(|peer| {
            let (start, end) = (format!("mail/0/{}/", peer.device_id()), format!("mail/0/{}0", peer.device_id()));
            let (key, _) = store.scan(start.as_bytes(), end.as_bytes(), Direction::Forward).next()?.ok()?;
            Some(format!("every device has {}, and the mailbox still holds it", String::from_utf8_lossy(&key)))
        })
    }
}
