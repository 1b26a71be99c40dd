//! Converts proposals between the ledger's ids and user-facing names.

use rockpool_peer_core::{Body, Kind, Peer};
use rockpool_proto::Epoch;
use rockpool_trust::{EntryPin, Motion, Outcome, Role};

use super::view;
use crate::api::{ApiError, ErrorCode, MotionText, ProposalView, Remedy};

const ROLE_NAMES: [(Role, &str); 3] = [(Role::Member, "member"), (Role::Admin, "admin"), (Role::Owner, "owner")];
/// The maximum number of proposals per reply.
const PROPOSALS_PER_REPLY_MAX: usize = 200;
/// The length of the message excerpt shown with a proposal.
const EXCERPT_CHARS_MAX: usize = 200;

/// Resolves the names and message ids in a motion.
pub(super) fn resolve_motion(peer: &Peer, text: &MotionText) -> Result<Motion, ApiError> {
    // Former members can be banned and pardoned too.
    let find = |name: &str| {
        let known = super::naming::member_called(peer, name);
        known.map_or_else(|| view::find_member(peer, name), |member| Ok(member.account))
    };
    let is_subject = |kind: Kind| {
        if matches!(text, MotionText::Announce { .. }) { kind == Kind::Text } else { !kind.is_control_entry() }
    };
    let pin = |id: &str| {
        let entry = super::naming::find_message(peer, id).ok().and_then(|id| peer.log().entry(id));
        if entry.as_ref().is_some_and(|it| it.kind == Kind::FileOffer && !is_subject(it.kind)) {
            return Err(ApiError::new(ErrorCode::NotFound, "only a text can be an announcement, and that is an offer"));
        }
        let pin = entry.filter(|entry| is_subject(entry.kind) && !entry.is_dropped()).map(|entry| entry.pin());
        pin.ok_or_else(|| {
            ApiError::new(ErrorCode::NotFound, "there is no such public message")
                .with_remedy(Remedy::CheckHistory, " (see: rockpool history)")
        })
    };
    Ok(match text {
        MotionText::Ban { person } => Motion::Ban(find(person)?),
        MotionText::Pardon { person } => Motion::Pardon(find(person)?),
        MotionText::Role { person, role } => {
            let unknown = || ApiError::new(ErrorCode::Invalid, "a role is owner, admin or member");
            Motion::SetRole(find(person)?, ROLE_NAMES.iter().find(|(_, word)| word == role).ok_or_else(unknown)?.0)
        }
        MotionText::Retract { message } => Motion::Retract(pin(message)?),
        MotionText::Announce { message } => Motion::Announce(pin(message)?),
    })
}

pub(super) fn proposal_view(peer: &Peer, number: Epoch, now_ms: u64) -> Option<ProposalView> {
    let proposal = peer.ledger()?.proposals().get(&number)?;
    let name = |account| view::person_view(peer, account).login_name;
    let (motion, words) = match proposal.motion {
        Motion::Ban(account) => (MotionText::Ban { person: name(account) }, None),
        Motion::Pardon(account) => (MotionText::Pardon { person: name(account) }, None),
        Motion::SetRole(account, role) => {
            let role = ROLE_NAMES.iter().find(|(known, _)| *known == role)?.1.into();
            (MotionText::Role { person: name(account), role }, None)
        }
        Motion::Retract(pin) => {
            (MotionText::Retract { message: view::message_id(pin.into()) }, message_excerpt(peer, pin))
        }
        Motion::Announce(pin) => {
            (MotionText::Announce { message: view::message_id(pin.into()) }, message_excerpt(peer, pin))
        }
    };
    let outcome = match proposal.outcome(now_ms) {
        Outcome::Open => "open",
        Outcome::Passed => "passed",
        Outcome::Rejected => "rejected",
        Outcome::Expired => "expired",
    };
    let me = peer.directory().member_of(peer.device_id());
    Some(ProposalView {
        number: number.0,
        by: name(proposal.by),
        motion,
        words,
        outcome: outcome.into(),
        yes: proposal.count(true),
        no: proposal.count(false),
        majority: proposal.majority(),
        electorate: proposal.electorate,
        my_vote: me.and_then(|me| proposal.votes.get(&me.account).copied()),
        closes_at_ms: proposal.closes_at_ms,
    })
}

/// Returns whether a proposal concerns a message that this device lacks or has in another version. In that case the
/// user cannot see what they would approve.
pub(super) fn lacks_proposed_message(peer: &Peer, number: Epoch) -> bool {
    match peer.ledger().and_then(|ledger| ledger.proposals().get(&number)).map(|proposal| proposal.motion) {
        Some(Motion::Retract(pin) | Motion::Announce(pin)) => {
            peer.log().entry(pin.into()).is_none_or(|entry| entry.pin() != pin)
        }
        _ => false,
    }
}

fn message_excerpt(peer: &Peer, pin: EntryPin) -> Option<String> {
    let entry = peer.log().entry(pin.into()).filter(|entry| entry.pin() == pin)?;
    let Body::Text(text) = &entry.body else { return None };
    Some(text.text.chars().take(EXCERPT_CHARS_MAX).collect())
}

pub(super) fn recent_proposal_views(peer: &Peer, now_ms: u64) -> Vec<ProposalView> {
    let newest = peer
        .ledger()
        .into_iter()
        .flat_map(|ledger| ledger.proposals().keys().rev().take(PROPOSALS_PER_REPLY_MAX).rev());
    newest.filter_map(|number| proposal_view(peer, *number, now_ms)).collect()
}
