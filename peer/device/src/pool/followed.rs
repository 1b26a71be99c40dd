//! Which of this device's offers may get a new version without another `send`.
//!
//! Sending gives consent to the bytes that were sent. Only `send --follow` extends it to what those paths hold later.
//! A path is followed for one offer at most, in whichever pool.

use std::path::Path;

use rockpool_peer_core::names::sanitize_path;
use rockpool_peer_core::{EntryId, Peer};
use rockpool_proto::PoolId;
use rockpool_trust::EntryPin;

use super::caller::{Caller, RequestHandle};
use super::open::OpenPool;
use crate::api::{ApiError, CaptionedOffer};
use crate::home::Home;
use crate::home::followed::{Following, Followings};

/// Of more versions, the first and the newest are remembered.
const VERSIONS_MAX: usize = 1_000;

pub(super) struct Followed {
    in_pool: Vec<Following>,
    pub(super) unheard: super::withdrawing::UnheardVersions,
    /// What other devices or the mailbox have last said of this device's chain, since the pool opened.
    is_chain_confirmed: bool,
    /// The requests to follow whose files are being hashed.
    requests: Vec<(RequestHandle, Following)>,
    /// The requests that may end an offer whose files wait in the mailbox.
    replacing: Vec<RequestHandle>,
    /// For each request to send, the offers that were followed when it came.
    followed_before: Vec<(RequestHandle, Vec<EntryId>)>,
}

impl Followed {
    pub(super) fn load(home: &Home, pool: PoolId) -> Result<Followed, ApiError> {
        Ok(Followed {
            in_pool: home.followings()?.remove(&pool.to_string()).unwrap_or_default(),
            is_chain_confirmed: false,
            unheard: Default::default(),
            requests: Vec::new(),
            replacing: Vec::new(),
            followed_before: Vec::new(),
        })
    }

    pub(super) fn hold_request(&mut self, offer: &CaptionedOffer, caller: &Caller) {
        self.requests.retain(|(request, _)| !request.is_finished());
        self.replacing.retain(|request| !request.is_finished());
        self.replacing.extend(offer.replace.then(|| caller.request_handle()));
        let following = Following {
            given_paths: offer.paths.clone(),
            exclude: offer.exclude.clone(),
            gitignore: offer.gitignore,
            portable: offer.portable,
            ..Following::default()
        };
        self.requests.extend(offer.follow.then(|| (caller.request_handle(), following)));
    }
}

impl Following {
    /// Ends following if it has a path at, above or below one of these. Returns the paths that it had.
    pub fn end_if_among(&mut self, sent: &[String]) -> Vec<String> {
        let overlaps =
            |own: &String| sent.iter().any(|it| Path::new(own).starts_with(it) || Path::new(it).starts_with(own));
        if self.paths.iter().any(overlaps) { std::mem::take(&mut self.paths) } else { Vec::new() }
    }

    fn version_ids(&self, peer: &Peer) -> impl Iterator<Item = EntryId> {
        self.versions.iter().filter_map(|version| find_version(peer, version))
    }

    fn open_version(&self, peer: &Peer) -> Option<EntryId> {
        find_version(peer, self.versions.last()?).filter(|id| !peer.log().is_withdrawn(peer.directory(), *id))
    }
}

fn membership(peer: &Peer) -> Option<u64> {
    peer.directory().member_of(peer.device_id()).map(|me| me.since_change)
}

/// Goes by the hash, since a rollback gives a counter to another entry.
fn find_version(peer: &Peer, (counter, hash): &(u64, String)) -> Option<EntryId> {
    let hash = hex::decode(hash).ok()?.try_into().ok()?;
    peer.log().find_pinned(EntryPin { device: peer.device_id(), counter: *counter, hash })
}

impl OpenPool {
    /// Tells the user of the following that has ended because the home was copied or restored.
    #[doc(hidden)]
    pub fn report_lapsed_followings(&mut self) {
        let mut ended = Vec::new();
        let changed = self
            .change_followings(|_, all| all.values_mut().flatten().for_each(|it| ended.append(&mut it.lapsed_paths)));
        if let Err(error) = changed {
            self.warn(error.message);
        }
        for path in ended.iter().map(|it| sanitize_path(it.as_bytes())) {
            self.warn(format!(
                "your offer of {path} is no longer followed, because this device's home was copied or restored"
            ));
        }
    }

    /// Returns whether followed offers may get versions. A snapshot of the disk may have undone their withdrawal, and only
    /// others can tell.
    #[doc(hidden)]
    pub fn may_make_versions(&mut self) -> bool {
        self.followed.is_chain_confirmed = self.peer().is_own_chain_whole().unwrap_or(self.followed.is_chain_confirmed);
        self.followed.is_chain_confirmed
    }

    /// Handles the end of an own offer. If the user has ended it here, it is not followed by now.
    #[doc(hidden)]
    pub fn on_own_offer_ended(&mut self, id: EntryId) {
        for path in self.unfollow(|it| it == id).iter().map(|it| sanitize_path(it.as_bytes())) {
            self.warn(format!(
                "{path} is no longer followed: its offer has expired, or was ended or replaced elsewhere or before a restore. \
                 To go on, send it again with --follow"
            ));
        }
        self.end_retracted_followings();
    }

    /// Ends the following whose newest version `is_ending`. Returns the paths that were followed.
    pub(super) fn unfollow(&mut self, is_ending: impl Fn(EntryId) -> bool) -> Vec<String> {
        let is_meant = |peer: &Peer, it: &Following| {
            !it.paths.is_empty() && it.versions.last().and_then(|it| find_version(peer, it)).is_some_and(&is_ending)
        };
        let (mut ended, pool) = (Vec::new(), self.pool.to_string());
        if self.followed.in_pool.iter().any(|it| is_meant(self.peer(), it))
            && let Err(error) = self.change_followings(|peer, all| {
                let meant = all.get_mut(&pool).into_iter().flatten().filter(|it| is_meant(peer, it));
                meant.for_each(|it| ended.append(&mut it.paths));
            })
        {
            self.warn(error.message);
        }
        ended
    }

    /// Ends all following of these resolved paths, since the caller now means something else by them. Returns the paths
    /// that the user should hear of.
    #[doc(hidden)]
    pub fn begin_sending(&mut self, paths: &[String], caller: &Caller) -> Result<Vec<String>, ApiError> {
        let before = (!caller.is_nobody()).then(|| (caller.request_handle(), self.followed_offers().collect()));
        self.followed.followed_before.retain(|(request, _)| !request.is_finished());
        self.followed.followed_before.extend(before);
        for (request, following) in &mut self.followed.requests {
            match request.belongs_to(caller) {
                true => following.paths = paths.to_vec(),
                false => _ = following.end_if_among(paths),
            }
        }
        let (mut ended, this_pool, follows) =
            (Vec::new(), self.pool.to_string(), self.wanted_following(caller).is_some());
        self.change_followings(|_, all| {
            for (pool, followings) in all {
                let goes_on = |path: &String| follows && *pool == this_pool && paths.contains(path);
                ended.extend(followings.iter_mut().flat_map(|it| it.end_if_among(paths)).filter(|it| !goes_on(it)));
            }
        })?;
        Ok(ended)
    }

    /// Ends the other pools' following of the resolved paths that a download writes, since it was not sent to their members.
    /// Returns the paths that were followed.
    #[doc(hidden)]
    pub fn end_followings_elsewhere(&mut self, written: impl FnOnce() -> Vec<String>) -> Result<Vec<String>, ApiError> {
        let (mut ended, this_pool, written) = (Vec::new(), self.pool.to_string(), std::cell::LazyCell::new(written));
        self.change_followings(|_, all| {
            let elsewhere = all.iter_mut().filter(|(pool, _)| **pool != this_pool).flat_map(|(_, it)| it);
            ended.extend(elsewhere.filter(|it| !it.paths.is_empty()).flat_map(|it| it.end_if_among(&written)));
        })?;
        Ok(ended)
    }

    /// Returns what the caller's request to send asks to follow.
    #[doc(hidden)]
    pub fn wanted_following(&self, caller: &Caller) -> Option<Following> {
        self.followed.requests.iter().find(|(request, _)| request.belongs_to(caller)).map(|(_, it)| it.clone())
    }

    #[doc(hidden)]
    pub fn asks_to_replace(&self, caller: &Caller) -> bool {
        self.followed.replacing.iter().any(|it| it.belongs_to(caller))
    }

    /// Returns whether the caller has said that its offer is a version of this one, or following would have made it one.
    pub(super) fn consents_to_replace(&self, caller: &Caller, id: EntryId) -> bool {
        self.asks_to_replace(caller)
            || self
                .followed
                .followed_before
                .iter()
                .any(|(request, offers)| request.belongs_to(caller) && offers.contains(&id))
    }

    /// Returns the open versions of the offers that are followed.
    #[doc(hidden)]
    pub fn followed_offers(&self) -> impl Iterator<Item = EntryId> {
        self.followed.in_pool.iter().filter(|it| !it.paths.is_empty()).filter_map(|it| it.open_version(self.peer()))
    }

    /// Returns the terms on which changes to the files of an own offer may go out.
    #[doc(hidden)]
    pub fn following(&self, id: EntryId) -> Option<&Following> {
        let following = self.followed.in_pool.iter().find(|it| {
            !it.paths.is_empty() && it.membership == membership(self.peer()) && it.open_version(self.peer()) == Some(id)
        })?;
        // Another process may have ended it.
        self.home.followings().ok()?.get(&self.pool.to_string())?.contains(following).then_some(following)
    }

    /// Records an own offer as the newest version, and forgets the followed offers that have ended.
    #[doc(hidden)]
    pub fn follow(&mut self, id: EntryId, mut following: Following) -> Result<(), ApiError> {
        let pool = self.pool.to_string();
        self.change_followings(|peer, all| {
            let in_pool = all.entry(pool).or_default();
            if let Some(earlier) = in_pool.iter().find(|it| it.open_version(peer) == Some(id)) {
                following.versions.clone_from(&earlier.versions);
            } else {
                following.versions.extend(peer.log().entry(id).map(|it| (id.counter, hex::encode(it.pin().hash))));
            }
            if following.versions.len() > VERSIONS_MAX {
                following.versions.remove(1);
            }
            in_pool.retain(|it| it.open_version(peer).is_some() && it.versions.first() != following.versions.first());
            in_pool.push(Following { membership: following.membership.or(membership(peer)), ..following });
        })
    }

    /// Withdraws a followed offer if an earlier version was retracted elsewhere. The log does not link whispered versions.
    /// This does not wait for the cluster: sharing must stop at once, and the files are here to be sent again.
    #[doc(hidden)]
    pub fn end_retracted_followings(&mut self) {
        let peer = self.peer();
        let is_retracted =
            |it: &&Following| it.version_ids(peer).any(|id| peer.log().is_retracted_by_others(peer.directory(), id));
        let open = self.followed.in_pool.iter().filter(is_retracted).filter_map(|it| it.open_version(peer));
        for id in Vec::from_iter(open.filter(|id| peer.serves_offer(*id))) {
            self.withdraw(id, Caller::nobody());
        }
    }

    /// Returns the versions that following has made after the first offer that `is_meant`.
    pub(super) fn followed_versions(&self, is_meant: impl Fn(EntryId) -> bool) -> Vec<EntryId> {
        let all = self.followed.in_pool.iter();
        all.flat_map(|it| it.version_ids(self.peer()).skip_while(|id| !is_meant(*id)).skip(1)).collect()
    }

    fn change_followings(&mut self, change: impl FnOnce(&Peer, &mut Followings)) -> Result<(), ApiError> {
        self.followed.in_pool.clear();
        let mut all = self.home.change_followings(|all| change(self.peer(), all))?;
        self.followed.in_pool = all.remove(&self.pool.to_string()).unwrap_or_default();
        Ok(())
    }
}
