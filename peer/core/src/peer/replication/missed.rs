//! Sets and clears the "may have missed" flags, also for a device that has left, using a neighbour's report.
//!
//! ```text
//!   ann, back online:   HeardRequest{cid}  ->  bob, who was linked with cid until it left, or got such a report himself
//!                       Heard{cid: 7}      <-  now counters show which of cid's entries ann lacks
//! ```
//!
//! Bob answers only if the cluster has told him who was present during his own absence, and never for a device that is
//! present.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rockpool_proto::DeviceId;

use crate::api::event::Event;
use crate::api::outbox::Outbox;
use crate::common::record::{Record, View};
use crate::common::time::Time;
use crate::entry::EntryId;
use crate::log::MessageLog;
use crate::log::absence::{Absence, MissedMessageFlags};
use crate::log::sync::LogSync;
use crate::network::frame::{Frame, HEADS_PER_FRAME_MAX};
use crate::network::overlay::Overlay;
use crate::peer::sender::Sender;
use crate::roster::Directory;

/// The minimum interval between requests to one neighbour for the chain heads of devices that have left.
const REQUEST_HEADS_EVERY: Duration = Duration::from_secs(10);
/// How long a dead device may stay in the roster after its link dropped. A device that stays longer was alive, and may
/// have written entries that we did not see.
const ROSTER_LAG_MAX: Duration = Duration::from_secs(30);

/// The state that the tracking of missed messages borrows.
pub(super) struct MissedContext<'a, 'b> {
    pub(super) now: Time,
    pub(super) log: &'a MessageLog,
    pub(super) overlay: &'a Overlay,
    pub(super) sync: &'a mut LogSync,
    pub(super) sender: &'a mut Sender<'b>,
}

impl MissedContext<'_, '_> {
    fn has_all_entries_of(&self, device: DeviceId) -> bool {
        self.sync.missing_entry_count(device, self.log) == 0
    }

    fn is_present(&self, device: DeviceId) -> bool {
        self.sender.membership.is_in_roster(device)
    }

    /// Returns whether the entries of all present devices reach us. In a tree, any neighbour relays them.
    fn is_relayed(&self) -> bool {
        self.overlay.is_multi_hop() && self.sync.has_received_any_heads()
    }
}

/// Tracks the devices from which messages may have been missed, and whether the present devices are reachable.
#[derive(Debug)]
pub(crate) struct MissedMessages {
    flags: MissedMessageFlags,
    /// Whether the cluster has reported who was present while we were offline.
    knows_absence: bool,
    /// The roster's devices, each with the time since which its entries have not reached us, if any.
    unreachable_since: BTreeMap<DeviceId, Option<Time>>,
    /// When each neighbour was last asked for the chain heads of devices that have left.
    asked: BTreeMap<DeviceId, Time>,
}

impl MissedMessages {
    pub(super) fn open(now: Time, view: &dyn View) -> MissedMessages {
        let flags = MissedMessageFlags::open(now, view);
        MissedMessages { flags, knows_absence: false, unreachable_since: BTreeMap::new(), asked: BTreeMap::new() }
    }

    pub(crate) fn flagged(&self) -> &BTreeSet<DeviceId> {
        self.flags.flagged_devices()
    }

    /// Returns whether a present device's entries were not reaching us when reachability was last updated.
    pub(crate) fn was_unreachable(&self, device: DeviceId) -> bool {
        self.unreachable_since.get(&device).is_some_and(Option::is_some)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.flags.poll_timeout()
    }

    /// Tells the user from which devices messages may have been missed, if that notification is due.
    pub(crate) fn report(&mut self, now: Time, outbox: &mut Outbox) {
        if let Some(devices) = self.flags.poll_update(now) {
            outbox.event(Event::MayHaveMissed(devices));
        }
    }

    pub(super) fn handle_absence(&mut self, now: Time, me: DeviceId, sync: &LogSync, absence: Option<Absence>) {
        self.knows_absence = absence.is_some();
        // Nothing was missed from a device whose link stayed up the whole time.
        let others = absence.unwrap_or_default().others.into_iter();
        self.flags.flag_devices(now, others.filter(|other| *other != me && !sync.has_received_heads(*other)));
    }

    /// Clears the "may have missed" flag of a device whose entries have come through the mailbox.
    pub(crate) fn clear_flag(&mut self, device: DeviceId) {
        self.flags.clear_flags(|flagged| flagged == device);
    }

    /// Clears the "may have missed" flags of removed and revoked devices, which will never send their chain heads.
    pub(super) fn clear_flags_of_removed(&mut self, directory: &Directory) {
        self.flags.clear_flags(|device| directory.invalid_since_ms(device).is_some());
    }

    /// Clears the "may have missed" flags of present devices once a neighbour in a tree has sent its chain heads.
    pub(super) fn clear_flags_via_neighbours(&mut self, ctx: MissedContext<'_, '_>) {
        if ctx.is_relayed() {
            self.flags.clear_flags(|device| ctx.is_present(device));
        }
    }

    /// Handles a linked device's chain heads: clears its "may have missed" flag, and asks it about flagged devices that
    /// have left.
    pub(super) fn handle_heads(&mut self, ctx: MissedContext<'_, '_>, from: DeviceId) {
        self.flags.record_chain_head(from);
        self.asked.retain(|_, at| ctx.now < at.after(REQUEST_HEADS_EVERY));
        if self.asked.contains_key(&from) {
            return;
        }
        let gone = self.flags.flagged_devices().iter().copied().filter(|flagged| !ctx.is_present(*flagged));
        let gone: Vec<DeviceId> = gone.take(HEADS_PER_FRAME_MAX).collect();
        if !gone.is_empty() {
            self.asked.insert(from, ctx.now);
            ctx.sender.send(from, Frame::HeardRequest(gone));
        }
    }

    pub(super) fn serve_relayed_heads(&self, ctx: MissedContext<'_, '_>, to: DeviceId, devices: Vec<DeviceId>) {
        let is_complete = |device: &DeviceId| {
            self.flags.is_caught_up(*device) && !ctx.is_present(*device) && ctx.has_all_entries_of(*device)
        };
        let complete = devices.into_iter().take(HEADS_PER_FRAME_MAX).filter(is_complete);
        let heads: Vec<_> =
            complete.map(|device| (device, ctx.sync.advertised_head_for(to, device, ctx.log))).collect();
        if ctx.sender.membership.is_attached() && self.knows_absence && !heads.is_empty() {
            ctx.sender.send(to, Frame::Heard(heads));
        }
    }

    pub(super) fn handle_relayed_heads(
        &mut self,
        ctx: MissedContext<'_, '_>,
        from: DeviceId,
        heads: Vec<(DeviceId, u64)>,
    ) {
        for (device, counter) in heads {
            if self.flags.flagged_devices().contains(&device) && !ctx.is_present(device) {
                ctx.sync.handle_out_of_order_entry(from, EntryId { device, counter });
                self.flags.record_chain_head(device);
            }
        }
        ctx.sync.request_missing(ctx.now, ctx.log);
    }

    /// Updates the "may have missed" flags, and returns the records to persist in the same batch as the entries.
    pub(super) fn update(&mut self, ctx: MissedContext<'_, '_>, has_presence_changed: bool) -> Vec<Record> {
        if has_presence_changed {
            self.track_reachability(&ctx);
        }
        for device in
            Vec::from_iter(self.flags.devices_awaiting_entries().filter(|device| ctx.has_all_entries_of(*device)))
        {
            self.flags.mark_caught_up(device);
        }
        self.flags.take_records()
    }

    fn track_reachability(&mut self, ctx: &MissedContext<'_, '_>) {
        let (membership, is_relayed) = (ctx.sender.membership, ctx.is_relayed());
        for device in membership.roster().nodes().map(|node| node.device).filter(|device| *device != membership.me()) {
            let is_reachable = is_relayed || ctx.sync.has_received_heads(device);
            match (is_reachable, self.unreachable_since.get(&device)) {
                (true, Some(None)) | (false, Some(Some(_))) => continue,
                (true, _) => self.flags.record_chain_head(device),
                (false, None) => self.flags.mark_unreachable(device),
                (false, Some(None)) => {}
            }
            self.unreachable_since.insert(device, (!is_reachable).then_some(ctx.now));
        }
        for (device, since) in self.unreachable_since.extract_if(.., |device, _| !ctx.is_present(*device)) {
            if since.is_some_and(|since| ctx.now.since(since) > ROSTER_LAG_MAX) {
                self.flags.mark_unreachable(device);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::record::EmptyView;
    use crate::peer::test_fixture::{BOB, CID, Fixture, ME, device};

    #[test]
    fn neighbour_is_asked_once_about_a_departed_device_and_its_report_clears_the_flag() {
        let mut f = Fixture::new();
        f.link(BOB);
        f.set_roster(&[ME, BOB]);
        let (now, overlay, sync) = (f.now.time, &Overlay::default(), &mut LogSync::default());
        let mut missed = MissedMessages::open(now, &EmptyView);
        missed.handle_absence(now, device(ME), sync, Some(Absence { others: [ME, BOB, CID].map(device).into() }));
        let (log, mut sender) = f.log_and_sender();
        let sender = &mut sender;
        for _ in 0..2 {
            missed.handle_heads(MissedContext { now, log, overlay, sync, sender }, device(BOB));
        }
        assert_eq!(missed.flagged(), &BTreeSet::from([device(CID)]));
        missed.handle_relayed_heads(
            MissedContext { now, log, overlay, sync, sender },
            device(BOB),
            vec![(device(CID), 7)],
        );
        assert!(missed.flagged().is_empty());
        assert!(matches!(&f.frames()[..], [Frame::HeardRequest(devices)] if devices == &[device(CID)]));
    }
}
