//! Withdraws offers. For another device's offer, that covers the versions which following has made of it unknown to this one.

use rockpool_peer_core::{Command, EntryId, Peer, Root, TransferCommand};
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

/// Returns the open version that following has made of a retracted offer. Any other `send` has a preview.
fn unheard_version(peer: &Peer, withdrawal: &Withdrawal) -> Option<EntryId> {
    let (log, directory, offer) = (peer.log(), peer.directory(), find_entry(peer, withdrawal)?);
    let first = log.offer_before_withdrawal(offer).filter(|_| log.is_retracted(directory, offer));
    let versions = std::iter::successors(first, |id| log.offer_before_withdrawal(*id));
    let newest = versions
        .take_while(|id| {
            name_hash(peer, *id).is_some_and(|it| it == withdrawal.name_hash)
                && log.offer_preview(directory, *id).is_none()
        })
        .last();
    newest.filter(|id| !log.is_withdrawn(directory, *id))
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
        let elsewhere = Vec::from_iter(own.iter().map(|it| it.0).filter(|id| id.device != me));
        // Only an offer's own device can write a withdrawal, but any device of its account can retract it.
        let end = |(id, _): (EntryId, _)| if id.device == me { Command::Withdraw(id) } else { Command::Retract(id) };
        let mut commands: Vec<Command> =
            own.into_iter().flat_map(|it| [Command::Transfer(TransferCommand::EndVersions(it.0)), end(it)]).collect();
        let Some(last) = commands.pop() else {
            let why = "it is somebody else's offer: only its author can withdraw it";
            return caller.answer(Err(ApiError::new(ErrorCode::Denied, why)));
        };
        elsewhere.into_iter().for_each(|id| self.record_withdrawal(id));
        commands.into_iter().for_each(|command| self.submit(command, Caller::nobody()));
        self.submit(last, caller);
    }

    fn record_withdrawal(&mut self, id: EntryId) {
        let Some(EntryPin { device, counter, hash }) = self.peer().log().pin_of(id) else { return };
        let name_hash = name_hash(self.peer(), id).unwrap_or_default();
        let withdrawal = Withdrawal { device: hex::encode(device.0), counter, hash: hex::encode(hash), name_hash };
        if let Err(error) = self.home.add_withdrawal(withdrawal) {
            self.warn(format!("the withdrawal may miss a newer version: {error}"));
        }
    }

    /// Withdraws the versions that have arrived since their offer was withdrawn here. Their own device may never return.
    #[doc(hidden)]
    pub fn withdraw_unheard_versions(&mut self) {
        for id in Vec::from_iter(self.home.withdrawals().iter().filter_map(|it| unheard_version(self.peer(), it))) {
            if self.peer().has_checked_own_chain() && self.followed.unheard.insert(id) {
                self.record_withdrawal(id);
                self.submit(Command::Retract(id), Caller::nobody());
            }
        }
    }
}
