//! The pools on this device's disk: reading, listing and erasing them without the cluster, a login or membership.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use rockpool_device::operations::pools::stored_new_name;
use rockpool_device::pool::StoredPool;
use rockpool_peer_core::{Member, RestoredState};
use rockpool_proto::PoolId;
use serde::Serialize;

use super::known_pools::id_bytes;
use super::stranded;
use super::{Context, confirm, print};
use crate::api::queries::{Answer, Query};
use crate::api::{ApiError, ErrorCode, Reply, Request, Search};
use crate::home::{DaemonLock, HomeFolder};
use crate::local_client::{DAEMON_POLL_INTERVAL, DAEMON_WAIT_TIMEOUT, LocalClient, StoreRequest};
use crate::private_file;
use crate::store::{PoolView, Store, StoreError};

/// The way to the store: through the process that has it open, or directly.
enum Access {
    Daemon(LocalClient),
    Locked(DaemonLock),
}

impl Access {
    /// Waits for a daemon that is starting or stopping.
    async fn get(home: &HomeFolder) -> Result<Access, ApiError> {
        let deadline = Instant::now() + DAEMON_WAIT_TIMEOUT;
        loop {
            if let Some(local) = LocalClient::try_connect(home).await? {
                return Ok(Access::Daemon(local));
            }
            match home.lock_daemon() {
                Err(error) if error.code == ErrorCode::Denied && Instant::now() < deadline => {}
                locked => return locked.map(Access::Locked),
            }
            tokio::time::sleep(DAEMON_POLL_INTERVAL).await;
        }
    }
}

/// The store as of one moment. Changes to it stay in memory.
pub(super) struct Snapshot {
    /// `None` if no pool was ever opened in this home.
    pub(super) store: Option<Store>,
    home: HomeFolder,
    /// The first error in reading a pool's records.
    failure: Arc<Mutex<Option<StoreError>>>,
    _lock: Option<DaemonLock>,
}

impl Snapshot {
    /// Takes a snapshot that holds at least `pool`, or all pools.
    pub(super) async fn take(home: &HomeFolder, pool: Option<PoolId>) -> Result<Snapshot, ApiError> {
        let failed = |error: StoreError| error.with_advice(&home.store_path());
        let (store, lock) = match Access::get(home).await? {
            Access::Locked(lock) => (Store::open_unchanged(&home.store_path()).map_err(failed)?, Some(lock)),
            Access::Daemon(mut local) => {
                let number = u32::from_le_bytes(crate::home::random()?);
                let path = home.snapshot_path(number);
                let file = private_file::open(&path).map_err(|error| failed(error.into()))?;
                let copied =
                    local.request_store(StoreRequest::SnapshotStore { number, pool: pool.map(|it| it.0) }).await;
                copied.inspect_err(|_| drop(std::fs::remove_file(&path)))?;
                (Some(Store::open_snapshot(file).map_err(failed)?), None)
            }
        };
        Ok(Snapshot { store, home: home.clone(), failure: Arc::default(), _lock: lock })
    }

    pub(super) fn load(&self, pool: PoolId) -> Result<StoredPool, ApiError> {
        let Some(store) = &self.store else {
            return StoredPool::load(&self.home, pool, RestoredState::default(), |_| Ok(()));
        };
        let failure = self.failure.clone();
        let view = Arc::new(PoolView::new(store.clone(), pool, move |error| _ = failure.lock().get_or_insert(error)));
        let members = store.members(pool).map_err(|error| self.error(error))?;
        let members = members.iter().filter_map(|member| Member::from_wire(member).ok()).collect();
        let restored = RestoredState { view, members, ..RestoredState::default() };
        let persist = |records: &[_]| store.put_records(pool, records).map_err(|error| self.error(error));
        self.checked(StoredPool::load(&self.home, pool, restored, persist))
    }

    /// Fails if a read has failed, in which case `result` may be incomplete.
    fn checked<T>(&self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        self.failure.lock().take().map_or(result, |error| Err(self.error(error)))
    }

    pub(super) fn error(&self, error: StoreError) -> ApiError {
        error.with_advice(&self.home.store_path())
    }

    fn pools(&self) -> Result<Vec<PoolOnDisk>, ApiError> {
        let Some(store) = &self.store else { return Ok(Vec::new()) };
        let known = self.home.known_pools().unwrap_or_default();
        let describe = |id: PoolId| {
            let known = known.iter().find(|known| known.pool_id == id.to_string());
            // The store has the name from when the pool was last opened, which a rename may have followed.
            let newest = known.map(|known| known.name.clone()).or_else(|| stored_new_name(&self.home, id));
            let name = match newest.or(store.pool_name(id).map_err(|it| self.error(it))?) {
                Some(name) => name,
                None => self.load(id)?.name().unwrap_or_default().to_owned(),
            };
            Ok(PoolOnDisk { id, pool_id: id.to_string(), name, member: known.is_some() })
        };
        store.pools().map_err(|error| self.error(error))?.into_iter().map(describe).collect()
    }

    /// Returns the ids and names of the stored pools that the account has left.
    pub(super) fn former_pools(&self) -> Result<Vec<(PoolId, String)>, ApiError> {
        Ok(self.pools()?.into_iter().filter(|pool| !pool.member).map(|pool| (pool.id, pool.name)).collect())
    }

    /// Finds a pool by name or id prefix.
    fn find(&self, text: &str) -> Result<PoolOnDisk, ApiError> {
        let mut pools = rockpool_text::best_matches(text, self.pools()?, |pool| &pool.name);
        if pools.is_empty() {
            pools = self.pools()?;
            pools.retain(|pool| !text.is_empty() && pool.pool_id.starts_with(&text.to_ascii_lowercase()));
        }
        let (code, problem) = match pools.len() {
            1 => return Ok(pools.remove(0)),
            0 => (ErrorCode::NotFound, format!("no pool on this device is called {text}")),
            _ => (ErrorCode::Ambiguous, format!("{text} matches several pools on this device; give its id")),
        };
        Err(ApiError::new(code, format!("{problem} (see: rockpool pool ls --local)")))
    }
}

#[derive(Serialize)]
struct PoolOnDisk {
    #[serde(skip)]
    id: PoolId,
    pool_id: String,
    name: String,
    /// Whether the pool is in the account's last known list of pools.
    member: bool,
}

/// Returns the id and the name of a pool in the store.
pub(super) async fn find_stored(home: &HomeFolder, text: &str) -> Result<(PoolId, String), ApiError> {
    Snapshot::take(home, None).await?.find(text).map(|pool| (pool.id, pool.name))
}

/// Where `history`, `search` and `export` read messages from.
pub(super) enum MessageSource {
    Open(LocalClient),
    Stored(Box<StoredPool>, Snapshot),
}

impl MessageSource {
    /// Opens the pool with this name or id prefix, or else connects to the open pool. Of several pools with one name,
    /// the one that the account is in is meant.
    pub(super) async fn open(home: &HomeFolder, pool: Option<&str>) -> Result<MessageSource, ApiError> {
        let Some(text) = pool else { return LocalClient::connect(home).await.map(MessageSource::Open) };
        let mut known = home.known_pools().unwrap_or_default();
        known.retain(|known| known.name == text || known.pool_id == text);
        let [known] = &known[..] else {
            let snapshot = Snapshot::take(home, None).await?;
            return Ok(MessageSource::Stored(Box::new(snapshot.load(snapshot.find(text)?.id)?), snapshot));
        };
        if let Some(mut local) = LocalClient::try_connect(home).await?
            && let Ok(Reply::Status(status)) = local.request_and_wait(Request::Status, drop).await
            && status.pool_id == known.pool_id
        {
            return Ok(MessageSource::Open(local));
        }
        let id = PoolId(id_bytes(known)?);
        let snapshot = Snapshot::take(home, Some(id)).await?;
        Ok(MessageSource::Stored(Box::new(snapshot.load(id)?), snapshot))
    }

    pub(super) async fn history(&mut self, limit: usize, before: Option<String>) -> Result<Reply, ApiError> {
        match self {
            MessageSource::Open(local) => local.request_and_wait(Request::History { limit, before }, drop).await,
            MessageSource::Stored(pool, snapshot) => {
                snapshot.checked(pool.history(limit, before.as_deref()).map(Reply::History))
            }
        }
    }

    /// Returns the matching offers, oldest first. The daemon of an earlier release has none to give.
    pub(super) async fn past_offers(
        &mut self,
        words: &[String],
        from: Option<&str>,
    ) -> Result<Vec<crate::api::PastOffer>, ApiError> {
        match self {
            MessageSource::Open(local) => {
                let request = Request::PastOffers { words: words.to_vec(), from: from.map(str::to_owned) };
                match local.request_and_wait(request, drop).await {
                    Ok(Reply::PastOffers(offers)) => Ok(offers),
                    Err(error) if error.code != ErrorCode::Invalid => Err(error),
                    _ => Ok(Vec::new()),
                }
            }
            MessageSource::Stored(pool, snapshot) => snapshot.checked(Ok(pool.past_offers(words, from))),
        }
    }

    pub(super) async fn query(&mut self, query: &Query) -> Result<Answer, ApiError> {
        match self {
            MessageSource::Open(local) => local.query(query).await,
            MessageSource::Stored(pool, snapshot) => snapshot.checked(pool.query(query)),
        }
    }

    pub(super) async fn search(&mut self, search: &Search) -> Result<Reply, ApiError> {
        match self {
            MessageSource::Open(local) => local.request_and_wait(Request::Search(search.clone()), drop).await,
            MessageSource::Stored(pool, snapshot) => snapshot.checked(pool.search(search)),
        }
    }
}

pub(super) async fn list(context: &Context) -> Result<(), ApiError> {
    #[derive(Serialize)]
    struct Listed {
        #[serde(flatten)]
        pool: PoolOnDisk,
        messages: usize,
        offers: usize,
    }
    let snapshot = Snapshot::take(&context.home, None).await?;
    let count = |pool: PoolOnDisk| {
        snapshot.load(pool.id).map(|it| Listed { messages: it.message_count(), offers: it.offer_count(), pool })
    };
    let pools = snapshot.pools()?.into_iter().map(count).collect::<Result<Vec<_>, ApiError>>()?;
    drop(snapshot);
    context.print(&pools, |pools| {
        if pools.is_empty() {
            note!("No pool is stored on this device");
        }
        for Listed { pool, messages, offers } in pools {
            let (name, noun) = (print::sanitize_line(&pool.name), print::plural(*messages, "message", "messages"));
            let offers = (*offers > 0).then(|| format!(", {offers} {}", print::plural(*offers, "offer", "offers")));
            let standing = if pool.member { "" } else { ", not a member" };
            say!("{:.12}  {name}  {messages} {noun}{standing}{}", pool.pool_id, offers.unwrap_or_default());
        }
    });
    Ok(())
}

pub(super) async fn erase(context: &Context, text: &str, yes: bool) -> Result<(), ApiError> {
    let home = &context.home;
    let pool = Snapshot::take(home, None).await?.find(text)?;
    let name = print::sanitize_line(&pool.name);
    let consequence = match pool.member {
        true => "You stay a member, and get back only what other devices still have.",
        false => "You are not a member, so nobody will send them again.",
    };
    let stranded = stranded::warn_before_erasing(context, pool.id, &pool.name).await;
    confirm::confirm(context, &format!("Erase the messages of {name} from this device? {consequence}"), yes)?;
    match Access::get(home).await? {
        Access::Daemon(mut local) => {
            local.request_store(StoreRequest::ErasePool { pool: pool.id.0 }).await?;
            note!("The erased messages leave the store's file when the open pool is closed");
        }
        Access::Locked(_lock) => {
            let erased = Store::open(&home.store_path())
                .and_then(|store| store.erase_pool(pool.id).and_then(|()| store.scrub()));
            erased.map_err(|error| error.with_advice(&home.store_path()))?;
        }
    }
    home.erase_files_of(pool.id)?;
    super::mirror_devices::warn_of_remaining(home, Some(pool.id));
    context.print(&stranded.add_to(serde_json::json!(pool)), |_| say!("Erased {name} from this device"));
    Ok(())
}
