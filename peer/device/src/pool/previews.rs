//! Captions and thumbnails of file offers. They wait here while the driver hashes the files.

use rockpool_peer_core::names::sanitize_file_name;
use rockpool_peer_core::{Command, EntryId, Manifest, OfferPreview, Peer, Recipient, Root, WhisperContent};

use super::caller::Caller;
use super::conversation::normalize_text;
use super::naming::{find_message, find_reader};
use super::open::OpenPool;
use super::{transfers, view};
use crate::api::{ApiError, CaptionedOffer, ErrorCode, Preview, Reply, Thumbnail};

impl OpenPool {
    /// Validates a captioned offer, and holds its preview for as long as the request lasts. Returns the recipient.
    pub(super) fn hold_preview(
        &mut self,
        offer: &CaptionedOffer,
        caller: &Caller,
    ) -> Result<Option<Recipient>, ApiError> {
        let to = offer.to.as_deref().map(|to| find_reader(self.peer(), to)).transpose()?;
        if to.is_some() && (offer.gitignore || !offer.exclude.is_empty()) {
            return Err(ApiError::new(ErrorCode::Invalid, "a whisper cannot leave files out"));
        }
        self.followed.hold_request(offer, caller);
        self.held_previews.retain(|(request, _)| !request.is_finished());
        self.held_previews.extend(validate(&offer.preview)?.map(|preview| (caller.request_handle(), preview)));
        Ok(to)
    }

    fn held_preview(&self, caller: &Caller) -> Option<&OfferPreview> {
        self.held_previews.iter().find(|(request, _)| request.belongs_to(caller)).map(|(_, preview)| preview)
    }

    /// Like [`transfers::offer_command`], with the caption and thumbnails of the caller's request.
    pub fn offer_command(&self, caller: &Caller, manifest: Manifest, to: Option<Recipient>) -> Command {
        // Only an offer with a preview expires, also on devices of 0.2.0. A followed one must last.
        let expires = !caller.is_nobody() && self.wanted_following(caller).is_none() && to.is_none();
        let empty = expires.then(OfferPreview::default);
        match (transfers::offer_command(manifest, to), self.held_preview(caller).or(empty.as_ref())) {
            (
                Command::Offer { manifest, name }
                | Command::Whisper { what: WhisperContent::Files { manifest, name }, .. },
                Some(preview),
            ) => Command::OfferWithPreview { manifest, name, to, preview: Box::new(preview.clone()) },
            (command, _) => command,
        }
    }

    /// Like [`transfers::offered_already`], but a request with a caption or thumbnails always makes a new offer.
    pub fn offered_already(&self, caller: &Caller, root: Root, to: Option<Recipient>) -> Option<EntryId> {
        transfers::offered_already(self.peer(), root, to).filter(|_| self.held_preview(caller).is_none())
    }
}

/// Returns `None` for an empty preview.
fn validate(preview: &Preview) -> Result<Option<OfferPreview>, ApiError> {
    let caption = normalize_text(&preview.caption)?.trim().to_owned();
    if caption.is_empty() && preview.thumbnails.is_empty() {
        return Ok(None);
    }
    let thumbnails = preview.thumbnails.iter().map(|it| (it.name.clone(), it.jpeg.clone())).collect();
    OfferPreview::new(caption, thumbnails)
        .map(Some)
        .map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))
}

pub(super) fn thumbnails(peer: &Peer, message: &str) -> Result<Reply, ApiError> {
    let id = find_message(peer, message)?;
    let preview = peer.log().offer_preview(peer.directory(), id).filter(|_| !view::is_blocked(peer, id));
    let preview = preview.unwrap_or_default();
    let view = |(name, jpeg): &(String, bytes::Bytes)| Thumbnail {
        name: sanitize_file_name(name.as_bytes()),
        jpeg: jpeg.clone(),
    };
    Ok(Reply::Thumbnails(preview.thumbnails().iter().map(view).collect()))
}
