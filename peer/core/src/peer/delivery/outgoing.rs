//! Sends this device's receipts, each by the best route that there is to its author.
//!
//! A receipt is sent again whenever it or its route changes. Receipts are idempotent, so none is acknowledged.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_proto::DeviceId;
use rockpool_proto::peer::v1 as wire;

use super::receipt::{Receipt, send_receipts};
use crate::common::local_device::LocalDevice;
use crate::common::rng::Rng;
use crate::common::time::Time;
use crate::entry::EntryId;
use crate::log::MessageLog;
use crate::network::frame::Frame;
use crate::peer::connections::{ConnectionContext, Connections, Detour};

/// The most receipts for absent authors that a neighbour is given at once.
const HANDED_OVER_MAX: usize = 64;
/// A device routes one receipt per this time for each present device, so a whole pool routes about 20 a second.
const ROUTED_INTERVAL_PER_DEVICE: Duration = Duration::from_millis(50);
/// The pause before a routed receipt is first repeated. It doubles each time.
const REPEAT_DELAY_MIN: Duration = Duration::from_secs(10);
const ROUTED_SENDS_MAX: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Link,
    /// To the author's presence with this epoch: by a detour if there is one, and by routed packets.
    Overlay(u64, Option<Detour>),
    /// The author is absent, so the neighbours carry the receipt.
    Neighbours,
}

#[derive(Debug)]
struct Issued {
    receipt: Receipt,
    sealed: Option<wire::DeliveryReceipt>,
    /// The route by which this version was sent or queued.
    route: Option<Route>,
}

#[derive(Debug)]
pub(super) struct Outgoing {
    issued: BTreeMap<DeviceId, Issued>,
    /// Whether a receipt or a route may have changed.
    needs_review: bool,
    /// Per author reached through the overlay, how often the receipt was sent and when it is next due.
    routed: BTreeMap<DeviceId, (u32, Time)>,
    /// When the next routed receipt is sent.
    route_at: Option<Time>,
    rng: Rng,
}

impl Outgoing {
    pub(super) fn new(local: &LocalDevice) -> Outgoing {
        let (issued, routed) = Default::default();
        Outgoing { issued, needs_review: false, routed, route_at: None, rng: local.seed.derive_rng("receipts") }
    }

    pub(super) fn put(&mut self, author: DeviceId, receipt: Receipt) {
        if receipt.head.is_some() && self.issued.get(&author).is_none_or(|issued| issued.receipt != receipt) {
            self.issued.insert(author, Issued { receipt, sealed: None, route: None });
            self.needs_review = true;
        }
    }

    pub(super) fn handle_route_change(&mut self) {
        self.needs_review = true;
    }

    /// Gives a new neighbour the receipts for absent authors, and schedules its own.
    pub(super) fn link_up(&mut self, ctx: &mut ConnectionContext<'_>, log: &MessageLog, device: DeviceId) {
        self.needs_review = true;
        if let Some(issued) = self.issued.get_mut(&device) {
            issued.route = None;
        }
        let absent = self.issued.iter().filter(|(_, issued)| issued.route == Some(Route::Neighbours));
        self.hand_over(ctx, log, absent.map(|(author, _)| *author).collect(), &[device]);
    }

    /// Sends the receipts that are due.
    pub(super) fn send(&mut self, connections: &mut Connections, ctx: &mut ConnectionContext<'_>, log: &MessageLog) {
        let now = ctx.sender.now.time;
        let is_reviewed = std::mem::take(&mut self.needs_review);
        if is_reviewed {
            self.review_routes(connections, ctx, log);
        }
        let is_due = self.route_at.take_if(|at| *at <= now).is_some();
        let author = if is_due { self.take_routed(now) } else { None };
        if is_due || is_reviewed {
            self.schedule_routing(now, ctx.sender.membership.roster().nodes().count());
        }
        if let Some(author) = author
            && let Some(sealed) = self.sealed(ctx, author)
        {
            // Notes can be lost too.
            if connections.detour_to(author) == Some(Detour::Mailbox) {
                connections.notes.send_receipt(author, sealed.clone());
            }
            connections.send_routed(ctx, author, Frame::Receipts(vec![sealed]));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.route_at
    }

    fn review_routes(&mut self, connections: &mut Connections, ctx: &mut ConnectionContext<'_>, log: &MessageLog) {
        let (membership, mut at_once, mut absent) = (ctx.sender.membership, Vec::new(), Vec::new());
        let now = ctx.sender.now.time;
        for (&author, issued) in &mut self.issued {
            let route = match membership.roster().node(author) {
                _ if ctx.sender.links.is_linked(author) => Route::Link,
                Some(node) => Route::Overlay(node.presence_epoch, connections.detour_to(author)),
                None => Route::Neighbours,
            };
            if issued.route.replace(route) == Some(route) {
                continue;
            }
            self.routed.remove(&author);
            match route {
                Route::Link => at_once.push((author, None)),
                Route::Overlay(_, None) => drop(self.routed.insert(author, (0, now))),
                Route::Overlay(_, detour) => {
                    at_once.push((author, detour));
                    self.routed.insert(author, (1, now.after(REPEAT_DELAY_MIN)));
                }
                Route::Neighbours => absent.push(author),
            }
        }
        for (author, detour) in at_once {
            let Some(sealed) = self.sealed(ctx, author) else { continue };
            match detour {
                None => send_receipts(&mut ctx.sender, author, &[sealed]),
                Some(Detour::Member(member)) => send_receipts(&mut ctx.sender, member, &[sealed]),
                Some(Detour::Mailbox) => connections.notes.send_receipt(author, sealed),
            }
        }
        let neighbours = Vec::from_iter(ctx.sender.links.receipt_neighbours());
        if !neighbours.is_empty() {
            self.hand_over(ctx, log, absent, &neighbours);
        }
    }

    /// Sends neighbours the receipts for the most recently active of these authors.
    fn hand_over(
        &mut self,
        ctx: &mut ConnectionContext<'_>,
        log: &MessageLog,
        mut authors: Vec<DeviceId>,
        neighbours: &[DeviceId],
    ) {
        authors.retain(|author| !ctx.sender.membership.is_excluded(*author));
        authors.sort_by_cached_key(|&device| Reverse(log.place(EntryId { device, counter: log.chain_length(device) })));
        let sealed = Vec::from_iter(authors.iter().take(HANDED_OVER_MAX).filter_map(|it| self.sealed(ctx, *it)));
        neighbours.iter().for_each(|to| send_receipts(&mut ctx.sender, *to, &sealed));
    }

    /// Picks the due receipt that was sent least often, and schedules its repetition.
    fn take_routed(&mut self, now: Time) -> Option<DeviceId> {
        let due = self.routed.iter().filter(|(_, (_, at))| *at <= now);
        let (&author, &(sends, _)) = due.min_by_key(|(_, state)| **state)?;
        match sends + 1 < ROUTED_SENDS_MAX {
            true => self.routed.insert(author, (sends + 1, now.after(REPEAT_DELAY_MIN * (1u32 << sends)))),
            false => self.routed.remove(&author),
        };
        Some(author)
    }

    /// Sets the time of the next routed receipt. The pause is random, since all devices get a message at once.
    fn schedule_routing(&mut self, now: Time, present: usize) {
        let interval = ROUTED_INTERVAL_PER_DEVICE * present.max(1) as u32;
        let pause = interval / 2 + interval * u32::from(self.rng.random_bytes::<1>()[0]) / 256;
        let next = self.routed.values().map(|(_, at)| now.max(*at).after(pause)).min();
        self.route_at = next.map(|next| self.route_at.map_or(next, |planned| planned.min(next)));
    }

    fn sealed(&mut self, ctx: &ConnectionContext<'_>, author: DeviceId) -> Option<wire::DeliveryReceipt> {
        let issued = self.issued.get_mut(&author)?;
        if issued.sealed.is_none() {
            issued.sealed = issued.receipt.seal(ctx.local, ctx.sender.membership, author, &mut self.rng);
        }
        // Without the author's key, try again at the next review.
        issued.route = issued.route.filter(|_| issued.sealed.is_some());
        issued.sealed.clone()
    }
}
