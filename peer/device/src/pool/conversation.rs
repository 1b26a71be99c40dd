//! Handlers for requests that post, edit and search messages.

use rockpool_peer_core::mentions::mentioned_accounts;
use rockpool_peer_core::names::unix_lines;
use rockpool_peer_core::{Body, Command, Edit, EntryId, Peer, Reaction, StoredEntry, Text, WhisperContent};
use rockpool_text::fold;

use super::naming::{author_filter, find_message, find_reader};
use super::view;
use crate::api::{ApiError, ErrorCode, Event, LINE_BYTES_MAX, Remedy, Reply, Search};

/// The maximum number of log entries scanned per search request, so that a search does not delay messages.
const SEARCH_ENTRIES_MAX: usize = 500;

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

/// Searches the next batch of the history, newest first.
pub(super) fn search_history(peer: &Peer, search: &Search, now_ms: u64) -> Result<Reply, ApiError> {
    let gone = || ApiError::new(ErrorCode::NotFound, "the history has changed meanwhile: try again");
    let place = |text| peer.log().place(find_message(peer, text)?).ok_or_else(gone);
    let before = search.before.as_deref().map(place).transpose()?;
    let words: Vec<String> = search.words.iter().map(|word| fold(word)).collect();
    let is_by_author = author_filter(peer, search.from.as_deref());
    let matches = |id: &EntryId| {
        let text = || peer.message(*id).map(|message| fold(&message.text.text));
        is_by_author(id.device) && text().is_some_and(|text| words.iter().all(|word| text.contains(word)))
    };
    let (mut messages, mut bytes, mut last) = (Vec::new(), 0, None);
    for id in peer.log().before(before).take(SEARCH_ENTRIES_MAX) {
        last = Some(id);
        let found = Some(id).filter(matches).and_then(|id| view::message_by_id(peer, id, now_ms));
        let Some(found) = found.filter(|found| !search.mentions || found.marks.mentions_me) else { continue };
        bytes += serde_json::to_vec(&found).map_or(0, |text| text.len());
        messages.push(found);
        if bytes > LINE_BYTES_MAX / 2 {
            break;
        }
    }
    Ok(Reply::Found { messages, before: last.map(view::message_id) })
}
