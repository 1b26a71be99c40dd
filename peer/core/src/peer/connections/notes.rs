//! Mailbox notes: signals to the present devices that no link reaches, which make them poll the mailbox at once, and which
//! carry receipts back.
//!
//! None is sent unless the pool's mailbox is on. A lost note only leaves the entries to the next timed poll.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use rockpool_base::{Rate, RateLimiter};
use rockpool_proto::DeviceId;
use rockpool_proto::internal::peer::v1::{self as wire, signal_content::Kind};
use rockpool_trust::Ledger;
use rockpool_trust::identity::SigningContext;

use super::ConnectionContext;
use crate::api::output::Output;
use crate::common::time::Time;
use crate::peer::membership::Membership;

/// The limit on notes to one device. An earlier release counts them as signals, so they take only half of those.
const SEND_RATE: Rate = Rate::per_second(32, 4);
const RECEIVE_RATE: Rate = Rate::per_second(64, 8);

/// A signal that claims to be a note.
pub(crate) struct UnverifiedNote {
    signed: wire::SignedSignal,
    content: wire::SignalContent,
}

impl UnverifiedNote {
    /// Returns `None` for any other signal.
    pub(crate) fn parse(payload: Bytes) -> Option<UnverifiedNote> {
        let signed = wire::SignedSignal::decode(payload).ok()?;
        let content = wire::SignalContent::decode(signed.content.clone()).ok()?;
        matches!(content.kind, Some(Kind::MailboxNote(_))).then_some(UnverifiedNote { signed, content })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// The devices that get notes.
    recipients: BTreeSet<DeviceId>,
    /// The present devices that have said that they have no link at all.
    isolated: BTreeSet<DeviceId>,
    /// The devices, with their presence epochs, that were told that this one has no link at all.
    told_of_isolation: BTreeSet<(DeviceId, u64)>,
    unsent: BTreeMap<DeviceId, wire::MailboxNote>,
    send_at: Option<Time>,
    sent: RateLimiter<DeviceId>,
    received: RateLimiter<DeviceId>,
}

impl Notes {
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.send_at
    }

    pub(crate) fn reaches(&self, device: DeviceId) -> bool {
        self.recipients.contains(&device)
    }

    pub(crate) fn announce_news(&mut self) {
        self.recipients.iter().for_each(|device| self.unsent.entry(*device).or_default().has_news = true);
    }

    pub(crate) fn send_receipt(&mut self, author: DeviceId, receipt: wire::DeliveryReceipt) {
        self.unsent.entry(author).or_default().receipt = Some(receipt);
    }

    /// Works out who gets notes, and returns whether that has changed.
    pub(super) fn update(
        &mut self,
        membership: &Membership,
        cut_off: impl Iterator<Item = DeviceId>,
        is_isolated: bool,
    ) -> bool {
        let is_usable = is_usable(membership);
        let is_listening = |device: &DeviceId| {
            is_usable
                && *device != membership.me()
                && membership.is_in_roster(*device)
                && !membership.is_excluded(*device)
        };
        self.isolated.retain(|device| membership.is_in_roster(*device));
        let everybody = is_isolated.then(|| membership.roster().nodes()).into_iter().flatten();
        let told = BTreeSet::from_iter(
            everybody.filter(|node| is_listening(&node.device)).map(|node| (node.device, node.presence_epoch)),
        );
        for (device, _) in told.symmetric_difference(&self.told_of_isolation) {
            self.unsent.entry(*device).or_default().has_news |= is_isolated;
        }
        self.unsent.retain(|device, _| is_listening(device));
        let recipients = cut_off.chain(self.isolated.iter().copied()).chain(told.iter().map(|(device, _)| *device));
        let before = std::mem::replace(&mut self.recipients, recipients.filter(is_listening).collect());
        self.told_of_isolation = told;
        before != self.recipients
    }

    /// Sends the notes that the limit allows. The others gather what follows.
    pub(in crate::peer) fn flush(&mut self, ctx: &mut ConnectionContext<'_>) {
        let now = ctx.sender.now.time;
        for (to, note) in self.unsent.extract_if(.., |to, _| self.sent.try_take(now, *to, SEND_RATE, 1).is_ok()) {
            let note = wire::MailboxNote { is_isolated: !self.told_of_isolation.is_empty(), ..note };
            let content = wire::SignalContent {
                pool_id: ctx.local.pool.0.to_vec().into(),
                from_device_id: ctx.local.id.0.to_vec().into(),
                to_device_id: to.0.to_vec().into(),
                kind: Some(Kind::MailboxNote(note)),
                ..Default::default()
            };
            let content = Bytes::from(content.encode_to_vec());
            let signature = ctx.local.keys.sign(SigningContext::Signal, &[&content]).to_vec().into();
            let payload = wire::SignedSignal { content, signature }.encode_to_vec().into();
            ctx.sender.outbox.push(Output::SendSignal { to, payload });
        }
        self.send_at = self.unsent.keys().map(|to| now.after(self.sent.bucket(to, SEND_RATE).wait(now, 1))).min();
    }

    /// Returns a note if a member has signed it for this device and pool.
    pub(in crate::peer) fn accept(
        &mut self,
        ctx: &ConnectionContext<'_>,
        from: DeviceId,
        UnverifiedNote { signed, content }: UnverifiedNote,
    ) -> Option<wire::MailboxNote> {
        let membership = ctx.sender.membership;
        let is_ours = content.pool_id == ctx.local.pool.0[..] && content.to_device_id == ctx.local.id.0[..];
        let signer = membership.directory().device(from).filter(|_| is_ours && !membership.is_excluded(from))?;
        self.received.try_take(ctx.sender.now.time, from, RECEIVE_RATE, 1).ok()?;
        signer.key.verify(SigningContext::Signal, &[&signed.content], &signed.signature).ok()?;
        let Some(Kind::MailboxNote(note)) = content.kind else { return None };
        if !note.is_isolated {
            self.isolated.remove(&from);
        } else if self.isolated.insert(from) {
            // It has had no note of what we wrote so far.
            self.unsent.entry(from).or_default().has_news = true;
        }
        Some(note)
    }
}

fn is_usable(membership: &Membership) -> bool {
    let authority = membership.authority();
    membership.is_online() && !authority.is_forked() && authority.ledger().and_then(Ledger::mailbox_since).is_some()
}
