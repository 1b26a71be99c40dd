//! Parses and formats user-facing references to messages, members and devices: short ids, `name`, `name/device`.

use rockpool_peer_core::mentions::is_guest;
use rockpool_peer_core::{EntryId, Member, Peer, Recipient};
use rockpool_proto::DeviceId;
use rockpool_text::{best_matches, trim};

use crate::api::{ApiError, ErrorCode, Remedy};

/// The minimum number of device id digits in a short message id.
const ID_PREFIX_DIGITS_MIN: usize = 3;

/// Returns a short message id such as `3f9:12`, with a device prefix that is unique among the log's authors.
pub(super) fn short_message_id(peer: &Peer, id: EntryId) -> String {
    let number = |device: DeviceId| u128::from_be_bytes(device.0);
    let others = peer.log().have().filter(|(device, _)| *device != id.device);
    let shared = others.map(|(device, _)| (number(device) ^ number(id.device)).leading_zeros() as usize / 4).max();
    format!("{}:{}", &id.device.to_string()[..ID_PREFIX_DIGITS_MIN.max(shared.unwrap_or(0) + 1)], id.counter)
}

/// Resolves a short or full message id. A full id is accepted even if the entry is not in the log.
pub(super) fn find_message(peer: &Peer, text: &str) -> Result<EntryId, ApiError> {
    let id = find_shown_message(peer, text)?;
    if peer.log().ahead_of_chains().any(|it| it == id) && text.replacen(':', ".", 1).parse::<EntryId>().is_err() {
        let why = format!("message {text} has come ahead of earlier ones: try again once they have arrived");
        return Err(ApiError::new(ErrorCode::NotFound, why));
    }
    Ok(id)
}

/// Like [`find_message`], but also finds those that have come ahead of a long history.
pub(super) fn find_shown_message(peer: &Peer, text: &str) -> Result<EntryId, ApiError> {
    if let Ok(whole) = text.replacen(':', ".", 1).parse() {
        return Ok(whole);
    }
    let parts = text.split_once(':').and_then(|(device, counter)| Some((device, counter.parse().ok()?)));
    let Some((beginning, counter)) = parts else {
        let why = format!("{text:?} is not a message's id. It is shown after the time of each message, like 3f9:12");
        return Err(ApiError::new(ErrorCode::Invalid, why));
    };
    let beginning = beginning.to_ascii_lowercase();
    let ids = peer.log().have().map(|(device, _)| EntryId { device, counter });
    let ids = ids.filter(|id| peer.log().kind(*id).is_some());
    let ahead = peer.log().ahead_of_chains().filter(|id| id.counter == counter);
    let ids = ids.chain(ahead).filter(|id| id.device.to_string().starts_with(&beginning));
    exactly_one(ids, &format!("message {text}"))
        .map_err(|error| error.with_remedy(Remedy::CheckHistory, ": rockpool history shows the ids"))
}

fn exactly_one<T>(mut found: impl Iterator<Item = T>, what: &str) -> Result<T, ApiError> {
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one),
        (None, _) => Err(ApiError::new(ErrorCode::NotFound, format!("there is no {what}"))),
        _ => Err(ApiError::new(ErrorCode::Ambiguous, format!("there is more than one {what}"))),
    }
}

/// Finds a current or former member by login name, or a guest by a display name that no other current member has.
/// Former members count, so that a name never falls to somebody with a similar one because its owner has left.
pub(super) fn member_called<'a>(peer: &'a Peer, typed: &str) -> Option<&'a Member> {
    let (directory, typed) = (peer.directory(), trim(typed).trim_start_matches(['@', '＠']));
    let mut by_login = best_matches(typed, directory.members(), |member| &member.login_name);
    if !by_login.is_empty() {
        return by_login.pop().filter(|_| by_login.is_empty());
    }
    let current = directory.members().filter(|member| directory.belongs(member.account));
    let typed = rockpool_text::fold(typed);
    let mut shown = current.filter(|member| rockpool_text::fold(&member.display_name) == typed);
    shown.next().filter(|member| is_guest(member) && shown.next().is_none())
}

/// Resolves `bob` or `bob/phone` to a recipient.
pub(super) fn find_recipient(peer: &Peer, who: &str) -> Result<Recipient, ApiError> {
    let who = trim(who).trim_start_matches('@');
    let (name, device) = who.split_once('/').map_or((who, None), |(name, device)| (name, Some(device)));
    let named = member_called(peer, name).filter(|member| peer.directory().belongs(member.account));
    let member = exactly_one(named.into_iter(), &format!("member who logs in as {name}"))
        .map_err(|error| error.with_remedy(Remedy::CheckMembers, ": rockpool pool members POOL lists them"))?;
    let Some(wanted) = device else { return Ok(Recipient::Person(member.account)) };
    let used = || member.devices.iter().filter(|device| device.revoked_at_ms.is_none());
    let mut ids = Vec::from_iter(best_matches(wanted, used(), |it| &it.name).iter().map(|it| it.key.device_id()));
    let prefix = wanted.to_ascii_lowercase();
    let begins = |id: &DeviceId| prefix.len() >= ID_PREFIX_DIGITS_MIN && id.to_string().starts_with(&prefix);
    ids.extend(used().map(|device| device.key.device_id()).filter(begins));
    ids.dedup();
    let listed = Vec::from_iter(used().map(|it| format!("{} ({})", it.name, &it.key.device_id().to_string()[..8])));
    exactly_one(ids.into_iter().map(Recipient::Device), &format!("device {who}: {name} has {}", listed.join(", ")))
}

/// Finds the recipient of a whisper, and refuses one whose devices are all suspended.
pub(super) fn find_reader(peer: &Peer, who: &str) -> Result<Recipient, ApiError> {
    let to = find_recipient(peer, who)?;
    let devices = match to {
        Recipient::Device(device) => vec![device],
        Recipient::Person(account) => {
            let devices = peer.directory().members().filter(|it| it.account == account).flat_map(|it| &it.devices);
            devices.filter(|it| it.revoked_at_ms.is_none()).map(|it| it.key.device_id()).collect()
        }
    };
    if !devices.is_empty() && devices.iter().all(|device| peer.is_suspended(*device)) {
        let text = format!("nothing can be whispered to {} while they are suspended", trim(who));
        return Err(ApiError::new(ErrorCode::NotFound, text));
    }
    Ok(to)
}

/// Returns a test for whether a device belongs to the member called `from`. Without `from`, every device passes.
pub(super) fn author_filter<'a>(peer: &'a Peer, from: Option<&str>) -> impl Fn(DeviceId) -> bool + use<'a> {
    let wanted = from.map(|from| member_called(peer, from).map(|member| member.account));
    move |device| {
        let author = peer.directory().member_of(device).map(|member| member.account);
        wanted.is_none_or(|wanted| wanted.is_some() && wanted == author)
    }
}
