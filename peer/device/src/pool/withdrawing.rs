//! Withdraws offers. That covers the versions which following has made elsewhere, or before this device was restored.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_peer_core::names::sanitize_file_name;
use rockpool_peer_core::{Command, EntryId, Root, TransferCommand, WithdrawalCause};
use rockpool_trust::EntryPin;

use super::caller::Caller;
use super::open::OpenPool;
use super::transfers::is_file_name;
use super::{offer_versions, view};
use crate::api::{ApiError, ErrorCode};

/// The most versions that are ended at a time, which leaves room in the write queue.
const BATCH_VERSIONS: usize = 32;

#[derive(Default)]
pub(super) struct UnheardVersions {
    /// Whether nothing has ended since the log was last searched for them.
    pub(super) is_checked: bool,
    /// Whether that search had to leave out other devices' retractions.
    was_partial: bool,
    /// Those that are to end, the most urgent last, and whether by a retraction.
    due: Vec<(EntryPin, bool)>,
    /// The hashes of all that have been due, so that an end without effect is not repeated.
    found: BTreeSet<([u8; 32], bool)>,
    /// The content of the forgotten versions that the user has been warned of.
    reported: BTreeSet<Root>,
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
        let mut ids = Vec::from_iter(own.iter().map(|it| it.0));
        let Some(last) = ids.pop() else {
            let why = "it is somebody else's offer: only its author can withdraw it";
            return caller.answer(Err(ApiError::new(ErrorCode::Denied, why)));
        };
        self.unfollow(|it| it == last || ids.contains(&it));
        ids.into_iter().for_each(|id| self.withdraw(id, Caller::nobody()));
        self.withdraw(last, caller);
    }

    /// Only an offer's own device can write a withdrawal, but any device of its account can retract it.
    pub(super) fn withdraw(&mut self, id: EntryId, caller: Caller) {
        if id.device != self.peer().device_id() {
            return self.retract(id, caller);
        }
        self.submit(Command::Transfer(TransferCommand::EndVersions(id)), Caller::nobody());
        self.submit(Command::Transfer(TransferCommand::Withdraw(id, WithdrawalCause::Final)), caller);
    }

    /// Returns the withdrawals that make the caller's offer a new version of these. Following has no caller, and names the
    /// followed offer first.
    #[doc(hidden)]
    pub fn withdrawals_for(
        &mut self,
        caller: &Caller,
        replaced: &[EntryId],
        has_files: impl Fn(&EntryId) -> bool,
    ) -> Vec<Command> {
        self.followed.unheard.is_checked = false;
        let (peer, log) = (self.peer(), self.peer().log());
        let is_public = |id: &EntryId| log.whisper_info(*id).is_none();
        // A version that was forgotten in a restore and sent again is open twice.
        let offers = replaced.iter().copied().filter(is_public).filter_map(|id| log.offer(id));
        let forgotten = offers
            .flat_map(|offer| view::own_offers_of(peer, offer.manifest_root))
            .filter(|id| is_public(id) && !has_files(id) && log.offer_preview(peer.directory(), *id).is_none());
        let withdraw = |old: EntryId| {
            let is_followed = caller.is_nobody() && replaced.first() == Some(&old);
            let cause = if is_followed { WithdrawalCause::Followed } else { WithdrawalCause::Resent };
            Command::Transfer(TransferCommand::Withdraw(old, cause))
        };
        replaced.iter().copied().chain(BTreeSet::from_iter(forgotten)).map(withdraw).collect()
    }

    fn retract(&mut self, id: EntryId, caller: Caller) {
        self.submit(Command::Transfer(TransferCommand::EndVersions(id)), Caller::nobody());
        self.submit(Command::Transfer(TransferCommand::Retract(id)), caller);
    }

    /// Retracts a message. Of the user's followed offer, the later versions go too, newest first.
    pub(super) fn retract_message(&mut self, id: EntryId, caller: Caller) {
        let (log, directory) = (self.peer().log(), self.peer().directory());
        if log.doubts_retraction(id) {
            return self.submit(Command::Retract(id), caller);
        }
        // The log does not link whispered versions. Of the others, the rest follows as if they were unheard.
        let all = log.with_followed_versions([vec![id], self.followed_versions(|it| it == id)].concat());
        let most = if log.whisper_info(id).is_some() { usize::MAX } else { BATCH_VERSIONS };
        let mut versions = Vec::from_iter(all.into_iter().rev().take(most));
        let is_own = directory.same_account(id.device, self.peer().device_id());
        versions.retain(|it| is_own && *it != id && !log.is_retracted(directory, *it));
        self.unfollow(|it| it == id || versions.contains(&it));
        versions.into_iter().for_each(|version| self.retract(version, Caller::nobody()));
        self.retract(id, caller);
    }

    /// Warns of versions from before a restore that a later `send` has not replaced. Others may hold their last copy, so only
    /// the user ends them.
    fn report_forgotten_versions(&mut self) {
        let (peer, log) = (&self.machine.peer, self.machine.peer.log());
        // A tab's files have no paths, and so no versions.
        let own = peer.offers().into_iter().filter(|(id, _)| id.device == peer.device_id() && !peer.is_tab(id.device));
        let (served, forgotten): (Vec<_>, Vec<_>) = own.partition(|(id, _)| peer.serves_offer(*id));
        if forgotten.is_empty() {
            return;
        }
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        served.into_iter().for_each(|(id, it)| by_name.entry(&it.name).or_default().push((id, it.manifest_root)));
        let (versions, mut warnings) = (log.open_versions(peer.directory()), Vec::new());
        let readers = |id| log.whisper_info(id).map(|it| it.to);
        for (id, old) in forgotten.into_iter().filter(|(id, it)| versions.contains(id) || is_file_name(&it.name)) {
            let newest = by_name.get(&old.name).into_iter().flatten().rfind(|it| readers(it.0) == readers(id));
            let is_sent_again = newest.is_some_and(|&(later, root)| later > id && root != old.manifest_root);
            if is_sent_again && self.followed.unheard.reported.insert(old.manifest_root) {
                let (name, root) = (sanitize_file_name(old.name.as_bytes()), old.manifest_root.to_string());
                warnings.push(format!(
                    "an earlier {name} from before this device was restored is on offer too. \
                     To end it, get what you need of it, then run: rockpool withdraw {root:.12}"
                ));
            }
        }
        warnings.into_iter().for_each(|text| self.warn(text));
    }

    /// Ends the versions whose offer the user has ended without knowing of them. Their own device may never return.
    pub(super) fn end_unheard_versions(&mut self) {
        let UnheardVersions { is_checked, was_partial, due, .. } = &self.followed.unheard;
        let is_partial = self.peer().log().may_undo_retractions();
        let is_current = *is_checked && (is_partial || !was_partial);
        if (is_current && due.is_empty()) || self.peer().has_unwritten_entries() || !self.may_make_versions() {
            return;
        }
        let (log, directory) = (self.machine.peer.log(), self.machine.peer.directory());
        let UnheardVersions { is_checked, was_partial, due, found, .. } = &mut self.followed.unheard;
        if due.is_empty() {
            let retractions = log.versions_to_retract(directory).into_iter().map(|id| (id, true));
            let withdrawals = log.versions_to_withdraw(directory).into_iter().map(|id| (id, false));
            due.extend(retractions.chain(withdrawals).filter_map(|(id, how)| Some((log.pin_of(id)?, how))));
            due.retain(|(pin, how)| found.insert((pin.hash, *how)));
            (*is_checked, *was_partial) = (true, is_partial);
            if due.is_empty() {
                return self.report_forgotten_versions();
            }
        }
        let pending = std::iter::from_fn(|| due.pop()).filter_map(|(pin, how)| Some((log.find_pinned(pin)?, how)));
        let batch = pending.filter(|(id, _)| !log.is_retracted(directory, *id)).take(BATCH_VERSIONS);
        for (id, is_retraction) in Vec::from_iter(batch) {
            match is_retraction {
                true => self.retract(id, Caller::nobody()),
                false => self.withdraw(id, Caller::nobody()),
            }
        }
    }
}
