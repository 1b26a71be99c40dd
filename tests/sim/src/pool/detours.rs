//! The last phase of some pool runs: two present devices lose their link for good, and must still talk without delay.

use super::world::World;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_peer_core::{Command, CommandId, DeliveryState};

/// The time for the devices to notice which links are gone.
const SETTLE_US: u64 = 3_000_000;
/// The time for a message and its receipt, besides what the run's slow networks add.
const DELIVERY_US: u64 = 1_000_000;
/// The links that a message and its receipt cross.
const HOPS: u64 = 4;
/// The messages between nodes, one after the other, in two transactions of the mailbox.
const CLUSTER_HOPS: u64 = 16;

impl World {
    pub(super) fn run_detour_test(&mut self) -> Result<(), Failure> {
        let peers = Vec::from_iter(self.peers(0));
        let is_mesh = peers.iter().all(|(_, peer)| peer.linked().count() == peers.len() - 1);
        let has_mailbox = peers.iter().any(|(_, peer)| peer.ledger().is_some_and(|it| it.mailbox_since().is_some()));
        let present = Vec::from_iter(self.present_devices(0));
        let [author, ref between @ .., reader] = present[..] else { return Ok(()) };
        let is_one_person = self.people.person(author).account == self.people.person(reader).account;
        if !is_mesh || is_one_person || (between.is_empty() && !has_mailbox) {
            return Ok(());
        }
        // A new key may be due, which the timed message should not wait for.
        self.send_unique_message(author)?;
        self.run_until(self.now().plus_us(SETTLE_US), |_| false)?;
        self.cut_link(author, reader);
        // Leave one member between them, or only the mailbox.
        between.iter().skip(usize::from(!has_mailbox)).for_each(|other| self.cut_link(*other, reader));
        self.run_until(self.now().plus_us(SETTLE_US), |_| false)?;

        self.issue_command(author, Command::Say(self.unique_text().into()))?;
        let (command, mark) = (CommandId(self.last_command), (self.people.person(reader).id, DeliveryState::Delivered));
        let limit_us = DELIVERY_US
            + if has_mailbox { CLUSTER_HOPS * self.cluster.plan.delay_us.1 } else { HOPS * self.link_delay_us };
        self.run_until(self.now().plus_us(limit_us), |_| false)?;
        let entry = self.checks.commands[&command].entry.as_ref();
        let delivery = entry.and_then(|entry| self.devices[author].real_peer()?.delivery(entry.id));
        if !delivery.is_some_and(|it| it.devices.contains(&mark)) {
            let way = if has_mailbox { "the mailbox" } else { "a member" };
            return Err(format!("through {way}, d{reader} has not confirmed d{author}'s message after {limit_us} us"));
        }
        self.cluster.trace.count_coverage(if has_mailbox { mark::DETOUR_BY_MAILBOX } else { mark::DETOUR_BY_MEMBER });
        Ok(())
    }
}
