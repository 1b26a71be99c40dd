//! Groups whispers by the person with whom they were exchanged.

use rockpool_peer_core::{EntryId, Peer, Recipient};
use rockpool_proto::AccountId;

use super::naming::find_message;
use super::view;
use crate::api::{ApiError, MessageView, WhisperThread};

/// The most people that one reply lists.
const THREADS_MAX: usize = 200;

/// Returns the account on the other side of a whisper that this device can read.
fn partner(peer: &Peer, id: EntryId) -> Option<AccountId> {
    let account_of = |device| peer.directory().member_of(device).map(|member| member.account);
    match peer.log().whisper_info(id)?.to {
        _ if !peer.directory().same_account(id.device, peer.device_id()) => account_of(id.device),
        Recipient::Person(account) => Some(account),
        Recipient::Device(device) => account_of(device),
    }
}

/// Returns the whispers exchanged with a person before the message `before`, or all of them, newest first.
pub(super) fn whispers_with<'a>(
    peer: &'a Peer,
    person: &str,
    before: Option<&str>,
    now_ms: u64,
) -> Result<impl Iterator<Item = MessageView> + use<'a>, ApiError> {
    let account = view::find_present_or_former_member(peer, person)?;
    let before = before.map(|id| find_message(peer, id)).transpose()?.and_then(|id| peer.log().place(id));
    let whispers = peer.log().before(before).filter(move |id| partner(peer, *id) == Some(account));
    Ok(whispers.filter_map(move |id| view::message_by_id(peer, id, now_ms)))
}

/// Lists the people with whom whispers remain, the most recent first.
pub(super) fn threads(peer: &Peer, now_ms: u64) -> Vec<WhisperThread> {
    let mut threads: Vec<(AccountId, Option<u64>)> = Vec::new();
    for (id, account) in peer.log().before(None).filter_map(|id| Some((id, partner(peer, id)?))) {
        let is_received = !peer.directory().same_account(id.device, peer.device_id());
        let known = threads.iter().position(|(with, _)| *with == account);
        let adds_something = known.map_or(threads.len() < THREADS_MAX, |at| is_received && threads[at].1.is_none());
        if !adds_something || view::is_blocked(peer, id) {
            continue;
        }
        let Some(entry) = peer.log().entry(id).filter(|entry| !entry.is_dropped()) else { continue };
        let received_ms = is_received.then(|| entry.shown_ms(now_ms));
        match known {
            Some(at) => threads[at].1 = received_ms,
            None => threads.push((account, received_ms)),
        }
    }
    let view =
        |(account, received_ms)| WhisperThread { with: view::person_view(peer, account).login_name, received_ms };
    threads.into_iter().map(view).collect()
}
