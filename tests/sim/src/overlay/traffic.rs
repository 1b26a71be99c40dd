//! Devices with their couriers and links, and what became of each package.
//!
//! Every device hears of a roster at a time of its own. A link stands while both ends hold it, and what is on a link that
//! ends is lost. One to a device that has crashed seems to stand, and swallows everything.

use super::shape::Shape;
use crate::trace::{Trace, mark};
use crate::world::Failure;
use bytes::Bytes;
use rockpool_base::{Stream, Time};
use rockpool_overlay::SEATS;
use rockpool_peer_core::courier::{Courier, Ways};
use rockpool_peer_core::overlay::Spares;
use rockpool_peer_core::package::Package;
use rockpool_proto::DeviceId;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How late a device hears of a roster, and how long a link takes for a package, at most.
const ROSTER_US_MAX: u64 = 400_000;
const LINK_US_MAX: u64 = 30_000;
/// Enough for the longest way, and too short for a repetition.
const ONE_TRY_US: u64 = 900_000;
/// Longer than any run.
const PATIENCE: Duration = Duration::from_secs(3_600);

struct Device {
    courier: Courier,
    shape: Rc<Shape>,
    /// When the newest roster arrives: none overtakes another.
    told_at: Time,
    /// Its ends of links.
    ends: BTreeSet<DeviceId>,
    spares: Spares,
    woken_at: Option<Time>,
}

enum Event {
    Roster(Rc<Shape>),
    Copy { from: DeviceId, package: Package, hops: usize },
    Timeout,
}

/// A package that was sent.
struct Sent {
    source: DeviceId,
    /// Destinations that don't have it yet.
    owed: BTreeSet<DeviceId>,
    copies: usize,
    longest_hops: usize,
}

pub(super) struct Traffic {
    draws: Stream,
    devices: BTreeMap<DeviceId, Device>,
    crashed: BTreeSet<DeviceId>,
    events: BTreeMap<(Time, u64), (DeviceId, Event)>,
    last_event: u64,
    /// By payload.
    sent: BTreeMap<Bytes, Sent>,
}

impl Traffic {
    pub(super) fn new(seed: u64) -> Traffic {
        let (devices, crashed, events, last_event, sent) = Default::default();
        Traffic { draws: Stream::new(seed, "traffic"), devices, crashed, events, last_event, sent }
    }

    pub(super) fn start(&mut self, id: DeviceId) {
        let (shape, told_at, ends, spares, woken_at) = Default::default();
        self.devices.insert(id, Device { courier: Courier::new(id, 1), shape, told_at, ends, spares, woken_at });
    }

    pub(super) fn stop(&mut self, id: DeviceId, crashed: bool) {
        self.devices.remove(&id);
        self.crashed.extend(crashed.then_some(id));
    }

    /// Sends a roster on its way to those who are in it.
    pub(super) fn tell(&mut self, now: Time, shape: &Rc<Shape>) {
        for id in shape.links.keys() {
            let Some(device) = self.devices.get_mut(id) else { continue };
            let at = device.told_at.max(now.plus_us(self.draws.below(ROSTER_US_MAX)));
            device.told_at = at;
            self.later(at, *id, Event::Roster(shape.clone()));
        }
    }

    /// Somebody sends a package to about so many others. Answers its payload.
    pub(super) fn send(&mut self, now: Time, alive: &[DeviceId], destinations: u64) -> Bytes {
        let to = (0..destinations).filter_map(|_| self.draws.pick(alive).copied()).collect();
        let (source, payload) = self.note(alive, to);
        let to: Vec<DeviceId> = self.sent[&payload].owed.iter().copied().collect();
        self.act(now, source, 0, |courier, ways| courier.send(now, ways, &to, payload.clone(), PATIENCE));
        payload
    }

    fn note(&mut self, alive: &[DeviceId], mut owed: BTreeSet<DeviceId>) -> (DeviceId, Bytes) {
        let source = *self.draws.pick(alive).expect("somebody lives");
        owed.remove(&source);
        let payload = Bytes::from(format!("package {}", self.sent.len()));
        self.sent.insert(payload.clone(), Sent { source, owed, copies: 0, longest_hops: 0 });
        (source, payload)
    }

    pub(super) fn run_until(&mut self, end: Time, trace: &mut Trace) -> Result<(), Failure> {
        while let Some(first) = self.events.first_entry().filter(|first| first.key().0 <= end) {
            let ((now, _), (id, event)) = first.remove_entry();
            match (self.devices.get_mut(&id), event) {
                (Some(device), Event::Roster(shape)) => device.rewire(id, shape)?,
                (Some(_), Event::Timeout) => self.act(now, id, 0, |courier, ways| courier.handle_timeout(now, ways)),
                (Some(device), Event::Copy { from, package, hops }) if device.ends.contains(&from) => {
                    if let Some(sent) = self.sent.get_mut(&package.payload) {
                        (sent.copies, sent.longest_hops) = (sent.copies + 1, sent.longest_hops.max(hops));
                    }
                    let ours =
                        self.act(now, id, hops, |courier, ways| courier.handle_package(now, ways, from, package));
                    let Some(Package { payload, destinations, .. }) = ours else { continue };
                    if !destinations.is_empty() {
                        trace.mark(mark::PACKAGE_ARRIVED);
                        trace.line(now, id, format_args!("has {payload:?} after {hops} hops"));
                    }
                    if !self.sent.get_mut(&payload).is_some_and(|sent| sent.owed.remove(&id)) {
                        return Err(format!("P10: {id} is handed {payload:?} twice, or though it is for others"));
                    }
                }
                (_, Event::Copy { .. }) => trace.mark(mark::PACKAGE_LOST),
                (None, _) => {}
            }
        }
        Ok(())
    }

    /// Lets a device's courier do something with a package that has passed so many links, and sends what comes of it.
    fn act<T>(&mut self, now: Time, id: DeviceId, hops: usize, act: impl FnOnce(&mut Courier, Ways<'_>) -> T) -> T {
        let stands = |other: &DeviceId| match self.devices.get(other) {
            Some(other) => other.ends.contains(&id),
            None => self.crashed.contains(other),
        };
        let linked: Vec<DeviceId> = self.devices[&id].ends.iter().copied().filter(stands).collect();
        let device = self.devices.get_mut(&id).expect("it lives");
        let result = act(&mut device.courier, Ways { overlay: &device.shape.overlay, linked: &linked });
        let copies: Vec<_> = std::iter::from_fn(|| device.courier.poll_copy()).collect();
        let due = device.courier.poll_timeout();
        if let Some(at) = due.filter(|_| std::mem::replace(&mut device.woken_at, due) != due) {
            self.later(at, id, Event::Timeout);
        }
        for (next, package) in copies {
            assert!(linked.contains(&next), "{id} sends to {next} without a link");
            let at = now.plus_us(self.draws.between(1, LINK_US_MAX));
            self.later(at, next, Event::Copy { from: id, package, hops: hops + 1 });
        }
        result
    }

    fn later(&mut self, at: Time, id: DeviceId, event: Event) {
        self.last_event += 1;
        self.events.insert((at, self.last_event), (id, event));
    }

    /// Everything of which source and destination are still there has arrived.
    pub(super) fn check_arrived(&self) -> Result<(), Failure> {
        for (payload, sent) in self.sent.iter().filter(|(_, sent)| self.devices.contains_key(&sent.source)) {
            if let Some(missed) = sent.owed.iter().find(|device| self.devices.contains_key(device)) {
                return Err(format!("P10: {payload:?} of {} has not reached {missed}", sent.source));
            }
        }
        Ok(())
    }

    /// P9 and P10 where all know the same roster: at the first try, by a short way, and with no copy too many.
    pub(super) fn check_settled(
        &mut self,
        now: Time,
        alive: &[DeviceId],
        levels: usize,
        trace: &mut Trace,
    ) -> Result<(), Failure> {
        let addressed = self.send(now, alive, 24);
        let lane = self.draws.below(SEATS.into()) as u8;
        let (source, for_all) = self.note(alive, alive.iter().copied().collect());
        self.act(now, source, 0, |courier, ways| courier.broadcast(ways, lane, for_all.clone()));
        self.run_until(now.plus_us(ONE_TRY_US), trace)?;
        for (property, payload) in [("P9", for_all), ("P10", addressed)] {
            let Sent { owed, copies, longest_hops, .. } = &self.sent[&payload];
            if !owed.is_empty() || *copies >= alive.len() || *longest_hops > 2 * levels + 1 {
                return Err(format!(
                    "{property}: {payload:?} took {copies} copies and {longest_hops} hops, missed {owed:?}"
                ));
            }
        }
        Ok(())
    }
}

impl Device {
    /// Opens the links of its seat, and keeps as many others as it may (P3).
    fn rewire(&mut self, id: DeviceId, shape: Rc<Shape>) -> Result<(), Failure> {
        if self.shape.links.get(&id) != shape.links.get(&id) {
            let wanted: BTreeSet<DeviceId> = shape.links[&id].iter().map(|link| link.device).collect();
            let ended = self.spares.trim(wanted.len(), &self.ends - &wanted);
            self.ends.retain(|end| !ended.contains(end));
            self.ends.extend(wanted);
        }
        self.shape = shape;
        if self.ends.len() > 8 { Err(format!("P3: {id} has {} links", self.ends.len())) } else { Ok(()) }
    }
}
