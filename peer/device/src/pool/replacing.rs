//! Whether a new offer may end an earlier one of the same paths.
//!
//! A scanner writes unrelated files to one path. The mailbox may then have the last copy of the one before, and deletes it
//! when its offer ends. Only the user knows whether it is a mere version.

use std::collections::BTreeSet;

use rockpool_peer_core::{EntryId, Item, ItemKind, Manifest, Recipient, Root};

use super::caller::Caller;
use super::open::OpenPool;
use super::view;
use crate::api::{ApiError, ErrorCode, Event};

#[doc(hidden)]
impl OpenPool {
    /// A whispered offer ends by a retraction, which would erase its caption.
    pub fn outlasts_versions(&self, id: EntryId) -> bool {
        let (peer, log) = (self.peer(), self.peer().log());
        let has_caption = || peer.offer_as_message(id).is_some_and(|it| !it.text.text.is_empty());
        log.whisper_info(id).is_some() && (log.offer_preview(peer.directory(), id).is_some() || has_caption())
    }

    /// Returns those of the offers of the same paths that `--replace` ends, and warns the caller of the others.
    pub fn replaced_on_request(
        &self,
        caller: &Caller,
        to: Option<Recipient>,
        earlier: Vec<(EntryId, Root)>,
    ) -> Vec<EntryId> {
        let ends = |(id, root): &(EntryId, Root)| {
            let why = match self.peer().log().whisper_info(*id).map(|it| it.to) == to {
                false => "it is for other readers",
                true if self.outlasts_versions(*id) => "its caption would be erased",
                true => return true,
            };
            let text = format!(
                "your earlier offer {:.12} stays open, since {why}. To end it: rockpool retract {}",
                root.to_string(),
                view::message_id(*id)
            );
            caller.event(Event::Warning { text });
            false
        };
        earlier.into_iter().filter(ends).map(|(id, _)| id).collect()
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
