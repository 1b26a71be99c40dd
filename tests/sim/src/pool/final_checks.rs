//! A pool run's final checks: after healing, the system must converge, and its state must match the actions performed.

use super::delivery::message_text;
use super::people::{account_id, pool_id};
use super::tables::{MemberRecord, Statement, TxnResult, lease_owner_id};
use super::world::World;
use crate::world::Failure;
use rockpool_directory::coordinator::PoolSnapshot;
use rockpool_directory::ownership::HeldLease;
use rockpool_engine::kv::StateStore;
use rockpool_engine::{NodeId, Transaction};
use rockpool_overlay::{Placement, Seating};
use rockpool_peer_core::{Body, Call, CallReply, Command, MembershipStatus, Peer, StoredEntry};
use rockpool_proto::limits::FULL_MESH_DEVICES_MAX;
use rockpool_proto::{DeviceId, Epoch};
use rockpool_trust::LedgerRequest;
use std::collections::BTreeSet;

impl World {
    /// Returns the running devices that are in a pool and not removed from it.
    pub(super) fn present_devices(&self, pool: u64) -> BTreeSet<usize> {
        let is_there = |device: &usize| {
            let it = &self.devices[*device];
            it.peer.is_some() && it.pool == pool && !self.is_removed(pool, *device)
        };
        (0..self.people.device_count()).filter(is_there).collect()
    }

    fn peer(&self, device: usize) -> Option<&Peer> {
        self.devices[device].real_peer()
    }

    /// Runs a statement on the leader's state, without committing.
    pub(super) fn query_leader_state(&self, statement: &Statement) -> Option<TxnResult> {
        let host = self.cluster.hosts.get(&self.cluster.leader()?)?;
        let newest = host.status(&self.cluster.plan)?.last_commit;
        let mut transaction =
            Transaction::new(host.state.view().ok()?, self.cluster.plan.first_group(), newest).ok()?;
        statement.run(&self.people, 0, &mut transaction).ok()
    }

    fn pool_snapshot(&self, pool: u64) -> Option<PoolSnapshot<MemberRecord>> {
        match self.query_leader_state(&Statement::PoolSnapshot { pool }) {
            Some(TxnResult::PoolSnapshot(facts)) => Some(facts),
            _ => None,
        }
    }

    /// Describes the first thing that has not converged yet.
    pub(super) fn describe_unconverged(&self) -> Option<String> {
        if let Some(order) = self.operator_requests.iter().find(|order| !order.done) {
            return Some(format!("{:?} is not done", order.statement));
        }
        if let Some(cli_command) = self.cli_commands.iter().find(|cli_command| !cli_command.done) {
            return Some(format!("{:?} is not done", cli_command.act));
        }
        if let Some(device) = self.devices.iter().position(|it| it.peer.is_none() && !it.lost) {
            return Some(format!("d{device} does not run"));
        }
        let unsettled = |pool| {
            self.describe_unrecovered(pool)
                .or_else(|| self.describe_unconverged_pool(pool))
                .or_else(|| self.describe_unconverged_ledger(pool))
                .or_else(|| self.describe_unconverged_history(pool))
                .or_else(|| self.unsettled_stored_messages(pool))
                .or_else(|| self.describe_missing_mark(pool))
        };
        self.describe_unfinished_command().or_else(|| (0..self.pools).find_map(unsettled))
    }

    pub(super) fn peers(&self, pool: u64) -> impl Iterator<Item = (usize, &Peer)> {
        self.present_devices(pool).into_iter().filter_map(|device| Some((device, self.peer(device)?)))
    }

    /// Describes a device that lacks the cluster's last commit or is not admitted by the ledger.
    fn describe_unconverged_ledger(&self, pool: u64) -> Option<String> {
        let request = LedgerRequest { after: Epoch(self.ledger_model(pool).epoch()), ..LedgerRequest::default() };
        let asked = Statement::Call { pool, device: 0, call: Call::Ledger(Box::new(request)), mutant: None };
        let Some(TxnResult::Called(Ok(CallReply::Ledger(reply)))) = self.query_leader_state(&asked) else {
            return Some("the database can't be read".into());
        };
        self.peers(pool).find_map(|(device, peer)| {
            let ledger = peer.ledger().filter(|it| it.epoch() != reply.epoch || !it.admits(peer.device_id()))?;
            Some(format!("d{device} has {} of {} commits, or none of its own", ledger.epoch(), reply.epoch))
        })
    }

    /// Describes a difference between devices' histories: in the log entries that they hold, in the entries' order, or
    /// in the content that they are entitled to read.
    fn describe_unconverged_history(&self, pool: u64) -> Option<String> {
        let peers: Vec<_> = self.peers(pool).collect();
        let order = |peer: &Peer| peer.log().in_order().collect::<Vec<_>>();
        let first = order(peers.first()?.1);
        if let Some((device, peer)) = peers.iter().find(|(_, peer)| order(peer) != first) {
            let other = order(peer);
            let odd: Vec<_> =
                first.iter().chain(&other).filter(|id| first.contains(id) != other.contains(id)).collect();
            return Some(format!(
                "d{device} has another order of pool {pool} than d{}; only one has {odd:?}",
                peers[0].0
            ));
        }
        first.into_iter().rev().find_map(|id| {
            let copies: Vec<_> =
                peers.iter().filter_map(|(device, peer)| Some((*device, peer.log().entry(id)?))).collect();
            let (reader, read) =
                copies.iter().find(|(_, entry)| !matches!(entry.body, Body::Sealed | Body::Dropped))?;
            let (device, other) = copies
                .iter()
                .find(|(device, entry)| entry != read && self.is_in_readable_history(pool, *device, entry))?;
            Some(format!("d{device} shows {other:?}, and d{reader} {read:?}, of epoch {}", read.header.group_epoch))
        })
    }

    /// Returns when a device's owner left, according to the cluster's tables.
    fn left_at_ms(&self, pool: u64, device: usize) -> Option<u64> {
        match self.pool_snapshot(pool)?.former.get(&account_id(self.people.person(device).account))?.standing {
            MembershipStatus::Former { since_ms } => Some(since_ms),
            MembershipStatus::Member(_) => None,
        }
    }

    /// Returns whether a device's owner has left, even if no device has seen the commit yet.
    pub(super) fn has_left(&self, pool: u64, device: usize) -> bool {
        self.left_at_ms(pool, device).is_some()
    }

    /// Returns the earliest time at which the tables, the ledger or a log entry removed a device.
    fn out_since_ms(&self, pool: u64, device: usize) -> Option<u64> {
        if !self.is_removed(pool, device) {
            return None;
        }
        let account = account_id(self.people.person(device).account);
        let removals = self
            .checks
            .commands
            .values()
            .filter(|issued| matches!(issued.command, Command::Remove(it) if it == account));
        let by_entry = removals.filter_map(|issued| Some(issued.entry.as_ref()?.header.time.ms));
        by_entry
            .chain(self.ledger_model(pool).out.get(&device).map(|out| out.ms))
            .chain(self.left_at_ms(pool, device))
            .min()
    }

    /// Returns whether an entry was written while its author was a member. Always false for a revoked device, whose
    /// owner decides which entries count.
    pub(super) fn is_definitely_valid(&self, pool: u64, author: usize, entry: &StoredEntry) -> bool {
        let is_revoked = self
            .operator_requests
            .iter()
            .any(|it| matches!(it.statement, Statement::Revoke { device, .. } if device == author));
        !is_revoked && self.out_since_ms(pool, author).is_none_or(|out_ms| entry.header.time.ms <= out_ms)
    }

    fn describe_unconverged_pool(&self, pool: u64) -> Option<String> {
        let present = self.present_devices(pool);
        let coordinators =
            self.processes.iter().filter_map(|(node, process)| Some((*node, process.coordinators.get(&pool)?)));
        let coordinators: Vec<_> = coordinators.collect();
        if coordinators.len() > 1 {
            let owners: Vec<NodeId> = coordinators.iter().map(|(node, _)| *node).collect();
            return Some(format!("{owners:?} all coordinate pool {pool}"));
        }
        let streams = coordinators.iter().flat_map(|(_, hosted)| hosted.streams.values());
        let mut seated: Vec<usize> = streams.filter_map(|stream| Some(self.streams.get(stream)?.device)).collect();
        seated.sort_unstable();
        if !seated.iter().eq(&present) {
            return Some(format!("{present:?} are in pool {pool}, but its coordinator has {seated:?}"));
        }
        let (node, hosted) = coordinators.first().filter(|_| !present.is_empty())?;
        let held = match self
            .query_leader_state(&Statement::HeldLease { me: lease_owner_id(*node, self.incarnation(*node)) })
        {
            Some(TxnResult::HeldLease(held)) => held.get(&pool_id(pool)).copied(),
            _ => None,
        };
        if held.is_none_or(|HeldLease { lease_epoch, .. }| lease_epoch != hosted.lease_epoch) {
            return Some(format!("{node} coordinates pool {pool}, but the lease is {held:?}"));
        }
        let first = self.peer(*present.first()?)?;
        let ids: BTreeSet<_> = present.iter().map(|device| self.people.person(*device).id).collect();
        present.iter().find_map(|device| {
            let peer = self.peer(*device)?;
            let roster: BTreeSet<_> = peer.roster().nodes().map(|node| node.device).collect();
            let links = peer.linked().collect::<BTreeSet<_>>();
            let wanted = wanted_links(peer);
            if !peer.is_attached() {
                Some(format!("d{device} has no stream"))
            } else if roster != ids || peer.roster() != first.roster() {
                Some(format!("d{device} knows another roster of pool {pool}: {:?}", peer.roster()))
            } else if !links.is_superset(&wanted) || !links.is_subset(&ids) {
                Some(format!("d{device} is linked with {links:?}, and should be with {wanted:?}"))
            } else {
                let lacks = self.incomplete_downloads(*device).into_iter().find(|offer| {
                    // A download must complete only if the device that offered the file is present.
                    present.iter().any(|other| self.people.person(*other).id == offer.device)
                });
                lacks.map(|offer| format!("d{device} has not got {offer}"))
            }
        })
    }

    /// Checks the converged state against the actions performed.
    pub(super) fn run_final_checks(&mut self) -> Result<(), Failure> {
        (0..self.pools).try_for_each(|pool| self.check_pool(pool))?;
        (0..self.people.device_count()).try_for_each(|device| self.check_all_marks(device))?;
        self.check_secrecy()?;
        self.check_whispers()?;
        self.check_saved_messages()
    }

    fn check_pool(&self, pool: u64) -> Result<(), Failure> {
        let present = self.present_devices(pool);
        let out_since_ms: Vec<_> =
            (0..self.people.device_count()).map(|device| self.out_since_ms(pool, device)).collect();
        for (device, peer) in self.peers(pool) {
            let (history, mut shown) = (peer.history(None, usize::MAX), BTreeSet::new());
            for entry in &history {
                let author = self.people.device_index(entry.id.device).ok_or("an unknown device wrote an entry")?;
                let is_marked = !peer.log().author_mark(peer.directory(), entry.id).is_empty();
                if is_marked && out_since_ms[author].is_none() {
                    return Err(format!("{:?} is marked, although d{author} is a member", entry.id));
                }
                // A fast clock dates an earlier entry after the removal.
                let is_known = device == author || self.checks.marks.was_witnessed(pool, author, entry.id);
                if !is_marked && !is_known && out_since_ms[author].is_some_and(|out_ms| entry.header.wall_ms > out_ms) {
                    return Err(format!("{:?} has no mark, although d{author} wrote it after its removal", entry.id));
                }
                if message_text(&entry.body).is_some_and(|words| !shown.insert(words)) {
                    return Err(format!("{entry:?} is there twice"));
                }
                if self.ledger_model(pool).retracted.contains(&entry.id) {
                    return Err(format!("d{device} shows {entry:?}, which was voted out"));
                }
            }
            if let Some(ledger) = peer.ledger() {
                self.ledger_model(pool).check_ledger(device, ledger, &self.people)?;
            }
            self.check_final_log(device, peer, &present)?;
            self.check_edits_and_reactions(device, peer)?;
        }
        Ok(())
    }
}

/// Returns the devices that a peer must link to: all in a small pool, its seat's neighbours in a large one.
pub(super) fn wanted_links(peer: &Peer) -> BTreeSet<DeviceId> {
    let (me, roster) = (peer.device_id(), peer.roster());
    if roster.nodes().count() <= FULL_MESH_DEVICES_MAX {
        return roster.nodes().map(|node| node.device).filter(|device| *device != me).collect();
    }
    let seats = roster.nodes().filter_map(|node| {
        Some((node.device, Placement { address: node.place?, join_number: 0, placement_number: node.placement_number }))
    });
    seats.collect::<Seating>().links(me).into_iter().map(|link| link.device).collect()
}
