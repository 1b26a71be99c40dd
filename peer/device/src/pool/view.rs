//! Converts devices, messages and offers to their local API views.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_peer_core::names::{sanitize_file_name, sanitize_for_display};
use rockpool_peer_core::{self as core, EntryId, FileOffer, Ignore, Kind, Message, Peer, Recipient, Root, StoredEntry};
use rockpool_proto::{AccountId, DeviceId};

use super::naming::short_message_id;
use crate::api::{ApiError, DeviceView, ErrorCode, MessageView, OfferView, PersonView};
use crate::api::{DeliveryState, DeliveryView, MessageMetadata, MessageRef, OfferMetadata, ReactionView};

/// The maximum number of members named per reaction.
const REACTORS_NAMED_MAX: usize = 5;
/// The maximum number of members named as having or having read a message.
const READERS_NAMED_MAX: usize = 5;

/// Returns the first items that fit in half an API reply line, and at least one.
pub(super) fn first_that_fit<T: serde::Serialize>(items: impl Iterator<Item = T>) -> Vec<T> {
    let (mut bytes, mut listed) = (0, Vec::new());
    for item in items {
        bytes += serde_json::to_vec(&item).map_or(0, |text| text.len());
        if bytes > crate::api::LINE_BYTES_MAX / 2 && !listed.is_empty() {
            break;
        }
        listed.push(item);
    }
    listed
}

/// Formats an entry id as the API's message id.
pub(super) fn message_id(id: EntryId) -> String {
    format!("{}:{}", id.device, id.counter)
}

/// Returns a device's view, with its own and its account's names disambiguated from look-alikes.
pub(super) fn device_view(peer: &Peer, id: DeviceId) -> DeviceView {
    let directory = peer.directory();
    DeviceView {
        device_id: id.to_string(),
        device: directory.name_of(id).unwrap_or_else(|| id.to_string()[..8].to_owned()),
        author: directory.author_of(id).unwrap_or_else(|| "somebody unknown".into()),
        this_device: id == peer.device_id(),
    }
}

/// Returns the view of an entry's device, with a mark if the entry is doubtful.
pub(super) fn author_view(peer: &Peer, id: EntryId) -> DeviceView {
    let mut view = device_view(peer, id.device);
    view.author += peer.log().author_mark(peer.directory(), id);
    view
}

/// Returns the view of a current or former member.
pub(super) fn person_view(peer: &Peer, account: AccountId) -> PersonView {
    let member = peer.directory().members().find(|member| member.account == account);
    let name = |name: Option<&str>| sanitize_for_display(name.unwrap_or("somebody unknown"));
    PersonView {
        login_name: name(member.map(|member| member.login_name.as_str())),
        name: name(member.map(|member| member.display_name.as_str())),
    }
}

/// Finds a current member by login name, or a guest by display name.
pub(super) fn find_member(peer: &Peer, name: &str) -> Result<AccountId, ApiError> {
    let member = super::naming::member_called(peer, name).filter(|member| peer.directory().belongs(member.account));
    member.map(|member| member.account).ok_or_else(|| {
        let text = format!("no member of the pool has the login name {name}");
        ApiError::new(ErrorCode::NotFound, text)
    })
}

/// Finds a member by login name, or else a former member.
pub(super) fn find_present_or_former_member(peer: &Peer, name: &str) -> Result<AccountId, ApiError> {
    super::naming::member_called(peer, name).map_or_else(|| find_member(peer, name), |member| Ok(member.account))
}

/// Returns whether this device has blocked an entry's author.
pub(super) fn is_blocked(peer: &Peer, id: EntryId) -> bool {
    peer.ignores(id.device) == Some(Ignore::Blocked)
}

/// Returns a chat message's view, or `None` for other entry kinds, a blocked author, and a text that has not arrived.
pub(super) fn message_view(peer: &Peer, entry: &StoredEntry, now_ms: u64) -> Option<MessageView> {
    if is_blocked(peer, entry.id) {
        return None;
    }
    let retracted = peer.log().is_retracted(peer.directory(), entry.id)
        || peer.log().was_deleted_by_moderator(peer.directory(), entry.id);
    let said = match retracted {
        true => (entry.kind == Kind::Text).then(Message::default)?,
        false => peer.log().message(peer.directory(), entry)?,
    };
    Some(MessageView {
        id: message_id(entry.id),
        from: author_view(peer, entry.id),
        at_ms: entry.shown_ms(now_ms),
        retracted,
        marks: Box::new(message_metadata(peer, entry.id, &said)),
        text: said.text.text,
        gap_before: peer.has_gap_before(entry),
    })
}

/// Looks up a message in the log and returns its view.
pub(super) fn message_by_id(peer: &Peer, id: EntryId, now_ms: u64) -> Option<MessageView> {
    message_view(peer, &*peer.log().entry(id)?, now_ms)
}

/// Like [`message_by_id`], but also returns a file offer, as a message whose text is the offer's name or its edited caption.
pub(super) fn message_or_offer(peer: &Peer, id: EntryId, now_ms: u64) -> Option<MessageView> {
    message_by_id(peer, id, now_ms).or_else(|| {
        let said = peer.offer_as_message(id).filter(|_| !is_blocked(peer, id))?;
        Some(MessageView {
            id: message_id(id),
            from: author_view(peer, id),
            at_ms: peer.log().entry(id)?.shown_ms(now_ms),
            retracted: false,
            marks: Box::new(message_metadata(peer, id, &said)),
            text: if said.edited { said.text.text } else { sanitize_file_name(peer.log().offer(id)?.name.as_bytes()) },
            gap_before: false,
        })
    })
}

/// Adds the `@names` that mention nobody.
pub(super) fn note_unmatched(peer: &Peer, id: EntryId, mut view: MessageView) -> MessageView {
    let tagged = peer.message(id).map(|message| message.text.tagged).unwrap_or_default();
    view.marks.unmatched_mentions = core::mentions::unmatched_names(peer.directory(), &view.text, &tagged);
    view
}

fn offer_metadata(peer: &Peer, id: EntryId) -> OfferMetadata {
    let mut said = peer.offer_as_message(id).unwrap_or_default();
    let preview = peer.log().offer_preview(peer.directory(), id).unwrap_or_default();
    // As in a text, an edit mentions nobody.
    said.text.tagged = core::mentions::mentioned_accounts(peer.directory(), preview.caption());
    let MessageMetadata { short_id, reactions, muted, mentions, mentions_me, edited, delivery, .. } =
        message_metadata(peer, id, &said);
    let (message, caption, thumbnails) = (message_id(id), said.text.text, preview.thumbnails().len());
    let mailbox_files =
        peer.mailed_state(id).or(peer.is_in_mailbox(id).then_some(core::MailedState::Held)).map(Into::into);
    OfferMetadata {
        message,
        short_id,
        caption,
        thumbnails,
        reactions,
        muted,
        mentions,
        mentions_me,
        edited,
        delivery,
        mailbox_files,
        also_public: None,
        asks_mailbox: peer.may_request_by_mailbox(id).then_some(true),
    }
}

fn message_metadata(peer: &Peer, id: EntryId, message: &Message) -> MessageMetadata {
    let login = |account: &AccountId| person_view(peer, *account).login_name;
    let me = peer.directory().member_of(peer.device_id());
    let reactions = message.reactions.iter().map(|(sign, people)| ReactionView {
        sign: sign.clone(),
        count: people.len(),
        by: people.iter().take(REACTORS_NAMED_MAX).map(login).collect(),
    });
    MessageMetadata {
        short_id: short_message_id(peer, id),
        whispered_to: message.to.map(|to| format_recipient(peer, to)),
        reply_to: message
            .text
            .reply_to
            .map(|id| MessageRef { id: message_id(id), short_id: short_message_id(peer, id) }),
        mentions: message.text.tagged.iter().map(login).collect(),
        unmatched_mentions: Vec::new(),
        mentions_me: me.is_some_and(|me| message.text.tagged.contains(&me.account)),
        edited: message.edited,
        reactions: reactions.collect(),
        delivery: delivery_view(peer, id),
        edited_since_announced: message.edited && peer.is_announced(id),
        muted: peer.ignores(id.device).is_some(),
    }
}

pub(super) fn delivery_view(peer: &Peer, id: EntryId) -> Option<DeliveryView> {
    let delivery = peer.delivery(id)?;
    let people = |least: core::DeliveryState| {
        let devices = delivery.devices.iter().filter(|(_, state)| *state >= least);
        let owners = devices.filter_map(|(device, _)| peer.directory().member_of(*device));
        let names = BTreeSet::from_iter(owners.map(|owner| owner.login_name.as_str()));
        (names.len(), names.into_iter().take(READERS_NAMED_MAX).map(sanitize_for_display).collect())
    };
    let ((delivered, delivered_to), (read, read_by)) =
        (people(core::DeliveryState::Delivered), people(core::DeliveryState::Read));
    let (state, in_mailbox) = (delivery_state(delivery.state), delivery.state == core::DeliveryState::InMailbox);
    Some(DeliveryView { state, in_mailbox, delivered, read, delivered_to, read_by })
}

pub(super) fn delivery_state(state: core::DeliveryState) -> DeliveryState {
    match state {
        core::DeliveryState::Local => DeliveryState::Local,
        core::DeliveryState::Delivered => DeliveryState::Delivered,
        core::DeliveryState::Read => DeliveryState::Read,
        _ => DeliveryState::Sent,
    }
}

/// Formats a recipient as `bob` or `bob/phone`.
fn format_recipient(peer: &Peer, to: Recipient) -> String {
    match to {
        Recipient::Person(account) => person_view(peer, account).login_name,
        Recipient::Device(id) => {
            let owner = peer.directory().member_of(id).map(|owner| person_view(peer, owner.account).login_name);
            format!("{}/{}", owner.unwrap_or_default(), device_view(peer, id).device)
        }
    }
}

pub(super) fn offer_view(peer: &Peer, id: EntryId, offer: &FileOffer, now_ms: u64) -> OfferView {
    let is_public = |id| peer.log().whisper_info(id).is_none();
    let also_public = !is_public(id) && peer.open_offers_of(offer.manifest_root).any(is_public);
    let readers_copies = if also_public { peer.seeders_of_offer(id) } else { 0 };
    OfferView {
        id: offer.manifest_root.to_string(),
        name: sanitize_file_name(offer.name.as_bytes()),
        files: u64::from(offer.file_count),
        bytes: offer.size_bytes,
        from: author_view(peer, id),
        whispered_to: peer.log().whisper_info(id).map(|heard| format_recipient(peer, heard.to)),
        seeders: peer.seeders_in_reach(offer.manifest_root).max(readers_copies),
        at_ms: peer.log().entry(id).map_or(0, |entry| entry.shown_ms(now_ms)),
        marks: Box::new(OfferMetadata { also_public: also_public.then_some(true), ..offer_metadata(peer, id) }),
    }
}

/// Returns the open file offers, one per manifest root: this device's own offer if there is one, otherwise the newest.
pub fn open_offers(peer: &Peer) -> Vec<(EntryId, &FileOffer)> {
    one_per_root(peer, peer.offers(), |id| !is_unavailable(peer, id))
}

/// Returns whether an offer comes from an absent browser tab, and neither this device nor a linked one has its files.
pub(super) fn is_unavailable(peer: &Peer, id: EntryId) -> bool {
    // A link can outlast its device's presence, and the author would then count as a seeder.
    let has_holder = |offer: &FileOffer| {
        peer.seeders_in_reach(offer.manifest_root) > usize::from(peer.linked().any(|device| device == id.device))
    };
    peer.has_lapsed(id) && !peer.log().offer(id).is_some_and(has_holder)
}

/// Finds the offer to download. A full id, which resumed downloads use, also matches the offer of a browser tab that
/// has left: the tab may return, and other devices may have all the data.
pub fn find_offer_to_get<'a>(peer: &'a Peer, id: &str) -> Result<(EntryId, &'a FileOffer), ApiError> {
    let lapsed = || one_per_root(peer, offers_with_id(peer, id)?, |_| true).pop();
    find_offer(peer, id).or_else(|error| lapsed().ok_or(error))
}

/// Returns the open offers of one content, oldest first, if `id` is a full id.
fn offers_with_id<'a>(peer: &'a Peer, id: &str) -> Option<Vec<(EntryId, &'a FileOffer)>> {
    let ids = peer.open_offers_of(super::transfers::parse_root(id).ok()?);
    let mut offers = Vec::from_iter(ids.filter_map(|id| Some((id, peer.log().offer(id)?))));
    offers.sort_by_key(|(id, _)| peer.log().place(*id));
    Some(offers)
}

fn one_per_root<'a>(
    peer: &Peer,
    all: Vec<(EntryId, &'a FileOffer)>,
    counts: impl Fn(EntryId) -> bool,
) -> Vec<(EntryId, &'a FileOffer)> {
    let (mut offers, mut positions) = (Vec::<(EntryId, &FileOffer)>::new(), BTreeMap::new());
    let recipient = |id| peer.log().whisper_info(id).map(|whisper| whisper.to);
    let is_shown = |id| counts(id) && !is_blocked(peer, id) && !peer.log().awaits_expiry(id);
    for (id, offer) in all.into_iter().filter(|(id, _)| is_shown(*id)) {
        let position = *positions.entry(offer.manifest_root).or_insert(offers.len());
        match offers.get_mut(position) {
            // Offering the same files to the same people again replaces the caption.
            Some(known) if known.0.device == id.device && recipient(known.0) == recipient(id) => *known = (id, offer),
            Some(known) if known.0.device == peer.device_id() => {}
            // A pool-wide offer must not replace a private (whispered) offer of the same content, because files fetched
            // through a pool-wide offer are seeded to others.
            Some(known)
                if id.device != peer.device_id()
                    && peer.log().whisper_info(known.0).is_some()
                    && peer.log().whisper_info(id).is_none() => {}
            Some(known) => *known = (id, offer),
            None => offers.push((id, offer)),
        }
    }
    offers
}

/// Finds the one open offer whose id has the given prefix, or that has this name if it could not be an id.
pub fn find_offer<'a>(peer: &'a Peer, beginning: &str) -> Result<(EntryId, &'a FileOffer), ApiError> {
    if !beginning.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        match rockpool_text::best_matches(beginning.trim_end_matches('/'), open_offers(peer), |(_, it)| &it.name)[..] {
            [] => {}
            [only] => return Ok(only),
            _ => {
                return Err(ApiError::new(
                    ErrorCode::Ambiguous,
                    format!("several offers are called {beginning:?}: give the id"),
                ));
            }
        }
    }
    let wanted = beginning.to_ascii_lowercase();
    let mut matching = offers_with_id(peer, &wanted).unwrap_or_else(|| peer.offers());
    matching.retain(|(_, offer)| offer.manifest_root.to_string().starts_with(&wanted));
    let mut matching = one_per_root(peer, matching, |id| !is_unavailable(peer, id));
    match (matching.len(), wanted.is_empty()) {
        (1, false) => Ok(matching.remove(0)),
        (0, _) | (_, true) => {
            let mut text = format!("no offer has an id that begins with {beginning:?}");
            if open_offers(peer).iter().any(|(_, it)| it.name == beginning) {
                text += &format!(". For the offer of that name, write {beginning}/");
            } else if peer.log().ahead_of_chains().next().is_some() {
                text += ". The newest offers can be fetched once the earlier messages have arrived";
            }
            Err(ApiError::new(ErrorCode::NotFound, text))
        }
        (count, _) => Err(ApiError::new(
            ErrorCode::Ambiguous,
            format!("{count} offers have an id that begins with {beginning:?}: give more of it"),
        )),
    }
}

/// Returns this device's entries that offer the given content.
pub fn own_offers_of(peer: &Peer, root: Root) -> Vec<EntryId> {
    peer.open_offers_of(root).filter(|id| id.device == peer.device_id()).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use prost::Message as _;
    use rockpool_peer_core::entry::{Header, HybridTime};
    use rockpool_peer_core::{Body, Config, DeviceKeys, Now, RestoredState, Seed, Table, Time, View};
    use rockpool_proto::PoolId;

    use super::*;
    use crate::pool::timeline::{RecentItems, Timeline};

    /// Records of the message log, in order.
    #[derive(Debug)]
    struct Records(Vec<(Table, Vec<u8>, Vec<u8>)>);

    impl View for Records {
        fn scan(&self, table: Table, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
            for (of, key, value) in &self.0 {
                if table == *of && key.as_slice() >= from && !take(key, value) {
                    return;
                }
            }
        }
    }

    fn peer_with_entries(entries: &[StoredEntry]) -> Peer {
        let record = |entry: &StoredEntry| {
            let key = [entry.id.device.as_bytes().as_slice(), &entry.id.counter.to_be_bytes()].concat();
            if entry.id.counter > entries.len() as u64 {
                return (Table::Bodies, [b"recent entries//", &key[..]].concat(), entry.to_wire().encode_to_vec());
            }
            // The record's first byte says whether the body is inline or dropped.
            let place = if entry.is_dropped() { 2 } else { 0 };
            (Table::Entries, key, [vec![place], entry.to_wire().encode_to_vec()].concat())
        };
        let view = Arc::new(Records(entries.iter().map(record).collect()));
        let keys = DeviceKeys::from_secret(&[2; 32]);
        let config = Config { pool: PoolId([1; 16]), keys, seed: Seed::new([3; 32]), secrets: None };
        Peer::new(Now { time: Time(0), wall_ms: 9 }, config, RestoredState { view, ..RestoredState::default() })
    }

    #[test]
    fn entries_ahead_of_their_chain_are_listed_and_searched_and_amend_earlier_ones() {
        let (author, mut previous) = (DeviceKeys::from_secret(&[1; 32]), None);
        let id = |counter| EntryId { device: author.device_id(), counter };
        let edit = Body::Edit(rockpool_peer_core::Edit { target: id(2), text: "fixed".into() });
        let [oops, typo, newest] = ["oops", "typo", "newest"].map(|text| Body::Text(text.into()));
        let entries =
            [(1, oops), (2, typo), (50, Body::Retract(id(1))), (51, edit), (52, newest)].map(|(counter, body)| {
                let header = Header { previous, time: HybridTime { ms: counter, counter: 0 }, ..Header::default() };
                let entry = StoredEntry::write(&author, PoolId([1; 16]), counter, header, body);
                previous = Some(entry.hash());
                entry
            });
        let mut peer = peer_with_entries(&entries);
        let timeline = Timeline { recent: &RecentItems::read(&mut peer, 99), peer: &peer, now_ms: 99 };
        let shown = Vec::from_iter(timeline.messages_before(None).unwrap());
        let marks = Vec::from_iter(shown.iter().map(|it| (&it.text[..], it.gap_before, it.retracted)));
        assert_eq!(marks, [("newest", true, false), ("fixed", false, false), ("", false, true)]);
        let found = timeline.search(&Default::default()).unwrap();
        assert!(matches!(found, crate::api::Reply::Found { messages, .. } if messages == shown[..2]));
    }

    #[test]
    fn message_with_missing_body_is_not_shown_as_retracted() {
        let author = DeviceKeys::from_secret(&[1; 32]);
        let write = |counter, previous, body| {
            let header = Header { previous, time: HybridTime { ms: counter, counter: 0 }, ..Header::default() };
            StoredEntry::write(&author, PoolId([1; 16]), counter, header, body)
        };
        let said = write(1, None, Body::Text("hello".into())).without_body();
        let retract = write(2, Some(said.hash()), Body::Retract(said.id));
        let shown = |entries: &[StoredEntry]| {
            let (peer, recent) = (&peer_with_entries(entries), &Default::default());
            Vec::from_iter(Timeline { peer, recent, now_ms: 9 }.messages_before(None).unwrap())
        };
        assert!(shown(std::slice::from_ref(&said)).is_empty());
        assert!(matches!(shown(&[said, retract]).as_slice(), [message] if message.retracted));
    }
}
