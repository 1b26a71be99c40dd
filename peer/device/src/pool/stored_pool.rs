//! Reads a pool's history from the store without opening the pool: no cluster, login or membership is needed.

use std::collections::VecDeque;

use rockpool_peer_core::{
    Command, Config, DeviceKeys, Input, Kind, Output, Peer, Record, RestoredState, Secrets, Seed,
};
use rockpool_proto::{AccountId, PoolId};
use rockpool_seal::ExchangeSecret;
use rockpool_trust::AccountKeys;

use super::machine::{Machine, Pending};
use super::timeline::{RecentItems, Timeline};
use crate::api::queries::{Answer, Query};
use crate::api::{ApiError, MessageView, Reply, Search};
use crate::home::{DeviceSecret, Home, random};

/// A pool's stored history.
pub struct StoredPool {
    machine: Machine,
    recent: RecentItems,
}

/// What a pool's mailbox may lack of this device's.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct MailboxDues {
    pub has_retractions: bool,
    /// Only the cluster knows which of their files it still needs.
    pub has_offers: bool,
    pub has_oversized_offers: bool,
}

impl StoredPool {
    /// Loads a pool, and applies the retention rules and ledger commits that have come due since it was last open.
    /// `persist` must make the resulting records visible in `restored.view`, and need not store them.
    pub fn load(
        home: &Home,
        pool: PoolId,
        restored: RestoredState,
        mut persist: impl FnMut(&[Record]) -> Result<(), ApiError>,
    ) -> Result<StoredPool, ApiError> {
        // Without the device's keys, everything but whispers is still readable. Nothing is signed for the account.
        // A revoked device has erased its signing key, but still has the key that decrypts its whispers.
        let revoked = home.revoked_device()?;
        let exchange = revoked.as_ref().map_or_else(random, |revoked| Ok(*revoked.exchange))?;
        let unknown = DeviceSecret { signing: random()?, exchange };
        let secret = home.existing_device_secret()?.unwrap_or(unknown);
        let (account, exchange) =
            (AccountKeys::new(AccountId([0; 16]), &random()?), ExchangeSecret::new(secret.exchange));
        let secrets = home.has_ledger(pool)?.then_some(Secrets { account, exchange });
        let config =
            Config { pool, keys: DeviceKeys::from_secret(&secret.signing), seed: Seed::new(random()?), secrets };
        let reader = revoked.map_or(config.keys.device_id(), |revoked| revoked.device);
        let mut machine = Machine::reading_as(reader, config, restored);
        let keep = Input::Command(machine.register_command(Pending::Driver), Command::Keep(home.retention(pool)?));
        let ignore = Command::Ignore(home.ignored_people()?.by_account());
        let ignore = Input::Command(machine.register_command(Pending::Driver), ignore);
        let mut inputs = VecDeque::from([Input::Commits(home.commits(pool)?), keep, ignore]);
        while let Some(input) = inputs.pop_front().or_else(|| machine.is_due().then_some(Input::Timeout)) {
            machine.handle_input(input);
            while let Some(output) = machine.peer.poll_output() {
                if let Output::Persist { sequence, records } = output {
                    persist(&records)?;
                    inputs.push_back(Input::Persisted(sequence));
                }
            }
        }
        if home.is_account_deleted() {
            machine.peer.disregard_mailbox();
        }
        let now_ms = machine.now_ms();
        Ok(StoredPool { recent: RecentItems::read(&mut machine.peer, now_ms), machine })
    }

    /// Counts the messages, retractions and withdrawals that would be out of reach without these copies.
    #[doc(hidden)]
    pub fn into_undelivered_count(
        mut self,
        lost: rockpool_peer_core::LostCopies,
        admitted: Option<&[rockpool_proto::DeviceId]>,
    ) -> usize {
        if lost.on_own_devices {
            return self.peer().stranded_count(lost, admitted);
        }
        if lost.in_mailbox {
            self.machine.peer.disregard_mailbox();
        }
        super::delivery::undelivered_count(self.peer())
    }

    /// Returns `None` if the pool has no mailbox, or this device has written nothing.
    #[doc(hidden)]
    pub fn mailbox_dues(&self) -> Option<MailboxDues> {
        let (peer, me) = (self.peer(), self.peer().device_id());
        let ledger = peer
            .ledger()
            .filter(|it| it.mailbox_since().is_some() && peer.log().before(None).any(|id| id.device == me))?;
        let own = peer.offers().into_iter().filter(|(id, _)| id.device == me && ledger.mailbox_files_since().is_some());
        let largest = own.map(|(_, offer)| offer.size_bytes).max();
        Some(MailboxDues {
            has_retractions: peer.unmailed_retractions() > 0,
            has_offers: largest.is_some(),
            has_oversized_offers: largest > Some(rockpool_proto::limits::PARCEL_OFFER_BYTES_MAX),
        })
    }

    /// Returns the name in the pool's ledger, if it has one.
    pub fn name(&self) -> Option<&str> {
        self.peer().ledger().map(|ledger| ledger.current_name()).filter(|name| !name.is_empty())
    }

    /// Counts the offers to the whole pool, including those that have ended.
    #[doc(hidden)]
    pub fn offer_count(&self) -> usize {
        self.peer().log().count(Kind::FileOffer)
    }

    /// Counts the messages to the whole pool, including retracted ones.
    pub fn message_count(&self) -> usize {
        self.peer().log().count(Kind::Text)
    }

    /// Returns the last `limit` messages before the message `before`, or overall, oldest first.
    pub fn history(&self, limit: usize, before: Option<&str>) -> Result<Vec<MessageView>, ApiError> {
        let mut messages = Vec::from_iter(self.timeline().messages_before(before)?.take(limit));
        messages.reverse();
        Ok(messages)
    }

    /// Searches the next batch of the history, as [`Request::Search`](crate::api::Request::Search) does.
    pub fn search(&self, search: &Search) -> Result<Reply, ApiError> {
        self.timeline().search(search)
    }

    /// Returns the matching offers, oldest first, as [`Request::PastOffers`](crate::api::Request::PastOffers) does.
    pub fn past_offers(&self, words: &[String], from: Option<&str>) -> Vec<crate::api::PastOffer> {
        let mut found = Vec::from_iter(self.timeline().past_offers(words, from));
        found.reverse();
        found
    }

    #[doc(hidden)]
    pub fn query(&self, query: &Query) -> Result<Answer, ApiError> {
        super::queries::answer(self.timeline(), query)
    }

    fn timeline(&self) -> Timeline<'_> {
        Timeline { peer: self.peer(), recent: &self.recent, now_ms: self.machine.now_ms() }
    }

    fn peer(&self) -> &Peer {
        &self.machine.peer
    }
}
