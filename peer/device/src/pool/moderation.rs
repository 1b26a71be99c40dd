//! Handlers for blocking, muting and the pool's moderation switch.

use rockpool_peer_core::{Command, Peer};

use super::caller::Caller;
use super::machine::Pending;
use super::open::OpenPool;
use super::view;
use crate::api::{ApiError, ErrorCode, ModerationRequest, ModerationView, Reply};
use crate::home::ignored::{IgnoredPeople, People};

/// The most people on one list, so that a reply fits in a line.
const PEOPLE_MAX: usize = 2_000;

impl OpenPool {
    pub(super) fn handle_moderation_request(&mut self, request: ModerationRequest, caller: Caller) {
        let changed = match request {
            ModerationRequest::Show => Ok(()),
            ModerationRequest::Block { person, on } => self.change_ignored(|it| &mut it.blocked, &person, on),
            ModerationRequest::Mute { person, on } => self.change_ignored(|it| &mut it.muted, &person, on),
            ModerationRequest::AdminsDelete { on } => {
                return self.submit_command(Command::SetModeration(on), Pending::Moderation(caller));
            }
        };
        caller.answer(changed.and_then(|()| self.moderation_reply()));
    }

    pub(super) fn moderation_reply(&self) -> Result<Reply, ApiError> {
        let (people, peer) = (self.ignored_people()?, self.peer());
        let names = |people: People| {
            let mut names = Vec::from_iter(people.into_values());
            names.sort();
            names
        };
        Ok(Reply::Moderation(ModerationView {
            blocked: names(people.blocked),
            muted: names(people.muted),
            admins_delete: peer.log().is_moderation_on(peer.directory()),
        }))
    }

    fn change_ignored(
        &mut self,
        list: fn(&mut IgnoredPeople) -> &mut People,
        person: &str,
        on: bool,
    ) -> Result<(), ApiError> {
        self.store_received_settings()?;
        let mut people = self.home.ignored_people()?;
        change_list(self.peer(), list(&mut people), person.trim().trim_start_matches('@'), on)?;
        let now_ms = self.shared_now_ms();
        self.home.change_shared_settings(now_ms, (self.home.privacy()?, people.clone()), || {
            self.home.save_ignored_people(people)
        })?;
        self.share_settings();
        self.apply_ignored()
    }
}

fn change_list(peer: &Peer, list: &mut People, person: &str, on: bool) -> Result<(), ApiError> {
    let before = list.len();
    // The person may have left, or be in another pool.
    list.retain(|_, name| on || rockpool_text::caseless(name) != rockpool_text::caseless(person));
    if list.len() < before {
        return Ok(());
    }
    let account = view::find_present_or_former_member(peer, person)?;
    if !on {
        list.remove(&account.to_string());
    } else if peer.directory().member_of(peer.device_id()).is_some_and(|me| me.account == account) {
        return Err(ApiError::new(ErrorCode::Invalid, "that is your own account"));
    } else if list.len() >= PEOPLE_MAX {
        return Err(ApiError::new(ErrorCode::Limit, format!("the list has {PEOPLE_MAX} people: take one off first")));
    } else {
        list.insert(account.to_string(), view::person_view(peer, account).login_name);
    }
    Ok(())
}
