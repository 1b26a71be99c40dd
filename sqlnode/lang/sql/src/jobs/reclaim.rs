//! Finds the keys of dropped and truncated tables, dropped indexes and databases, and failed jobs.
//!
//! Nothing records them. A transaction writes keys only under OIDs that its catalog has, and OIDs are never reused. So
//! keys under an OID that the same snapshot's catalog lacks are unused from that snapshot on, for ever. Any node finds
//! them, also after a restart or in a restored backup, by seeking in the gaps between the indexes that exist.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_catalog::{Catalog, CatalogVersion, ROWS_KEY_TAG, index_prefix};
use rockpool_types::codec::prefix_end;
use rockpool_types::{DatabaseId, Result, Store};

use crate::prepare::Caches;

/// The maximum number of unused indexes remembered at once. Others are found when these are gone.
const UNUSED_MAX: usize = 4_096;
/// The store is searched at every so many observations even if the catalog has not changed.
const SEARCH_EVERY: u32 = 100;

/// Key ranges that no transaction uses if its snapshot is at least as new as `since`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnusedRanges<T> {
    /// The inclusive start and the exclusive end of each range, as stored keys.
    pub ranges: Vec<(Vec<u8>, Vec<u8>)>,
    pub since: T,
}

/// Tracks one database's unused key ranges until the driver has dropped them. That of the main database also tracks
/// dropped databases. `T` is the store's type for the time of a snapshot.
#[derive(Clone, Debug)]
pub struct Reclaimer<T> {
    /// The key prefix of each unused index, with the first snapshot in which it was found.
    unused: BTreeMap<Vec<u8>, T>,
    /// The catalog version of the last search, and the number of observations since.
    searched: Option<(CatalogVersion, u32)>,
}

impl<T> Default for Reclaimer<T> {
    fn default() -> Self {
        Reclaimer { unused: BTreeMap::new(), searched: None }
    }
}

impl<T: Copy + Ord> Reclaimer<T> {
    /// Looks for unused ranges in a transaction without writes, whose snapshot is of the time `at`. It may be stale.
    pub fn observe(&mut self, store: &dyn Store, caches: &Caches, at: T) -> Result<()> {
        let catalog = caches.get_or_load_catalog(store)?;
        if let Some((version, observations)) = &mut self.searched
            && *version == catalog.version
            && *observations < SEARCH_EVERY
        {
            *observations += 1;
            return Ok(());
        }
        let found = find_unused_prefixes(store, &catalog)?.into_iter().chain(find_dropped_databases(store, &catalog)?);
        self.unused = found.map(|prefix| (prefix.clone(), self.unused.get(&prefix).copied().unwrap_or(at))).collect();
        self.searched = Some((catalog.version, 0));
        Ok(())
    }

    /// Returns up to `count_max` of the ranges that have been unused the longest. The driver may drop them once no
    /// transaction with an older snapshot can begin or commit.
    pub fn oldest_unused(&self, count_max: usize) -> Option<UnusedRanges<T>> {
        let since = *self.unused.values().min()?;
        let oldest = self.unused.iter().filter(|(_, found)| **found == since).take(count_max);
        Some(UnusedRanges { ranges: oldest.map(|(prefix, _)| (prefix.clone(), prefix_end(prefix))).collect(), since })
    }

    pub fn handle_dropped(&mut self, dropped: &UnusedRanges<T>) {
        for (prefix, _) in &dropped.ranges {
            self.unused.remove(prefix);
        }
        self.searched = None;
    }
}

fn used_prefixes(catalog: &Catalog) -> BTreeSet<Vec<u8>> {
    let mut used = BTreeSet::new();
    for table in catalog.tables() {
        let of_job = table.job.iter().flat_map(|job| job.target.indexes.iter().map(|index| index.id).chain([job.id]));
        used.extend(table.indexes.iter().map(|index| index.id).chain(of_job).map(|id| index_prefix(table.id, id)));
    }
    used
}

fn find_unused_prefixes(store: &dyn Store, catalog: &Catalog) -> Result<Vec<Vec<u8>>> {
    let (mut unused, mut start) = (Vec::new(), vec![ROWS_KEY_TAG]);
    // The last gap ends at the first OID that was never allocated.
    let end = index_prefix(catalog.next_id, 0);
    for gap_end in used_prefixes(catalog).iter().chain([&end]) {
        while unused.len() < UNUSED_MAX
            && let Some((key, _)) = store.peek_scan(&start, gap_end)?.next().transpose()?
        {
            match key.get(..end.len()) {
                Some(prefix) => {
                    start = prefix_end(prefix);
                    unused.push(store.database().stored_key(prefix).into_owned());
                }
                None => start = [&key[..], &[0]].concat(),
            }
        }
        start = prefix_end(gap_end);
    }
    Ok(unused)
}

fn find_dropped_databases(store: &dyn Store, catalog: &Catalog) -> Result<Vec<Vec<u8>>> {
    let mut unused = Vec::new();
    for area in DatabaseId::AREAS.into_iter().filter(|_| store.database().is_main()) {
        let (mut start, end) = (area.to_vec(), prefix_end(area));
        while unused.len() < UNUSED_MAX
            && let Some((key, _)) = store.peek_scan(&start, &end)?.next().transpose()?
            && let (database, _) = DatabaseId::split_key(&key)
            && !database.is_main()
        {
            start = prefix_end(&database.prefix_in(area));
            if !catalog.databases.by_id.contains_key(&database) {
                unused.push(database.prefix_in(area));
            }
        }
    }
    Ok(unused)
}
