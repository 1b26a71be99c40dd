//! Saved messages and announcements: a key-value model of the node's `Kept` service without quotas, and its checks.
//!
//! ```text
//!   saved/P/E/A      account A's encrypted copy of entry E
//!   deposit/P/E      an entry to be announced
//!   retracted/P/E    a tombstone: nothing is stored for the entry
//! ```
//!
//! A saved message decrypts with the account's secret alone, and is deleted when retracted. Each device reports each
//! announcement once. `secrecy` checks that the cluster can read none of it. Mentions and read markers are not
//! simulated.

use super::checks::PLAINTEXT_MARKER;
use super::ledgers::PoolRows;
use super::people::{account_keys, pool_id};
use super::tables::TxnResult;
use super::world::World;
use crate::trace::mark;
use crate::world::Failure;
use prost::Message as _;
use rockpool_engine::TransactionError;
use rockpool_peer_core::{
    Body, CallReply, Command, EntryId, NoticeReason, Quota, SavedMessage, StoredEntry, StoredMessageCall,
    StoredMessageCommand, StoredMessageReply, StoredNotice,
};
use rockpool_proto::peer::v1::Entry;

impl PoolRows<'_> {
    pub(super) fn handle_stored_call(
        &mut self,
        device: usize,
        call: &StoredMessageCall,
    ) -> Result<TxnResult, TransactionError> {
        let (pool, account, rows) = (self.pool, self.people.person(device).account, &mut self.rows);
        let is_retracted = |id| rows.get::<1>(&format!("retracted/{pool}/{id}")).map(|row| row.is_some());
        let mut reply = StoredMessageReply::Done;
        match call {
            StoredMessageCall::Save(id, _) if is_retracted(*id)? => return Ok(TxnResult::Forbidden),
            StoredMessageCall::Deposit(entry, _) if is_retracted(entry.id)? => return Ok(TxnResult::Forbidden),
            StoredMessageCall::Save(id, sealed) => {
                rows.put_bytes(&format!("saved/{pool}/{id}/{account}"), sealed.to_vec())?;
                reply = StoredMessageReply::Saved(Quota::default());
            }
            StoredMessageCall::Deposit(entry, _) => {
                rows.put_bytes(&format!("deposit/{pool}/{}", entry.id), entry.to_wire().encode_to_vec())?
            }
            StoredMessageCall::Collect(lacking) => {
                let deposit = |id: &EntryId| {
                    let row = rows.get_bytes(&format!("deposit/{pool}/{id}"))?;
                    let entry =
                        row.and_then(|row| StoredEntry::from_wire(pool_id(pool), Entry::decode(row).ok()?).ok());
                    Ok(StoredNotice { reason: NoticeReason::Announced, id: *id, entry, read: false })
                };
                let deposits = lacking.iter().map(deposit).collect::<Result<_, TransactionError>>()?;
                reply = StoredMessageReply::Collected { deposits, muted: false };
            }
            StoredMessageCall::Mailbox(request) => return self.exchange_mailbox(device, request),
            StoredMessageCall::Retract(id) => self.delete_stored_copies(*id)?,
            StoredMessageCall::MarkRead(_) | StoredMessageCall::Mute(_) => return Ok(TxnResult::Forbidden),
        }
        Ok(TxnResult::Called(Ok(CallReply::Kept(reply))))
    }

    /// Deletes all stored copies of a message that was retracted by its author or by vote.
    pub(super) fn delete_stored_copies(&mut self, id: EntryId) -> Result<(), TransactionError> {
        self.retract_from_mailbox(id)?;
        let (pool, rows) = (self.pool, &mut self.rows);
        rows.put(&format!("retracted/{pool}/{id}"), [self.now_ms])?;
        rows.delete(&format!("deposit/{pool}/{id}"))?;
        (0..self.people.account_count()).try_for_each(|account| rows.delete(&format!("saved/{pool}/{id}/{account}")))
    }
}

impl World {
    pub(super) fn save_random_message(&mut self, device: usize) -> Result<(), Failure> {
        let Some(entry) = self.pick_message(device) else { return Ok(()) };
        self.issue_command(device, Command::Kept(StoredMessageCommand::Save(entry.id)))
    }

    /// Posts an announcement: directly for the founder, by proposal for other members.
    pub(super) fn post_announcement(&mut self, device: usize) -> Result<(), Failure> {
        let propose = self.people.person(device).account != 0;
        if propose {
            self.schedule_votes();
        }
        self.issue_command(
            device,
            Command::Kept(StoredMessageCommand::Announce { text: self.unique_text().into(), propose }),
        )
    }

    /// Checks an announcement that a device reports to its user.
    pub(super) fn check_reported_announcement(&mut self, device: usize, id: EntryId) -> Result<(), Failure> {
        let (pool, now) = (self.devices[device].pool, self.now());
        self.cluster.trace.count_coverage(mark::ANNOUNCED);
        let is_new = self.checks.noticed.entry((pool, id)).or_default().insert(device, now).is_none();
        match is_new && self.ledger_model(pool).announced.contains(&id) {
            true => Ok(()),
            false => Err(format!("d{device} reports {id} a second time, or it is not an announcement")),
        }
    }

    fn read_leader_row(&self, name: &str) -> Option<Vec<u8>> {
        self.cluster.begin_on_newest_state(self.cluster.leader()?).ok()?.get(name.as_bytes()).ok()?
    }

    /// Describes what has not settled: a retraction that the cluster lacks although its author is present, or a
    /// readable announcement that a device does not list.
    pub(super) fn unsettled_stored_messages(&self, pool: u64) -> Option<String> {
        self.peers(pool).filter(|_| self.has_ledgers).find_map(|(device, peer)| {
            let listed: Vec<EntryId> = peer.notices(NoticeReason::Announced).iter().map(|notice| notice.id).collect();
            peer.history(None, usize::MAX).iter().find_map(|entry| match entry.body {
                Body::Retract(id)
                    if entry.id.device == peer.device_id()
                        && self.read_leader_row(&format!("retracted/{pool}/{id}")).is_none() =>
                {
                    Some(format!("d{device} has not told the cluster that {id} is retracted"))
                }
                Body::Text(_)
                    if self.ledger_model(pool).announced.contains(&entry.id) && !listed.contains(&entry.id) =>
                {
                    Some(format!("d{device} does not list the announcement {entry:?}"))
                }
                _ => None,
            })
        })
    }

    /// Checks that saved messages decrypt with only their account's secret, as on a new device.
    pub(super) fn check_saved_messages(&mut self) -> Result<(), Failure> {
        for issued in self.checks.commands.values().filter(|issued| matches!(issued.answer, Some(Ok(_)))) {
            let Command::Kept(StoredMessageCommand::Save(id)) = issued.command else { continue };
            let (pool, account) = (issued.pool, self.people.person(issued.device).account);
            let sealed = self.read_leader_row(&format!("saved/{pool}/{id}/{account}"));
            if sealed.is_none() && self.may_be_retracted(pool, id) {
                continue;
            }
            let open = |account| SavedMessage::open(&account_keys(account), pool_id(pool), id, sealed.as_ref()?);
            if !open(account).is_some_and(|saved| saved.text.starts_with(PLAINTEXT_MARKER))
                || open(account + 1).is_some()
            {
                return Err(format!("d{} has saved {id}, which is gone or not for its account alone", issued.device));
            }
            self.cluster.trace.count_coverage(mark::SAVED);
        }
        Ok(())
    }
}
