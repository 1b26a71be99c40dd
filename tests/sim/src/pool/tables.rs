//! A key-value model of the control plane's tables and transactions, which `rockpool-metadata` implements in SQL.
//!
//! ```text
//!   pool/P          change number                         grows with each change that the coordinator must see
//!   member/P/A      when the account left, or 0           never deleted, so that its entries stay verifiable
//!   revoked/P/D     when the device was revoked
//!   presence/D      epoch, pool + 1 or 0, account         a device is in at most one pool
//!   lease/P         lease epoch, node or 0, incarnation   the coordinator's owner
//!   report/P/D/A    when account A reported device D      three of them create suspended/P/D
//!   beat/N          incarnation, heartbeat counter        advances with each challenge and its answer
//! ```
//!
//! Each row is a few numbers. The production `rockpool_directory::ownership` makes all decisions on leases and
//! heartbeats.

use super::ledgers::PoolRows;
use super::people::{People, account_id, membership_status, pool_id, pool_number};
use super::restores::ReturnCall;
use crate::mutant::Mutant;
use bytes::Bytes;
use rockpool_directory::coordinator::{Member, PoolSnapshot, PresenceRecord};
use rockpool_directory::ownership::{Heartbeat, HeldLease, Incarnation, Lease, LeaseOutcome, Owner, claim};
use rockpool_engine::kv::Direction;
use rockpool_engine::{Transaction, TransactionError};
use rockpool_peer_core::{Call, CallError, CallReply};
use rockpool_proto::{ChangeNumber, LeaseEpoch, NodeId, PoolId, PresenceEpoch};
use rockpool_trust::{FiledReport, Handback, Misbehaviour, RuleViolation, Rules, Strikes};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A member record, as sent to devices.
pub(super) type MemberRecord = Arc<rockpool_peer_core::Member>;

/// A control-plane transaction. It may run several times before it commits.
#[derive(Clone, Debug)]
pub(super) enum Statement {
    /// Signs up an account and adds it to a pool.
    Join { pool: u64, account: u64 },
    /// Removes an account from a pool.
    Remove { pool: u64, account: u64 },
    /// Creates a pool with a ledger and the given number of members.
    Found { pool: u64, members: u64, rules: Rules, mailbox: bool },
    /// Revokes a device's access to a pool.
    Revoke { pool: u64, device: usize },
    /// Sets a pool's ledger back to epoch `to`, unless it has commits after `held`.
    Restore { pool: u64, number: u64, to: u64, held: u64 },
    /// Takes back a device's commits after a restore.
    Return { pool: u64, device: usize, call: ReturnCall },
    /// Executes a device's RPC.
    Call { pool: u64, device: usize, call: Call, mutant: Option<Mutant> },
    /// Starts a presence (a device's connection to a pool) for a new stream, and ends the device's previous presence.
    Open { pool: u64, device: usize },
    /// Ends a device's presence that never got an overlay seat, and notifies any coordinator that may know of it.
    Withdraw { device: usize, epoch: PresenceEpoch },
    /// Records that a coordinator ended a presence.
    Depart { device: usize, epoch: PresenceEpoch },
    /// Looks up a pool's coordinator, taking the lease if it is available.
    Claim { me: Owner, pool: u64, hosted: Option<LeaseEpoch>, stopped: Option<Heartbeat> },
    /// Files an account's report against a device. All reports in a run have the same kind.
    Report { pool: u64, accused: usize, by: u64, cheat: Misbehaviour },
    /// Advances a node's heartbeat if it is challenged.
    Heartbeat { me: Owner },
    /// Lists the leases that a node's incarnation holds.
    HeldLease { me: Owner },
    /// Releases the lease of an empty coordinator.
    Release { me: Owner, pool: u64, lease_epoch: LeaseEpoch },
    /// Reads an arriving device's presence, or the pool's full state if the pool has changed since change number
    /// `told`.
    News { pool: u64, device: usize, told: ChangeNumber },
    /// Reads the full state that a pool's coordinator needs.
    PoolSnapshot { pool: u64 },
}

/// The result of a control-plane transaction.
#[derive(Clone, Debug)]
pub(super) enum TxnResult {
    Done,
    /// The caller has no access to the pool.
    Forbidden,
    /// The device's new presence, and its previous presence in another pool, which has now ended.
    Opened {
        epoch: PresenceEpoch,
        elsewhere: Option<(u64, PresenceEpoch)>,
    },
    LeaseOutcome(LeaseOutcome),
    Returned {
        handback: Result<Handback, RuleViolation>,
        is_waiting: bool,
    },
    Strikes(Strikes),
    Called(Result<CallReply, CallError>),
    HeldLease(BTreeMap<PoolId, HeldLease>),
    Presence(ChangeNumber, PresenceRecord),
    PoolSnapshot(PoolSnapshot<MemberRecord>),
}

/// Typed access to rows of numbers within a transaction.
pub(super) struct Rows<'a>(&'a mut Transaction);

impl Rows<'_> {
    pub(super) fn get<const N: usize>(&self, key: &str) -> Result<Option<[u64; N]>, TransactionError> {
        Ok(self.0.get(key.as_bytes())?.map(|row| parse_row(&row)))
    }

    pub(super) fn put<const N: usize>(&mut self, key: &str, row: [u64; N]) -> Result<(), TransactionError> {
        let text = row.map(|number| number.to_string()).join(" ");
        self.0.put(key.as_bytes().to_vec(), text.into_bytes())
    }

    /// Returns all rows under a key prefix, each with its key's numeric suffix.
    fn scan_prefix<const N: usize>(&self, folder: &str) -> Result<Vec<(u64, [u64; N])>, TransactionError> {
        let (start, end) = (format!("{folder}/"), format!("{folder}0"));
        let pairs = self.0.scan(start.as_bytes(), end.as_bytes(), Direction::Forward);
        pairs.map(|pair| pair.map(|(key, row)| (parse_row::<1>(&key[start.len()..])[0], parse_row(&row)))).collect()
    }

    pub(super) fn get_bytes(&self, key: &str) -> Result<Option<Bytes>, TransactionError> {
        Ok(self.0.get(key.as_bytes())?.map(Bytes::from))
    }

    pub(super) fn put_bytes(&mut self, key: &str, row: Vec<u8>) -> Result<(), TransactionError> {
        self.0.put(key.as_bytes().to_vec(), row)
    }

    pub(super) fn delete(&mut self, key: &str) -> Result<(), TransactionError> {
        self.0.delete(key.as_bytes().to_vec())
    }

    pub(super) fn admit_member(&mut self, pool: u64, account: u64) -> Result<(), TransactionError> {
        self.compare_and_set(pool, &format!("member/{pool}/{account}"), None, 0)
    }

    pub(super) fn remove_member(&mut self, pool: u64, account: u64, now_ms: u64) -> Result<(), TransactionError> {
        self.compare_and_set(pool, &format!("member/{pool}/{account}"), Some([0]), now_ms)
    }

    /// Updates a row if it equals `from`, and increments the pool's change number.
    pub(super) fn compare_and_set(
        &mut self,
        pool: u64,
        key: &str,
        from: Option<[u64; 1]>,
        to: u64,
    ) -> Result<(), TransactionError> {
        if self.get(key)? == from {
            self.put(key, [to])?;
            self.bump_change_number(pool)?;
        }
        Ok(())
    }

    fn revoked_at_ms(&self, pool: u64, device: usize) -> Result<Option<u64>, TransactionError> {
        Ok(self.get(&format!("revoked/{pool}/{device}"))?.map(|[at_ms]| at_ms))
    }

    fn is_admitted(&self, pool: u64, account: u64, device: usize) -> Result<bool, TransactionError> {
        Ok(self.get(&format!("member/{pool}/{account}"))? == Some([0]) && self.revoked_at_ms(pool, device)?.is_none())
    }

    /// Increments a pool's change number, so that its coordinator reloads.
    pub(super) fn bump_change_number(&mut self, pool: u64) -> Result<(), TransactionError> {
        let [change] = self.get(&format!("pool/{pool}"))?.unwrap_or([0]);
        self.put(&format!("pool/{pool}"), [change + 1])
    }
}

/// Parses a row of `N` numbers. Panics otherwise, since only this file writes rows.
fn parse_row<const N: usize>(row: &[u8]) -> [u64; N] {
    let text = String::from_utf8_lossy(row);
    let found: Vec<u64> = text.split(' ').filter_map(|number| number.parse().ok()).collect();
    found.try_into().unwrap_or_else(|found| panic!("a row of {N} numbers holds {found:?}"))
}

impl Statement {
    /// Executes the transaction on a node whose wall clock reads `now_ms`.
    pub(super) fn run(
        &self,
        people: &People,
        now_ms: u64,
        transaction: &mut Transaction,
    ) -> Result<TxnResult, TransactionError> {
        let mut rows = Rows(transaction);
        match *self {
            Statement::Join { pool, account } => rows.admit_member(pool, account).map(|()| TxnResult::Done),
            Statement::Remove { pool, account } => rows.remove_member(pool, account, now_ms).map(|()| TxnResult::Done),
            Statement::Found { pool, members, rules, mailbox } => {
                PoolRows { rows, people, pool, now_ms }.create_initial_pool(members, rules, mailbox)
            }
            Statement::Revoke { pool, device } => {
                rows.compare_and_set(pool, &format!("revoked/{pool}/{device}"), None, now_ms).map(|()| TxnResult::Done)
            }
            Statement::Restore { pool, number, to, held } => {
                PoolRows { rows, people, pool, now_ms }.restore(number, to, held)
            }
            Statement::Return { pool, device, ref call } => {
                PoolRows { rows, people, pool, now_ms }.take_back(device, call)
            }
            Statement::Call { pool, device, .. } | Statement::Open { pool, device }
                if rows.must_return_commits(pool, device)? =>
            {
                Ok(TxnResult::Called(Err(CallError::Unavailable)))
            }
            Statement::Call { pool, device, ref call, mutant } => match call {
                _ if !rows.is_admitted(pool, people.person(device).account, device)? => Ok(TxnResult::Forbidden),
                Call::Ledger(request) => {
                    PoolRows { rows, people, pool, now_ms }.submit_and_fetch_commits(request, mutant)
                }
                Call::Kept(call) => PoolRows { rows, people, pool, now_ms }.handle_stored_call(device, call),
                Call::Members => {
                    let PoolSnapshot { members, former, .. } = read_pool_snapshot(&rows, people, pool)?;
                    let cards = members.into_values().map(|member| member.card).chain(former.into_values());
                    Ok(TxnResult::Called(Ok(CallReply::Members(cards.map(Arc::unwrap_or_clone).collect()))))
                }
                // `Call::Remove` is not simulated: it is used only in pools without a ledger, where no run removes a
                // member by log entry.
                _ => Ok(TxnResult::Forbidden),
            },
            Statement::Open { pool, device } => open_presence(&mut rows, people, pool, device),
            Statement::Withdraw { device, epoch } => {
                if let Some(pool) = end_presence(&mut rows, device, epoch)? {
                    rows.bump_change_number(pool)?;
                }
                Ok(TxnResult::Done)
            }
            Statement::Depart { device, epoch } => end_presence(&mut rows, device, epoch).map(|_| TxnResult::Done),
            Statement::Claim { me, pool, hosted, stopped } => claim_lease(&mut rows, me, pool, hosted, stopped),
            Statement::Report { pool, accused, by, cheat } => {
                let folder = format!("report/{pool}/{accused}");
                let filed = |(by, [at_ms]): (u64, [u64; 1])| FiledReport {
                    by: account_id(by),
                    is_full_member: true,
                    cheat,
                    at_ms,
                };
                let (new, mut open) =
                    (filed((by, [now_ms])), rows.scan_prefix(&folder)?.into_iter().map(filed).collect::<Vec<_>>());
                if !new.repeats(&open) {
                    rows.put(&format!("{folder}/{by}"), [now_ms])?;
                    open.push(new);
                }
                let strikes = Strikes::of(&open, now_ms);
                if let Some(until_ms) = strikes.suspended_until_ms {
                    rows.put(&format!("suspended/{pool}/{accused}"), [until_ms])?;
                }
                Ok(TxnResult::Strikes(strikes))
            }
            Statement::Heartbeat { me } => {
                if let Some(at) = read_heartbeat(&rows, me)?.filter(|at| at.is_challenged()) {
                    rows.put(&format!("beat/{}", me.node), [incarnation_number(me), at.beat + 1])?;
                }
                Ok(TxnResult::Done)
            }
            Statement::HeldLease { me } => {
                let mut held = BTreeMap::new();
                for (pool, row) in rows.scan_prefix("lease")? {
                    if lease_from_row(row).owner == Some(me) {
                        let [change] = rows.get(&format!("pool/{pool}"))?.unwrap_or([0]);
                        let one =
                            HeldLease { lease_epoch: lease_from_row(row).epoch, change_number: ChangeNumber(change) };
                        held.insert(pool_id(pool), one);
                    }
                }
                Ok(TxnResult::HeldLease(held))
            }
            Statement::Release { me, pool, lease_epoch } => {
                let key = format!("lease/{pool}");
                let held = rows.get(&key)?.map(lease_from_row);
                if held == Some(Lease { owner: Some(me), epoch: lease_epoch }) {
                    rows.put(&key, [lease_epoch.0, 0, 0])?;
                }
                Ok(TxnResult::Done)
            }
            Statement::News { pool, device, told } => {
                let [change] = rows.get(&format!("pool/{pool}"))?.unwrap_or([0]);
                match rows.get(&format!("presence/{device}"))? {
                    Some(row) if told == ChangeNumber(change) => {
                        Ok(TxnResult::Presence(told, presence_record(pool, row)))
                    }
                    _ => read_pool_snapshot(&rows, people, pool).map(TxnResult::PoolSnapshot),
                }
            }
            Statement::PoolSnapshot { pool } => read_pool_snapshot(&rows, people, pool).map(TxnResult::PoolSnapshot),
        }
    }
}

fn open_presence(
    rows: &mut Rows<'_>,
    people: &People,
    pool: u64,
    device: usize,
) -> Result<TxnResult, TransactionError> {
    let account = people.person(device).account;
    if !rows.is_admitted(pool, account, device)? {
        return Ok(TxnResult::Forbidden);
    }
    if rows.get::<1>(&format!("suspended/{pool}/{device}"))?.is_some() {
        return Ok(TxnResult::Forbidden);
    }
    let key = format!("presence/{device}");
    let [before, place, _] = rows.get(&key)?.unwrap_or([0, 0, 0]);
    let elsewhere = place.checked_sub(1).filter(|other| *other != pool);
    if let Some(other) = elsewhere {
        rows.bump_change_number(other)?;
    }
    rows.put(&key, [before + 1, pool + 1, account])?;
    let elsewhere = elsewhere.map(|other| (other, PresenceEpoch(before)));
    Ok(TxnResult::Opened { epoch: PresenceEpoch(before + 1), elsewhere })
}

/// Ends a presence, unless it has ended or a newer one has begun. Returns its pool.
fn end_presence(rows: &mut Rows<'_>, device: usize, epoch: PresenceEpoch) -> Result<Option<u64>, TransactionError> {
    let key = format!("presence/{device}");
    let Some([now, place, account]) = rows.get(&key)? else { return Ok(None) };
    let pool = place.checked_sub(1).filter(|_| now == epoch.0);
    if pool.is_some() {
        rows.put(&key, [now, 0, account])?;
    }
    Ok(pool)
}

fn claim_lease(
    rows: &mut Rows<'_>,
    me: Owner,
    pool: u64,
    hosted: Option<LeaseEpoch>,
    stopped: Option<Heartbeat>,
) -> Result<TxnResult, TransactionError> {
    let key = format!("lease/{pool}");
    let before = rows.get(&key)?.map(lease_from_row);
    let stands = match before.and_then(|lease| lease.owner) {
        Some(owner) => read_heartbeat(rows, owner)?,
        None => None,
    };
    let holder = claim(me, hosted, before, stands, stopped);
    if let LeaseOutcome::There(heartbeat) = holder
        && let Some(challenged @ Heartbeat { owner, beat }) = heartbeat.challenge()
    {
        rows.put(&format!("beat/{}", owner.node), [incarnation_number(owner), beat])?;
        return Ok(TxnResult::LeaseOutcome(LeaseOutcome::There(challenged)));
    }
    if let LeaseOutcome::Taken { lease_epoch, .. } = holder {
        if read_heartbeat(rows, me)?.is_none() {
            rows.put(&format!("beat/{}", me.node), [incarnation_number(me), 1])?;
        }
        rows.put(&key, [lease_epoch.0, me.node.0, incarnation_number(me)])?;
    }
    Ok(TxnResult::LeaseOutcome(holder))
}

/// Returns an incarnation's heartbeat, or `None` if the row is missing or another incarnation's.
fn read_heartbeat(rows: &Rows<'_>, owner: Owner) -> Result<Option<Heartbeat>, TransactionError> {
    let row = rows.get(&format!("beat/{}", owner.node))?;
    Ok(row.filter(|[run, _]| *run == incarnation_number(owner)).map(|[_, beat]| Heartbeat { owner, beat }))
}

fn read_pool_snapshot(
    rows: &Rows<'_>,
    people: &People,
    pool: u64,
) -> Result<PoolSnapshot<MemberRecord>, TransactionError> {
    let [change] = rows.get(&format!("pool/{pool}"))?.unwrap_or([0]);
    let mut facts = PoolSnapshot { change_number: ChangeNumber(change), ..PoolSnapshot::default() };
    for (account, [left_at_ms]) in rows.scan_prefix(&format!("member/{pool}"))? {
        let left_at_ms = Some(left_at_ms).filter(|at| *at > 0);
        let mut card = people.member_record(account, membership_status(left_at_ms));
        for (device, shown) in people.devices_of(account).zip(&mut card.devices) {
            shown.revoked_at_ms = rows.revoked_at_ms(pool, device)?;
        }
        let card = Arc::new(card);
        if left_at_ms.is_some() {
            facts.former.insert(account_id(account), card);
            continue;
        }
        let devices =
            card.devices.iter().filter(|it| it.revoked_at_ms.is_none()).map(|it| it.key.device_id()).collect();
        facts.members.insert(account_id(account), Member { devices, card });
        for device in people.devices_of(account) {
            if let Some(row) = rows.get(&format!("presence/{device}"))? {
                facts.presence.insert(people.person(device).id, presence_record(pool, row));
            }
        }
    }
    Ok(facts)
}

fn presence_record(pool: u64, [epoch, place, _]: [u64; 3]) -> PresenceRecord {
    PresenceRecord { epoch: PresenceEpoch(epoch), here: place == pool + 1 }
}

fn lease_from_row([epoch, node, run]: [u64; 3]) -> Lease {
    Lease { owner: (node > 0).then(|| lease_owner_id(NodeId(node), run)), epoch: LeaseEpoch(epoch) }
}

/// Returns the lease owner id of a node's incarnation.
pub(super) fn lease_owner_id(node: NodeId, incarnation: u64) -> Owner {
    Owner { node, incarnation: Incarnation(u128::from(incarnation).to_be_bytes()) }
}

/// Returns the incarnation number of a lease owner.
pub(super) fn incarnation_number(owner: Owner) -> u64 {
    u128::from_be_bytes(owner.incarnation.0) as u64
}

impl TxnResult {
    /// Summarizes the result for the trace, with pools as numbers.
    pub(super) fn trace_summary(&self) -> String {
        match self {
            TxnResult::Done => "done".into(),
            TxnResult::Forbidden => "forbidden".into(),
            TxnResult::Opened { epoch, elsewhere } => format!("epoch {epoch}, elsewhere {elsewhere:?}"),
            TxnResult::Returned { handback, is_waiting } => format!("{handback:?}, waiting {is_waiting}"),
            TxnResult::Strikes(strikes) => format!("{strikes:?}"),
            TxnResult::Called(Ok(CallReply::Members(members))) => format!("{} members", members.len()),
            TxnResult::Called(result) => format!("{result:?}"),
            TxnResult::LeaseOutcome(LeaseOutcome::Here) => "here".into(),
            TxnResult::LeaseOutcome(LeaseOutcome::There(beat)) => format!("at {} {}", beat.owner.node, beat.beat),
            TxnResult::LeaseOutcome(LeaseOutcome::Taken { lease_epoch, succeeds }) => {
                format!("taken, epoch {lease_epoch}, succeeds {succeeds}")
            }
            TxnResult::HeldLease(held) => {
                let held = held.iter().map(|(pool, held)| format!("{}@{}", pool_number(*pool), held.lease_epoch));
                format!("holds {}", held.collect::<Vec<_>>().join(" "))
            }
            TxnResult::Presence(change, fact) => format!("change {change}, epoch {}, here {}", fact.epoch, fact.here),
            TxnResult::PoolSnapshot(facts) => format!("facts of change {}", facts.change_number),
        }
    }
}
