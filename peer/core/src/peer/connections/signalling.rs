//! Addressing, rate limiting and replay protection of signals.
//!
//! A signal names the presence epochs of both devices, and has a sequence number. So the cluster, which relays it, can
//! neither replay it nor deliver it to a later run of the program.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_base::{Rate, RateLimiter};
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{DeviceId, PresenceEpoch};

use crate::common::local_device::LocalDevice;
use crate::common::time::Time;
use crate::network::signal::{Purpose, ReplayWindow, Signal, SignalError, SignalKind};
use crate::roster::{Directory, Roster};

/// The rate limit on signals from one device. Each signal may cost a signature check, a connection, or packets to an
/// address.
const SIGNAL_RATE: Rate = Rate::per_second(512, 8);
/// The weight of an offer in `SIGNAL_RATE`.
const OFFER_WEIGHT: u64 = 16;
/// The maximum number of this device's recent presence epochs to which an accepted signal may be addressed.
const OWN_EPOCHS_MAX: usize = 8;

/// The epochs and sequence numbers of the signals exchanged with each device.
#[derive(Debug, Default)]
pub(crate) struct Signalling {
    /// This process's presence epochs, newest last. Signals addressed to any of them are accepted.
    own_epochs: Vec<PresenceEpoch>,
    /// The newest presence epoch known of each device; outlives the roster.
    epochs: BTreeMap<DeviceId, PresenceEpoch>,
    /// The sequence number of the last signal sent to each device.
    sequences: BTreeMap<DeviceId, u64>,
    windows: BTreeMap<DeviceId, ReplayWindow>,
    limiter: RateLimiter<DeviceId>,
    /// Devices whose last signal came in a routed packet, which means that they cannot reach the cluster.
    detached: BTreeSet<DeviceId>,
}

impl Signalling {
    /// Handles a new stream to the cluster, which has given this device `epoch`.
    pub(crate) fn handle_attached(&mut self, epoch: PresenceEpoch) {
        self.own_epochs.retain(|own| *own != epoch);
        self.own_epochs.push(epoch);
        let excess = self.own_epochs.len().saturating_sub(OWN_EPOCHS_MAX);
        self.own_epochs.drain(..excess);
        self.detached.clear();
    }

    /// Records that a signal from `device` came through the cluster.
    pub(crate) fn mark_attached(&mut self, device: DeviceId) {
        self.detached.remove(&device);
    }

    /// Returns whether a signal from a routed packet is meant for this run of this device. If so, replies to its sender
    /// are sent in routed packets too.
    ///
    /// A misdirected signal causes no warning, because the sender's roster is stale and a relay may have rerouted the
    /// packet.
    pub(crate) fn accept_routed_signal(
        &mut self,
        me: DeviceId,
        directory: &Directory,
        source: DeviceId,
        signed: &wire::SignedSignal,
    ) -> bool {
        let opened = directory.device(source).and_then(|it| Signal::open_wire(signed.clone(), &it.key).ok());
        let is_ours = opened.is_some_and(|signal| signal.to == me && self.has_current_epochs(source, &signal));
        self.detached.extend(is_ours.then_some(source));
        is_ours
    }

    pub(super) fn is_detached(&self, device: DeviceId) -> bool {
        self.detached.contains(&device)
    }

    pub(super) fn oldest_own_epoch(&self) -> Option<PresenceEpoch> {
        self.own_epochs.first().copied()
    }

    /// Records the presence epochs in the roster. A device with a new epoch has reached the cluster again.
    pub(super) fn record_epochs(&mut self, roster: &Roster) {
        for node in roster.nodes() {
            if self.record_epoch(node.device, PresenceEpoch(node.presence_epoch)) {
                self.detached.remove(&node.device);
            }
        }
    }

    /// Records a device's presence epoch, and returns whether it is newer than the known one.
    pub(super) fn record_epoch(&mut self, device: DeviceId, epoch: PresenceEpoch) -> bool {
        let known = self.epochs.entry(device).or_default();
        let is_newer = epoch > *known;
        *known = epoch.max(*known);
        is_newer
    }

    /// Returns our epoch, the recipient's epoch and the sequence number for the next signal to a device. An unknown
    /// epoch is zero.
    pub(super) fn next_header(&mut self, to: DeviceId) -> (PresenceEpoch, PresenceEpoch, u64) {
        let own = self.own_epochs.last().copied().unwrap_or_default();
        let sequence = self.sequences.entry(to).or_default();
        *sequence += 1;
        (own, self.epochs.get(&to).copied().unwrap_or_default(), *sequence)
    }

    /// Opens a signal, and checks that it is for this device, pool and presence, and is not a replay. Returns `None`
    /// without opening it if the sender is over its rate limit.
    pub(super) fn verify(
        &mut self,
        now: Time,
        local: &LocalDevice,
        from: DeviceId,
        open: impl FnOnce() -> Result<Signal, SignalError>,
    ) -> Option<Result<Signal, SignalError>> {
        Some(self.open_within_limit(now, from, open)?.and_then(|signal| self.check(local, signal)))
    }

    /// Like [`Signalling::verify`], for a signal on its sender's own link. Nobody else can replay anything there, so
    /// signals for Bulk or a restart need no presence epochs, which devices that met on the LAN may lack.
    pub(super) fn verify_from_link(
        &mut self,
        now: Time,
        local: &LocalDevice,
        from: DeviceId,
        open: impl FnOnce() -> Result<Signal, SignalError>,
    ) -> Option<Result<Signal, SignalError>> {
        Some(self.open_within_limit(now, from, open)?.and_then(|signal| {
            let belongs_here = signal.purpose == Purpose::Bulk || signal.is_for_restart();
            let is_ours = signal.pool == local.pool && signal.to == local.id;
            if belongs_here && is_ours { Ok(signal) } else { self.check(local, signal) }
        }))
    }

    /// Opens a signal and charges it to its sender, unless that is over its rate limit.
    pub(super) fn open_within_limit(
        &mut self,
        now: Time,
        from: DeviceId,
        open: impl FnOnce() -> Result<Signal, SignalError>,
    ) -> Option<Result<Signal, SignalError>> {
        if self.limiter.bucket(&from, SIGNAL_RATE).available(now) == 0 {
            return None;
        }
        let opened = open();
        let is_offer = opened.as_ref().is_ok_and(|signal| matches!(signal.kind, SignalKind::Offer(_)));
        self.limiter.take(now, from, SIGNAL_RATE, if is_offer { OFFER_WEIGHT } else { 1 });
        Some(opened)
    }

    fn check(&mut self, local: &LocalDevice, signal: Signal) -> Result<Signal, SignalError> {
        let is_ours = signal.pool == local.pool && signal.to == local.id && signal.from != local.id;
        if !is_ours || !self.has_current_epochs(signal.from, &signal) {
            return Err(SignalError::Misdirected);
        }
        match self.windows.entry(signal.from).or_default().admit(signal.from_epoch, signal.sequence) {
            true => Ok(signal),
            false => Err(SignalError::Replayed),
        }
    }

    fn has_current_epochs(&self, from: DeviceId, signal: &Signal) -> bool {
        self.own_epochs.contains(&PresenceEpoch(signal.to_epoch))
            && self.epochs.get(&from).is_none_or(|known| PresenceEpoch(signal.from_epoch) >= *known)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::test_fixture::{BOB, Fixture, device};

    /// Verifies an offer from Bob. Returns the reason if it is refused, and `None` if it is over the rate limit.
    fn verify(it: &mut Signalling, f: &Fixture, epochs: (u64, u64), sequence: u64) -> Option<Option<SignalError>> {
        let (pool, from, to, (from_epoch, to_epoch)) = (f.local.pool, device(BOB), f.local.id, epochs);
        let (purpose, kind) = (Purpose::Control, SignalKind::Offer(String::new()));
        let signal = Signal { pool, from, to, from_epoch, to_epoch, sequence, purpose, generation: 1, round: 0, kind };
        it.verify(f.now.time, &f.local, from, || Ok(signal)).map(Result::err)
    }

    #[test]
    fn refuses_replays_and_stale_epochs() {
        let (f, mut it) = (Fixture::new(), Signalling::default());
        (1..=9).for_each(|epoch| it.handle_attached(PresenceEpoch(epoch)));
        it.record_epoch(device(BOB), PresenceEpoch(5));
        assert_eq!(verify(&mut it, &f, (5, 2), 1), Some(None));
        assert_eq!(verify(&mut it, &f, (5, 2), 1), Some(Some(SignalError::Replayed)));
        assert_eq!(verify(&mut it, &f, (4, 2), 2), Some(Some(SignalError::Misdirected)));
        assert_eq!(verify(&mut it, &f, (5, 1), 2), Some(Some(SignalError::Misdirected)));
    }

    #[test]
    fn offers_are_rate_limited_by_their_weight() {
        let (f, mut it) = (Fixture::new(), Signalling::default());
        let opened = (1..100).filter_map(|sequence| verify(&mut it, &f, (1, 1), sequence)).count();
        assert_eq!(opened as u64, SIGNAL_RATE.burst() / OFFER_WEIGHT);
    }
}
