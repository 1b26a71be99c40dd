//! Works out why a present device cannot be reached, from what the attempts to link have shown, and tells the user.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{Discriminant, discriminant};

use rockpool_peer_core::{Detour, LinkCommand};
use rockpool_proto::DeviceId;

use super::open::OpenPool;
use super::view::device_view;
use crate::api::{Obstacle, Remedy, UnreachableDevice, WarningView};

#[derive(Default)]
pub(super) struct Reachability {
    /// The devices that have sent a description since they were last linked.
    answered: BTreeSet<DeviceId>,
    /// The devices that the user was warned of, each with the kind of detour that it had.
    warned: BTreeMap<DeviceId, Option<Discriminant<Detour>>>,
    /// Those that have had no path since.
    awaiting_path: BTreeSet<DeviceId>,
}

impl Reachability {
    pub(super) fn track_link_command(&mut self, command: &LinkCommand) {
        if let LinkCommand::AcceptOffer { connection, .. } | LinkCommand::AcceptAnswer { connection, .. } = command {
            self.answered.insert(connection.device);
        }
    }

    /// Returns whether a path to this device ends what the user was warned of.
    pub(super) fn handle_path(&mut self, device: DeviceId) -> bool {
        self.awaiting_path.remove(&device)
    }
}

impl OpenPool {
    pub(super) fn unreachable_devices(&self) -> Vec<UnreachableDevice> {
        self.peer().unreachable().into_iter().map(|(device, detour)| self.unreachable_view(device, detour)).collect()
    }

    /// Warns of the devices that have become unreachable, or whose messages now take another kind of way.
    pub(super) fn report_unreachable(&mut self) {
        let (peer, Reachability { answered, warned, awaiting_path }) = (&self.machine.peer, &mut self.reachability);
        answered.retain(|device| peer.connecting().any(|it| it == *device));
        awaiting_path.retain(|device| peer.present().contains(device));
        let mut news = peer.unreachable();
        let kinds = news.iter().map(|(device, detour)| (*device, detour.as_ref().map(discriminant)));
        let before = std::mem::replace(warned, kinds.collect());
        news.retain(|(device, _)| before.get(device) != warned.get(device));
        awaiting_path.extend(news.iter().map(|(device, _)| *device));
        let views = Vec::from_iter(news.into_iter().map(|(device, detour)| self.unreachable_view(device, detour)));
        // It is not stored, since it would mislead later. The status has it for as long as it holds.
        if let Some(warning) = warning(&views) {
            self.publish(warning.into());
        }
    }

    fn unreachable_view(&self, device: DeviceId, detour: Option<Detour>) -> UnreachableDevice {
        let peer = self.peer();
        let obstacle = if !peer.is_attached() {
            Obstacle::NoCluster
        } else if peer.ledger().is_some_and(|ledger| !ledger.admits(device) || !ledger.admits(peer.device_id())) {
            Obstacle::NotAdmitted
        } else if peer.connecting().any(|it| it == device) && !self.reachability.answered.contains(&device) {
            Obstacle::NoAnswer
        } else {
            self.relay_policy.obstacle()
        };
        let through = if let Some(Detour::Member(member)) = detour { Some(device_view(peer, member)) } else { None };
        UnreachableDevice {
            device: device_view(peer, device),
            obstacle,
            through,
            by_mailbox: detour == Some(Detour::Mailbox) && obstacle != Obstacle::NotAdmitted,
        }
    }
}

/// Describes the first of these devices, and counts the others.
pub(super) fn warning(devices: &[UnreachableDevice]) -> Option<WarningView> {
    let (first, others) = devices.split_first()?;
    let more =
        if others.is_empty() { String::new() } else { format!(". See rockpool status for {} more", others.len()) };
    Some(WarningView::new(
        first.describe(),
        Remedy::CheckConnection,
        &format!(". {}{more}", first.obstacle.explain().1),
    ))
}
