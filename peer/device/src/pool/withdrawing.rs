//! Withdraws offers. That covers the versions which following has made elsewhere, or before this device was restored.

use rockpool_peer_core::{Command, EntryId, Kind, Peer, Root, TransferCommand};
use rockpool_proto::DeviceId;
use rockpool_trust::EntryPin;

use super::caller::Caller;
use super::open::OpenPool;
use super::{offer_versions, view};
use crate::api::{ApiError, ErrorCode};
use crate::home::withdrawals::Withdrawal;

fn find_entry(peer: &Peer, Withdrawal { device, counter, hash, .. }: &Withdrawal) -> Option<EntryId> {
    let (device, hash) =
        (DeviceId(hex::decode(device).ok()?.try_into().ok()?), hex::decode(hash).ok()?.try_into().ok()?);
    peer.log().find_pinned(EntryPin { device, counter: *counter, hash })
}

fn name_hash(peer: &Peer, id: EntryId) -> Option<String> {
    Some(Root::of(peer.log().offer(id)?.name.as_bytes()).to_string())
}

/// Returns the open version that following has made of a withdrawn offer. Any other `send` has a preview.
fn unheard_version(peer: &Peer, withdrawal: &Withdrawal) -> Option<EntryId> {
    let (log, directory, offer) = (peer.log(), peer.directory(), find_entry(peer, withdrawal)?);
    let first = log
        .offer_before_withdrawal(offer)
        .filter(|_| offer.device == peer.device_id() || log.is_retracted(directory, offer));
    let versions = std::iter::successors(first, |id| log.offer_before_withdrawal(*id));
    let newest = versions
        .take_while(|id| {
            name_hash(peer, *id).is_some_and(|it| it == withdrawal.name_hash)
                && log.offer_preview(directory, *id).is_none()
        })
        .last();
    newest.filter(|id| !log.is_withdrawn(directory, *id))
}

/// Only an offer's own device can write a withdrawal, but any device of its account can retract it.
fn ending(peer: &Peer, id: EntryId) -> [Command; 2] {
    let end = if id.device == peer.device_id() { Command::Withdraw(id) } else { Command::Retract(id) };
    [Command::Transfer(TransferCommand::EndVersions(id)), end]
}

impl OpenPool {
    pub(super) fn withdraw_offer(&mut self, offer: &str, caller: Caller) {
        // The id that `send --follow` has printed stands for the newest version.
        let (log, prefix) = (self.peer().log(), offer.to_ascii_lowercase());
        let root_of = |id| log.offer(id).map(|it| it.manifest_root).or_else(|| log.whisper_info(id)?.files);
        let is_meant = |id| !prefix.is_empty() && root_of(id).is_some_and(|it| it.to_string().starts_with(&prefix));
        let mut newest = self.followed_versions(is_meant);
        newest.retain(|id| !log.is_withdrawn(self.peer().directory(), *id));
        let root = match view::find_offer(&self.machine.peer, offer) {
            Ok((_, offer)) => offer.manifest_root,
            Err(error)
                if error.code == ErrorCode::NotFound
                    && let [only] = newest[..]
                    && let Some(root) = root_of(only) =>
            {
                root
            }
            Err(error) => {
                return caller.answer(Err(offer_versions::explain_replacement(self.peer(), offer, error, |_| None)));
            }
        };
        let (peer, me) = (&self.machine.peer, self.machine.peer.device_id());
        let mut own = peer.offers();
        own.retain(|(id, it)| {
            it.manifest_root == root && (id.device == me || peer.directory().same_account(id.device, me))
        });
        let ids = Vec::from_iter(own.iter().map(|it| it.0));
        let mut commands = Vec::from_iter(ids.iter().flat_map(|id| ending(peer, *id)));
        let Some(last) = commands.pop() else {
            let why = "it is somebody else's offer: only its author can withdraw it";
            return caller.answer(Err(ApiError::new(ErrorCode::Denied, why)));
        };
        ids.into_iter().for_each(|id| self.record_withdrawal(id));
        commands.into_iter().for_each(|command| self.submit(command, Caller::nobody()));
        self.submit(last, caller);
    }

    /// Call before ending an entry. Records it if it is an open offer of the user's that may be followed.
    pub(super) fn record_withdrawal(&mut self, id: EntryId) {
        let (log, directory, me) = (self.peer().log(), self.peer().directory(), self.peer().device_id());
        let may_have_versions = log.kind(id) == Some(Kind::FileOffer)
            && (id.device == me || directory.same_account(id.device, me))
            && !log.is_withdrawn(directory, id)
            && log.offer_preview(directory, id) != Some(Default::default());
        let Some(EntryPin { device, counter, hash }) = log.pin_of(id).filter(|_| may_have_versions) else { return };
        let name_hash = name_hash(self.peer(), id).unwrap_or_default();
        let withdrawal = Withdrawal { device: hex::encode(device.0), counter, hash: hex::encode(hash), name_hash };
        self.followed.withdrawals.push(withdrawal.clone());
        if let Err(error) = self.home.add_withdrawal(withdrawal) {
            self.warn(format!("the withdrawal may miss a newer version: {error}"));
        }
    }

    /// Withdraws the versions that have arrived since their offer was withdrawn here. Their own device may never return.
    #[doc(hidden)]
    pub fn withdraw_unheard_versions(&mut self) {
        for id in Vec::from_iter(self.followed.withdrawals.iter().filter_map(|it| unheard_version(self.peer(), it))) {
            if self.may_make_versions() && self.followed.unheard.insert(id) {
                self.record_withdrawal(id);
                ending(self.peer(), id).into_iter().for_each(|command| self.submit(command, Caller::nobody()));
            }
        }
    }
}
