//! Whether a new offer may end an earlier one of the same paths.
//!
//! A scanner writes unrelated files to one path. The mailbox may then have the last copy of the one before, and deletes it
//! when its offer ends. Only the user knows whether it is a mere version.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use rockpool_peer_core::names::sanitize_file_name;
use rockpool_peer_core::{EntryId, Item, ItemKind, Manifest, Recipient, Root};

use super::caller::Caller;
use super::open::OpenPool;
use super::{transfers, view};
use crate::api::{ApiError, ErrorCode, Event};

#[doc(hidden)]
impl OpenPool {
    /// A whispered offer ends by a retraction, which would erase its caption.
    pub fn outlasts_versions(&self, id: EntryId) -> bool {
        let (peer, log) = (self.peer(), self.peer().log());
        let has_caption = || peer.offer_as_message(id).is_some_and(|it| !it.text.text.is_empty());
        log.whisper_info(id).is_some() && (log.offer_preview(peer.directory(), id).is_some() || has_caption())
    }

    /// Takes the open offers with their paths. Returns those that `--replace` ends, and warns of others that the user may mean.
    /// `named` also has the paths that are left out.
    pub fn replaced_on_request<'a>(
        &self,
        caller: &Caller,
        to: Option<Recipient>,
        new: Root,
        sent: &BTreeSet<&'a Path>,
        named: &BTreeSet<PathBuf>,
        earlier: impl Iterator<Item = (EntryId, BTreeSet<&'a Path>)>,
    ) -> Vec<EntryId> {
        let has_within = |outer: &BTreeSet<&Path>, inner: &BTreeSet<&Path>| {
            inner.iter().flat_map(|it| it.ancestors()).any(|it| outer.contains(it))
        };
        let mut replaced = Vec::new();
        for (id, paths) in earlier.filter(|(_, paths)| has_within(sent, paths) || has_within(paths, sent)) {
            if self.recipient_of(id) != to {
                self.warn_of_open_offer(caller, id, new, "it is for other readers");
            } else if !sent.is_subset(&paths) || paths.difference(sent).any(|it| !named.contains(*it)) {
                self.warn_of_open_offer(caller, id, new, "it has other paths");
            } else if self.outlasts_versions(id) {
                self.warn_of_open_offer(caller, id, new, "its caption would be erased");
            } else {
                replaced.push(id);
            }
        }
        if replaced.is_empty() {
            caller.event(Event::Warning { text: "this replaces nothing: your earlier offers stay open".into() });
        }
        replaced
    }

    /// Warns of the user's offers of the same name whose paths are unknown here, so that no version can end them.
    pub fn warn_of_namesakes(
        &self,
        caller: &Caller,
        to: Option<Recipient>,
        new: &Manifest,
        has_record: impl Fn(EntryId) -> bool,
    ) {
        let name = transfers::offer_display_name(new);
        if !transfers::is_file_name(&name) {
            return;
        }
        let (peer, me) = (self.peer(), self.peer().device_id());
        for (id, old) in peer.offers() {
            if old.name != name || old.manifest_root == new.root() || has_record(id) || self.recipient_of(id) != to {
                continue;
            }
            if id.device == me {
                self.warn_of_open_offer(caller, id, new.root(), "this device has no record of it, as after a restore");
            } else if self.asks_to_replace(caller) && peer.directory().same_account(id.device, me) {
                self.warn_of_open_offer(caller, id, new.root(), "another device has sent it");
            }
        }
    }

    fn recipient_of(&self, id: EntryId) -> Option<Recipient> {
        self.peer().log().whisper_info(id).map(|whisper| whisper.to)
    }

    fn warn_of_open_offer(&self, caller: &Caller, id: EntryId, new: Root, why: &str) {
        let Some(offer) = self.peer().log().offer(id) else { return };
        let (name, root) = (sanitize_file_name(offer.name.as_bytes()), offer.manifest_root.to_string());
        // Withdrawing asks before a last copy goes, but ends every offer of the same files.
        let command =
            match offer.manifest_root == new || self.peer().open_offers_of(offer.manifest_root).any(|it| it != id) {
                true => format!("retract {}", view::message_id(id)),
                false => format!("withdraw {root:.12}"),
            };
        let text =
            format!("your earlier offer {name} ({root:.12}) stays open, since {why}. To end it: rockpool {command}");
        caller.event(Event::Warning { text });
    }

    /// Refuses the caller's offer if it would take files out of the mailbox unasked.
    pub fn check_replacement(
        &self,
        caller: &Caller,
        id: EntryId,
        old: &Manifest,
        new: &Manifest,
    ) -> Result<(), ApiError> {
        let (is_held, state) = (self.peer().may_wait_in_mailbox(id), self.peer().mailed_state(id));
        if (!is_held && state.is_none())
            || self.outlasts_versions(id)
            || self.consents_to_replace(caller, id)
            || file_roots(old).is_subset(&file_roots(new))
        {
            return Ok(());
        }
        let earlier = format!("your earlier offer from this path ({:.12})", old.root().to_string());
        if !is_held {
            caller
                .event(Event::Warning { text: format!("this replaces {earlier}, which has not reached the mailbox") });
            return Ok(());
        }
        let text = format!(
            "nothing was sent: {earlier} may be waiting in the mailbox for some device, and would end. \
             For a new version, add --replace. To deliver both, give this one another name"
        );
        Err(ApiError::new(ErrorCode::Invalid, text))
    }
}

fn file_roots(manifest: &Manifest) -> BTreeSet<Root> {
    let root = |item: &Item| if let ItemKind::File { root, .. } = item.kind { Some(root) } else { None };
    manifest.items().iter().filter_map(root).collect()
}
