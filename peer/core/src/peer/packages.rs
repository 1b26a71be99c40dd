//! Packages at this device: whose are believed, and what is said in them.
//!
//! Two things travel that way: the search for seeders, and signals of a device that has no cluster, with their answers.
//! Every hop checks the source's signature, so nobody sends in another's name or confirms for another.

use std::collections::BTreeSet;
use std::time::Duration;

use rockpool_proto::DeviceId;
use rockpool_proto::limits::{PACKAGES_BURST_MAX, PACKAGES_PER_SECOND_MAX};
use rockpool_proto::peer::v1 as wire;

use super::Peer;
use super::links::CONTROL_BUSY_BYTES;
use crate::agreement::Features;
use crate::courier::{Courier, Ways};
use crate::frame::Frame;
use crate::pace::Pace;
use crate::package::{Package, PayloadKind};
use crate::signal::Signal;
use crate::time::{Now, Time};

/// How long a package is repeated: by then an offer has been given up, and a search begins anew.
const PATIENCE: Duration = Duration::from_secs(8);

/// The courier, and what surrounds it.
#[derive(Debug)]
pub(super) struct Packages {
    /// None before the first presence: there are no links until then.
    courier: Option<Courier>,
    /// By link and source, so that one who floods takes nothing from others whose packages come the same way.
    pace: Pace<(DeviceId, DeviceId)>,
    /// Devices whose last signal came in a package: they hear nothing from the cluster.
    pub(super) detached: BTreeSet<DeviceId>,
}

impl Packages {
    pub(super) fn new() -> Packages {
        let pace = Pace::new(PACKAGES_BURST_MAX, PACKAGES_PER_SECOND_MAX);
        Packages { courier: None, pace, detached: BTreeSet::new() }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.courier.as_ref()?.poll_timeout()
    }
}

impl Peer {
    /// Linked devices that pass packages on, and read what they are sent.
    fn carriers(&self) -> impl Iterator<Item = DeviceId> {
        let channels = self.links.values().filter_map(|link| link.control.as_ref());
        channels
            .filter(|it| it.is_ready() && it.unsent_bytes < CONTROL_BUSY_BYTES)
            .filter(|it| it.agreed().features.0 & Features::PACKAGES.0 != 0)
            .map(|it| it.connection.device)
    }

    /// Lets the courier do something, and sends the copies that come of it.
    fn with_courier<T>(&mut self, act: impl FnOnce(&mut Courier, Ways<'_>) -> T) -> Option<T> {
        let (me, epoch) = (self.device_id(), *self.own_epochs.first()?);
        let linked: Vec<DeviceId> = self.carriers().collect();
        let mut courier = self.packages.courier.take().unwrap_or_else(|| Courier::new(me, epoch));
        let result = act(&mut courier, Ways { overlay: &self.wiring.overlay, linked: &linked });
        while let Some((next, mut package)) = courier.poll_copy() {
            if package.signature.is_empty() {
                package.sign(self.config.pool, &self.config.keys);
            }
            self.send_control(next, Frame::Package(package));
        }
        self.packages.courier = Some(courier);
        Some(result)
    }

    /// Sends a frame to a device, however far away it sits.
    pub(super) fn send_package(&mut self, to: DeviceId, frame: Frame) {
        let (now, frame) = (self.now, frame.encode(self.device_id()));
        self.with_courier(|courier, ways| courier.send(now, ways, &[to], frame, PATIENCE));
    }

    /// Sends a frame to everybody, once.
    pub(super) fn broadcast_package(&mut self, lane: u8, frame: Frame) {
        let frame = frame.encode(self.device_id());
        self.with_courier(|courier, ways| courier.broadcast(ways, lane, frame));
    }

    pub(super) fn settle_packages(&mut self, now: Now) {
        if self.packages.poll_timeout().is_some_and(|at| at <= now.time) {
            self.with_courier(|courier, ways| courier.handle_timeout(now.time, ways));
        }
        let carried = !self.attached && !self.left && self.carriers().next().is_some();
        self.negotiation.set_carried(now, carried);
    }

    pub(super) fn handle_package(&mut self, now: Now, from: DeviceId, package: Package) {
        let source = package.source;
        let Some(author) = self.directory.device(source).filter(|_| !self.is_out(source)) else { return };
        if !self.packages.pace.admits(now.time, (from, source)) {
            return;
        }
        let weight = 1 + package.payload.len() / 1024 + package.destinations.len() / 16;
        self.packages.pace.take(now.time, (from, source), weight as u64);
        if !package.is_signed_by(self.config.pool, &author.key) {
            return self.refuse(from, "a package that its source has not signed");
        }
        let ours = self.with_courier(|courier, ways| courier.handle_package(now.time, ways, from, package));
        let Some(package) = ours.flatten().filter(|it| it.kind == PayloadKind::Control) else { return };
        match Frame::decode(package.payload, source) {
            Ok(Frame::Signal(signed)) => self.handle_carried_signal(now, source, signed),
            Ok(Frame::SeedersRequest(offer)) => self.handle_seeders_request(source, offer),
            Ok(Frame::SeederHere(offer)) => self.handle_seeder_here(now.time, source, offer),
            // All else is said over a link, or is of a later version.
            Ok(_) | Err(_) => {}
        }
    }

    fn handle_carried_signal(&mut self, now: Now, source: DeviceId, signed: wire::SignedSignal) {
        let opened = self.directory.device(source).and_then(|it| Signal::open_wire(signed.clone(), &it.key).ok());
        // Its sender has an old roster, and a relay may have changed its way: one that doesn't fit is nobody's offence.
        let fits = opened.is_some_and(|signal| {
            signal.to == self.device_id()
                && self.own_epochs.contains(&signal.to_epoch)
                && self.epochs.get(&source).is_none_or(|known| signal.from_epoch >= *known)
        });
        if fits {
            self.packages.detached.insert(source);
            self.handle_link_signal(now, source, signed);
        }
    }
}
