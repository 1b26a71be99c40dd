//! Wrappers around a pool run's state machines that inject an optional bug. See [`crate::Mutant`].

use super::tables::MemberRecord;
use crate::mutant::Mutant;
use prost::Message as _;
use rockpool_base::{Now, Rng, Time};
use rockpool_directory::coordinator::{self, Input, Message, Output};
use rockpool_directory::ownership;
use rockpool_peer_core::{self as peer, Config, Member, MembershipStatus, RestoredState, Role, StoredMessageCall};
use rockpool_proto::LeaseEpoch;
use rockpool_proto::peer::v1::{PeerFrame, peer_frame};
use std::sync::Arc;

/// The probability that the `RosterEventLost` mutant drops a roster event for one recipient.
const ROSTER_EVENT_LOSS_PERMILLE: u64 = 50;

/// A pool's coordinator, wrapped to inject an optional mutant.
pub(super) struct Coordinator {
    room: coordinator::Coordinator<MemberRecord>,
    mutant: Option<Mutant>,
    rng: Rng,
}

impl Coordinator {
    pub(super) fn new(
        now: Now,
        lease_epoch: LeaseEpoch,
        succeeds: bool,
        mutant: Option<Mutant>,
        seed: u64,
    ) -> Coordinator {
        let rng = Rng::new(seed, &format!("room {lease_epoch}"));
        Coordinator { room: coordinator::Coordinator::new(now, lease_epoch, succeeds), mutant, rng }
    }

    pub(super) fn handle_input(&mut self, now: Now, mut input: Input<MemberRecord>) {
        if self.mutant == Some(Mutant::PresenceUnfenced) {
            match &mut input {
                Input::Facts(facts) => facts.presence.clear(),
                Input::Presence { .. } | Input::Evict { .. } => return,
                _ => {}
            }
        }
        self.room.handle_input(now, input);
    }

    pub(super) fn poll_output(&mut self) -> Option<Output<MemberRecord>> {
        let mut output = self.room.poll_output()?;
        if self.mutant == Some(Mutant::RosterEventLost)
            && let Output::Send { connections, message: Message::Joined { .. } | Message::Removed { .. } } = &mut output
            && self.rng.permille(ROSTER_EVENT_LOSS_PERMILLE)
        {
            connections.pop();
        }
        Some(output)
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.room.poll_timeout()
    }
}

/// A node's lease manager for its coordinators, wrapped to inject an optional mutant.
pub(super) struct LeaseManager {
    lease_manager: ownership::LeaseManager,
    mutant: Option<Mutant>,
}

impl LeaseManager {
    pub(super) fn new(mutant: Option<Mutant>) -> LeaseManager {
        LeaseManager { lease_manager: ownership::LeaseManager::default(), mutant }
    }

    pub(super) fn handle_input(&mut self, now: Now, input: ownership::Input) {
        self.lease_manager.handle_input(now, input);
    }

    pub(super) fn poll_output(&mut self) -> Option<ownership::Output> {
        loop {
            let output = self.lease_manager.poll_output()?;
            let closes = matches!(output, ownership::Output::Close { .. });
            if !(closes && self.mutant == Some(Mutant::TwoOwners)) {
                return Some(output);
            }
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.lease_manager.poll_timeout()
    }

    pub(super) fn delivered_change(&self, pool: rockpool_proto::PoolId) -> rockpool_proto::ChangeNumber {
        self.lease_manager.delivered_change(pool)
    }
}

/// A device's peer, wrapped to inject an optional mutant.
pub(super) struct Peer {
    peer: peer::Peer,
    mutant: Option<Mutant>,
    now: Now,
    /// The presence epoch of the device's stream.
    presence_epoch: u64,
    /// The whispers shown so far. `replayed` holds those that were received again.
    whispers: Vec<Arc<peer::StoredEntry>>,
    replayed: Vec<Arc<peer::StoredEntry>>,
    /// The latest write with an entry of the device's own, and the latest write that is durable.
    own_write: u64,
    persisted: u64,
}

impl Peer {
    pub(super) fn new(now: Now, config: Config, mut restored: RestoredState, mutant: Option<Mutant>) -> Peer {
        if mutant == Some(Mutant::FormerMemberHeard) {
            restored.members.iter_mut().for_each(mark_as_member);
        }
        Peer {
            peer: peer::Peer::new(now, config, restored),
            mutant,
            now,
            presence_epoch: 0,
            whispers: Vec::new(),
            replayed: Vec::new(),
            own_write: 0,
            persisted: 0,
        }
    }

    /// Returns the wrapped production peer.
    pub(super) fn real_peer(&self) -> &peer::Peer {
        &self.peer
    }

    pub(super) fn handle_input(&mut self, now: Now, mut input: peer::Input) {
        self.now = now;
        match (self.mutant, &mut input) {
            (Some(Mutant::FormerMemberHeard), peer::Input::Attached { members, .. }) => {
                members.iter_mut().for_each(mark_as_member);
            }
            (Some(Mutant::FormerMemberHeard), peer::Input::MemberChanged(member)) => mark_as_member(member),
            (Some(Mutant::FormerMemberHeard), peer::Input::Called(_, Ok(peer::CallReply::Members(members)))) => {
                members.iter_mut().for_each(mark_as_member);
            }
            (Some(Mutant::FormerEpochAccepted), peer::Input::Attached { presence_epoch, .. }) => {
                self.presence_epoch = *presence_epoch
            }
            // A peer uses even an outdated group key while it considers the cluster unreachable, so this mutant fakes a
            // disconnect.
            (Some(Mutant::FormerEpochAccepted), peer::Input::Command(..))
                if self.peer.is_attached()
                    && self.peer.ledger().is_some_and(|ledger| !ledger.is_message_key_safe()) =>
            {
                let (presence_epoch, roster) = (self.presence_epoch, self.peer.roster().clone());
                self.peer.handle_input(now, peer::Input::Detached);
                self.peer.handle_input(now, input);
                input = peer::Input::Attached { presence_epoch, roster, members: Vec::new(), absence: None };
            }
            (Some(Mutant::ReplayedWhisperShown), peer::Input::Frame(_, _, frame)) => {
                if let Ok(PeerFrame { kind: Some(peer_frame::Kind::Entries(came)), .. }) =
                    PeerFrame::decode(frame.clone())
                {
                    self.replayed
                        .extend(self.whispers.iter().filter(|it| came.entries.contains(&it.to_wire())).cloned());
                }
            }
            // The `ToldEarly` mutant has already reported this write as durable.
            (Some(Mutant::ToldEarly), peer::Input::Persisted(_)) => return,
            (Some(Mutant::DeliveredEarly), peer::Input::Persisted(sequence)) => self.persisted = *sequence,
            _ => {}
        }
        self.peer.handle_input(now, input);
    }

    pub(super) fn poll_output(&mut self) -> Option<peer::Output> {
        if let Some(whisper) = self.replayed.pop() {
            return Some(peer::Output::Event(peer::Event::Entry(whisper)));
        }
        let mut output = self.peer.poll_output()?;
        match (self.mutant, &mut output) {
            (Some(Mutant::ToldEarly), peer::Output::Persist { sequence, .. }) => {
                self.peer.handle_input(self.now, peer::Input::Persisted(*sequence))
            }
            // Own entries still wait for the disk, so that only receipts come early.
            (Some(Mutant::DeliveredEarly), peer::Output::Persist { sequence, records }) => {
                let me = self.peer.device_id();
                if records.iter().any(|record| record.table == peer::Table::Entries && record.key.starts_with(&me.0)) {
                    self.own_write = *sequence;
                } else if self.own_write <= self.persisted {
                    self.peer.handle_input(self.now, peer::Input::Persisted(*sequence));
                }
            }
            (Some(Mutant::ReplayedWhisperShown), peer::Output::Event(peer::Event::Entry(entry)))
                if entry.kind == peer::Kind::Whisper =>
            {
                self.whispers.push(entry.clone())
            }
            (
                Some(Mutant::SavedInPlain),
                peer::Output::Call(_, peer::Call::Kept(StoredMessageCall::Save(id, sealed))),
            ) => *sealed = self.peer.message(*id).unwrap_or_default().text.text.into(),
            _ => {}
        }
        Some(output)
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.peer.poll_timeout()
    }
}

/// Marks a former member as a current one, for the `FormerMemberHeard` mutant.
fn mark_as_member(member: &mut Member) {
    member.standing = MembershipStatus::Member(Role::Member);
}
