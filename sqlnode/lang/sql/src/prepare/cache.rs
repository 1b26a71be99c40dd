//! The caches of catalogs and plans.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use rockpool_binder::Variables;
use rockpool_catalog::StatisticsCache;
use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{Catalog, CatalogVersion, read_version};
use rockpool_types::{Result, Store, Type};

use super::context::PlanContext;
use super::prepared::Prepared;
use crate::compat;

/// Maximum number of cached catalogs: the current one, plus the uncommitted ones of a few DDL transactions.
const CACHED_CATALOGS_MAX: usize = 8;
/// Maximum number of cached plans.
const CACHED_PLANS_MAX: usize = 1_024;
/// The lowest limit on their number, which leaves room for the statements of the services for devices.
const CACHED_PLANS_MIN: usize = 256;
/// Maximum total memory of cached plans.
const PLANS_BYTES_MAX: usize = 64 << 20;

/// The bounded catalog and plan caches shared by a node's sessions in one database. Clones share the same caches.
#[derive(Clone, Debug, Default)]
pub struct Caches(pub(super) Arc<DatabaseCaches>, pub(super) StatisticsCache);

#[derive(Debug, Default)]
pub(super) struct DatabaseCaches {
    catalogs: Mutex<BTreeMap<CatalogVersion, Arc<Catalog>>>,
    plans: Arc<Mutex<CacheState>>,
}

#[derive(Debug, Default)]
struct CacheState {
    plans: BTreeMap<PlanKey, (Arc<Prepared>, u64)>,
    /// Total estimated memory of the cached plans.
    plans_bytes: usize,
    /// Replaces [`CACHED_PLANS_MAX`] and [`PLANS_BYTES_MAX`].
    limits: Option<(usize, usize)>,
    clock: u64,
}

/// The plan cache key: everything that a plan depends on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlanKey {
    pub(super) text: String,
    pub(super) context: PlanContext,
    pub(super) hints: Vec<Option<Type>>,
    /// Set for the statement of a routine.
    pub(super) variables: Option<Variables>,
}

impl PlanKey {
    pub(super) fn new(text: &str, catalog: &Catalog, session: &SessionInfo, param_hints: &[Option<Type>]) -> Self {
        PlanKey {
            text: text.to_string(),
            context: PlanContext::new(catalog, session),
            hints: param_hints.to_vec(),
            variables: None,
        }
    }
}

impl Caches {
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates caches whose limits are `scale` of the defaults.
    #[doc(hidden)]
    pub fn scaled(scale: fn(usize) -> usize) -> Self {
        let caches = Self::default();
        caches.lock_state().limits = Some((scale(CACHED_PLANS_MAX).max(CACHED_PLANS_MIN), scale(PLANS_BYTES_MAX)));
        caches
    }

    /// Returns caches for another database, whose plans count towards the same limit.
    pub fn for_other_database(&self) -> Self {
        let caches = DatabaseCaches { catalogs: Mutex::default(), plans: Arc::clone(&self.0.plans) };
        Caches(Arc::new(caches), StatisticsCache::default())
    }

    pub(crate) fn statistics(&self) -> &StatisticsCache {
        &self.1
    }

    fn lock_state(&self) -> MutexGuard<'_, CacheState> {
        self.0.plans.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Returns the catalog that this transaction sees, decoding it on a cache miss.
    pub(crate) fn get_or_load_catalog(&self, store: &dyn Store) -> Result<Arc<Catalog>> {
        let version = read_version(store)?;
        let lock_catalogs = || self.0.catalogs.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if let Some(catalog) = lock_catalogs().get(&version) {
            return Ok(catalog.clone());
        }
        let catalog = read_catalog_with(store, self.statistics())?;
        let mut catalogs = lock_catalogs();
        while catalogs.len() >= CACHED_CATALOGS_MAX {
            catalogs.pop_first();
        }
        catalogs.insert(version, catalog.clone());
        Ok(catalog)
    }

    pub(super) fn cached_plan(&self, key: &PlanKey) -> Option<Arc<Prepared>> {
        let mut cache = self.lock_state();
        cache.clock += 1;
        let clock = cache.clock;
        let (plan, used) = cache.plans.get_mut(key)?;
        *used = clock;
        Some(plan.clone())
    }

    pub(super) fn insert_plan(&self, key: PlanKey, plan: Arc<Prepared>) {
        let mut cache = self.lock_state();
        let (plans_max, bytes_max) = cache.limits.unwrap_or((CACHED_PLANS_MAX, PLANS_BYTES_MAX));
        if plan.bytes() > bytes_max / 8 || plan.reservation.is_some() {
            return;
        }
        while cache.plans.len() >= plans_max || cache.plans_bytes + plan.bytes() > bytes_max {
            // Evict the least recently used half of the plans at once, so that eviction is rare.
            let mut uses: Vec<u64> = cache.plans.values().map(|(_, used)| *used).collect();
            uses.sort_unstable();
            let median = uses[uses.len() / 2];
            cache.plans.retain(|_, (_, used)| *used > median);
            cache.plans_bytes = cache.plans.values().map(|(plan, _)| plan.bytes()).sum();
        }
        cache.clock += 1;
        let clock = cache.clock;
        cache.plans_bytes += plan.bytes();
        if let Some((before, _)) = cache.plans.insert(key, (plan, clock)) {
            cache.plans_bytes -= before.bytes();
        }
    }
}

pub(super) fn read_catalog_with(store: &dyn Store, statistics: &StatisticsCache) -> Result<Arc<Catalog>> {
    let mut catalog = compat::read_catalog(store)?;
    catalog.statistics = statistics.clone();
    Ok(Arc::new(catalog))
}
