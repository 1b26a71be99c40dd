//! Which of this device's offers may get a new version without another `send`.
//!
//! Sending gives consent to the bytes that were sent. Only `send --follow` extends it to what those files hold later.

use std::collections::BTreeSet;

use rockpool_peer_core::{EntryId, Root};
use rockpool_proto::PoolId;

use super::caller::{Caller, RequestHandle};
use super::offer_versions::later_versions;
use super::open::OpenPool;
use crate::api::ApiError;
use crate::home::Home;

pub(super) struct Followed {
    offers: BTreeSet<String>,
    /// The requests to follow whose files are being hashed.
    requests: Vec<RequestHandle>,
}

impl Followed {
    pub(super) fn load(home: &Home, pool: PoolId) -> Result<Followed, ApiError> {
        Ok(Followed { offers: home.followed_offers(pool)?, requests: Vec::new() })
    }

    pub(super) fn hold_request(&mut self, caller: &Caller) {
        self.requests.retain(|request| !request.is_finished());
        self.requests.push(caller.request_handle());
    }
}

impl OpenPool {
    /// Returns whether the caller's request to send asks for its files to be followed.
    #[doc(hidden)]
    pub fn wants_following(&self, caller: &Caller) -> bool {
        self.followed.requests.iter().any(|request| request.belongs_to(caller))
    }

    /// Returns whether changes to the files of an own offer may go out.
    #[doc(hidden)]
    pub fn is_followed(&self, id: EntryId) -> bool {
        self.followed_name(id).is_some_and(|name| self.followed.offers.contains(&name))
    }

    /// Records whether an own offer is followed, and forgets those that have ended.
    #[doc(hidden)]
    pub fn set_followed(&mut self, id: EntryId, is_followed: bool) -> Result<(), ApiError> {
        if self.is_followed(id) == is_followed {
            return Ok(());
        }
        let open = self.peer().offers().into_iter().map(|(open, _)| open);
        let followed = open.filter(|open| if *open == id { is_followed } else { self.is_followed(*open) });
        self.followed.offers = followed.filter_map(|id| self.followed_name(id)).collect();
        self.home.save_followed_offers(self.pool, self.followed.offers.clone())
    }

    /// Returns the versions that following has made of an offer, if it still goes on.
    pub(super) fn followed_versions(&self, offer: EntryId) -> Vec<EntryId> {
        let versions = Vec::from_iter(later_versions(self.peer(), offer));
        if versions.last().is_some_and(|last| self.is_followed(*last)) { versions } else { Vec::new() }
    }

    /// Names an offer by counter and content, since a rollback reuses the one, and other paths may have the other.
    fn followed_name(&self, id: EntryId) -> Option<String> {
        let root: Root = self.peer().log().offer(id).filter(|_| id.device == self.peer().device_id())?.manifest_root;
        Some(format!("{}:{root}", id.counter))
    }
}
