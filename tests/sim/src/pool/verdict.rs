//! What must be true once everything is healed: first it has to settle, then what is there is held against what was done.

use super::people::pool_id;
use super::tables::{Answer, Card, Statement, owner};
use super::world::World;
use crate::world::Failure;
use rockpool_directory::ownership::Held;
use rockpool_directory::room::Facts;
use rockpool_engine::kv::StateStore;
use rockpool_engine::{NodeId, Transaction};
use rockpool_overlay::{Seated, Seating};
use rockpool_peer_core::{Body, Peer, Standing, StoredEntry};
use rockpool_proto::limits::FULL_MESH_DEVICES_MAX;
use rockpool_proto::{AccountId, DeviceId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl World {
    /// The devices that are in a pool, and may be.
    pub(super) fn present(&self, pool: u64) -> BTreeSet<usize> {
        let is_there = |device: &usize| {
            let it = &self.devices[*device];
            it.peer.is_some() && it.pool == pool && !self.is_removed(pool, *device)
        };
        (0..self.people.count()).filter(is_there).collect()
    }

    fn peer(&self, device: usize) -> Option<&Peer> {
        self.devices[device].shows()
    }

    /// What the database says, read at the node that leads.
    pub(super) fn read(&self, statement: &Statement) -> Option<Answer> {
        let host = self.cluster.hosts.get(&self.cluster.leader()?)?;
        let newest = host.status(&self.cluster.plan)?.last_commit;
        let mut transaction = Transaction::new(host.state.view().ok()?, self.cluster.plan.group(), newest).ok()?;
        statement.run(&self.people, 0, &mut transaction).ok()
    }

    fn facts(&self, pool: u64) -> Option<Facts<Card>> {
        match self.read(&Statement::Facts { pool }) {
            Some(Answer::Facts(facts)) => Some(facts),
            _ => None,
        }
    }

    /// What is not as it should be yet.
    pub(super) fn unsettled(&self) -> Option<String> {
        if let Some(order) = self.orders.iter().find(|order| !order.done) {
            return Some(format!("{:?} is not done", order.statement));
        }
        (0..self.pools).find_map(|pool| self.unsettled_pool(pool))
    }

    fn unsettled_pool(&self, pool: u64) -> Option<String> {
        let present = self.present(pool);
        let rooms = self.processes.iter().filter_map(|(node, process)| Some((*node, process.rooms.get(&pool)?)));
        let rooms: Vec<_> = rooms.collect();
        if rooms.len() > 1 {
            let owners: Vec<NodeId> = rooms.iter().map(|(node, _)| *node).collect();
            return Some(format!("{owners:?} all own the room of pool {pool}"));
        }
        let streams = rooms.iter().flat_map(|(_, hosted)| hosted.streams.values());
        let mut seated: Vec<usize> = streams.filter_map(|stream| Some(self.streams.get(stream)?.device)).collect();
        seated.sort_unstable();
        if !seated.iter().eq(&present) {
            return Some(format!("{present:?} are in pool {pool}, and its room has {seated:?}"));
        }
        let (node, hosted) = rooms.first().filter(|_| !present.is_empty())?;
        let held = match self.read(&Statement::Held { me: owner(*node, self.life(*node)) }) {
            Some(Answer::Held(held)) => held.get(&pool_id(pool)).copied(),
            _ => None,
        };
        if held.is_none_or(|Held { lease_epoch, .. }| lease_epoch != hosted.lease_epoch) {
            return Some(format!("{node} has the room of pool {pool}, and the lease is {held:?}"));
        }
        let first = self.peer(*present.first()?)?;
        let history = first.history(None, usize::MAX);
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
            } else if peer.history(None, usize::MAX) != history {
                let (one, other) = (texts(&history), texts(&peer.history(None, usize::MAX)));
                Some(format!("d{device} shows another history of pool {pool}: {other:?}, not {one:?}"))
            } else {
                let lacks = self.lacks(*device).into_iter().find(|offer| {
                    // Somebody who is here has it.
                    present.iter().any(|other| self.people.person(*other).id == offer.device)
                });
                lacks.map(|offer| format!("d{device} has not got {offer}"))
            }
        })
    }

    /// Holds what is there against what was done.
    pub(super) fn judge(&self) -> Result<(), Failure> {
        (0..self.pools).try_for_each(|pool| self.judge_pool(pool))
    }

    fn judge_pool(&self, pool: u64) -> Result<(), Failure> {
        let present = self.present(pool);
        let Some(peer) = present.first().and_then(|device| self.peer(*device)) else { return Ok(()) };
        let facts = self.facts(pool).ok_or("the database can't be read")?;
        let left_at_ms: BTreeMap<AccountId, u64> = facts
            .former
            .iter()
            .filter_map(|(account, card)| match card.standing {
                Standing::Former { since_ms } => Some((*account, since_ms)),
                Standing::Member(_) => None,
            })
            .collect();
        let left_at_ms =
            |device: usize| left_at_ms.get(&super::people::account_id(self.people.person(device).account)).copied();
        let history = peer.history(None, usize::MAX);
        for entry in &history {
            let author = self.people.number_of(entry.id.device).ok_or("somebody unknown has written")?;
            if left_at_ms(author).is_some_and(|left_at_ms| entry.header.time.ms > left_at_ms) {
                return Err(format!("{:?} is heard, which d{author} wrote when it was no member any more", entry.id));
            }
        }
        let mut shown = BTreeSet::new();
        if let Some(twice) = texts(&history).into_iter().find(|text| !shown.insert(text.clone())) {
            return Err(format!("{twice} is there twice"));
        }
        for said in self.checks.said.values().filter(|said| said.pool == pool) {
            let Some(id) = said.id else { continue };
            let seen = self.checks.shown.get(&(pool, id));
            let counts = seen.is_some_and(|seen| left_at_ms(said.device).is_none_or(|left| seen.said_ms <= left));
            let is_owed = present.contains(&said.device)
                || seen.is_some_and(|seen| present.iter().any(|device| seen.by.contains_key(device)));
            if counts && is_owed && !shown.contains(&said.text) {
                return Err(format!("{} of d{} was answered and is gone", said.text, said.device));
            }
        }
        Ok(())
    }
}

/// With whom a device has to be linked: everybody in a small pool, in a large one those whom its seat names.
pub(super) fn wanted_links(peer: &Peer) -> BTreeSet<DeviceId> {
    let (me, roster) = (peer.device_id(), peer.roster());
    if roster.nodes().count() <= FULL_MESH_DEVICES_MAX {
        return roster.nodes().map(|node| node.device).filter(|device| *device != me).collect();
    }
    let seats = roster.nodes().filter_map(|node| {
        Some((node.device, Seated { address: node.place?, join_number: 0, placement_number: node.placement_number }))
    });
    seats.collect::<Seating>().links(me).into_iter().map(|link| link.device).collect()
}

fn texts(entries: &[Arc<StoredEntry>]) -> Vec<String> {
    let text = |entry: &Arc<StoredEntry>| match &entry.body {
        Body::Text(text) => Some(text.text.clone()),
        _ => None,
    };
    entries.iter().filter_map(text).collect()
}
