//! Handlers for requests that post and edit messages.

use rockpool_peer_core::mentions::mentioned_accounts;
use rockpool_peer_core::names::unix_lines;
use rockpool_peer_core::{Body, Command, Edit, Peer, Reaction, StoredEntry, Text, WhisperContent};

use super::naming::{find_message, find_reader};
use super::view;
use crate::api::{ApiError, ErrorCode, Event, Remedy};

/// Normalizes message text: converts line endings to LF, and strips a BOM and trailing newlines. Rejects NUL.
pub(super) fn normalize_text(text: &str) -> Result<String, ApiError> {
    if text.contains('\0') {
        let error = ApiError::new(ErrorCode::Invalid, "a message cannot contain a NUL character");
        return Err(error.with_remedy(Remedy::SendAsFile, "; files are offered with: rockpool send"));
    }
    let text = unix_lines(text.strip_prefix('\u{feff}').unwrap_or(text));
    Ok(text.trim_end_matches('\n').to_owned())
}

/// Builds a message from typed text, resolving its mentions.
pub(super) fn build_text_message(peer: &Peer, typed: &str) -> Result<Text, ApiError> {
    Ok(Text { tagged: mentioned_accounts(peer.directory(), typed), ..normalize_text(typed)?.into() })
}

pub(super) fn whisper_command(peer: &Peer, to: &str, typed: &str) -> Result<Command, ApiError> {
    Ok(Command::Whisper { to: find_reader(peer, to)?, what: WhisperContent::Text(build_text_message(peer, typed)?) })
}

pub(super) fn reply_command(peer: &Peer, message: &str, typed: &str) -> Result<Command, ApiError> {
    let target = find_message(peer, message)?;
    // Refuse to reply to an unknown message: it may be a private whisper, and the reply would then go to the whole
    // pool.
    if peer.message(target).or_else(|| peer.offer_as_message(target)).is_none() {
        return Err(ApiError::new(ErrorCode::NotFound, format!("there is no message {message} to reply to")));
    }
    Ok(Command::Say(Text { reply_to: Some(target), ..build_text_message(peer, typed)? }))
}

pub(super) fn edit_command(peer: &Peer, message: &str, typed: &str) -> Result<Command, ApiError> {
    Ok(Command::Edit(Edit { target: find_message(peer, message)?, text: normalize_text(typed)? }))
}

pub(super) fn reaction_command(peer: &Peer, message: &str, sign: String, removed: bool) -> Result<Command, ApiError> {
    Ok(Command::React(Reaction { target: find_message(peer, message)?, sign, removed }))
}

/// Converts a new entry to the event that subscribers receive.
pub(super) fn entry_event(peer: &Peer, entry: &StoredEntry, now_ms: u64) -> Option<Event> {
    if view::is_blocked(peer, entry.id) {
        return None;
    }
    let said = if let Body::Whisper(whisper) = &entry.body { &whisper.said } else { &entry.body };
    match said {
        Body::Text(_) => view::message_view(peer, entry, now_ms).map(Event::Message),
        Body::FileOffer(offer) => Some(Event::Offer(view::offer_view(peer, entry.id, offer, now_ms))),
        Body::Edit(edit) => view::message_or_offer(peer, edit.target, now_ms).map(Event::Edited),
        Body::Reaction(reaction) => Some(Event::Reacted {
            message: Box::new(view::message_or_offer(peer, reaction.target, now_ms)?),
            by: view::device_view(peer, entry.id.device),
            sign: reaction.sign.clone(),
            removed: reaction.removed,
        }),
        _ => None,
    }
}
