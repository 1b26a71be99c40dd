//! The compaction filter, and the rule that it may go by.
//!
//! RocksDB's filters take no notice of snapshots, and what they drop stays dropped after a crash. So a rule is published
//! only when it is durable, each view holds on to the rules that were published before it was taken, and a compaction goes
//! by the oldest that anybody holds.

use rockpool_engine::{Fate, Garbage, GarbageFilter, GroupId};
use rocksdb::CompactionDecision;
use rocksdb::compaction_filter::CompactionFilter;
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};
use std::collections::BTreeMap;
use std::ffi::CStr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

const NAME: &CStr = c"rockpool.garbage";

/// A rule for each group that has one. While somebody holds them, compactions go no further.
pub(crate) type Rules = Arc<BTreeMap<GroupId, Garbage>>;

/// How far compactions may go. Clones are handles on the same.
#[derive(Clone, Default)]
pub(crate) struct Horizon(Arc<Mutex<Published>>);

#[derive(Default)]
struct Published {
    newest: Rules,
    /// Oldest first; no more of them than there were views at the last publication.
    earlier: Vec<Weak<BTreeMap<GroupId, Garbage>>>,
}

impl Horizon {
    fn published(&self) -> MutexGuard<'_, Published> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// For a view, before its snapshot is taken.
    pub(crate) fn hold(&self) -> Rules {
        self.published().newest.clone()
    }

    /// This rule is durable.
    pub(crate) fn publish(&self, group: GroupId, rule: Garbage) {
        let mut published = self.published();
        let mut rules = BTreeMap::clone(&published.newest);
        rules.insert(group, rule);
        let before = Arc::downgrade(&std::mem::replace(&mut published.newest, Arc::new(rules)));
        published.earlier.push(before);
        published.earlier.retain(|rules| rules.strong_count() > 0);
    }

    /// What a compaction goes by that begins now.
    pub(crate) fn in_force(&self) -> Rules {
        let published = self.published();
        published.earlier.iter().find_map(Weak::upgrade).unwrap_or_else(|| published.newest.clone())
    }
}

impl CompactionFilterFactory for Horizon {
    type Filter = Filter;

    fn create(&mut self, _: CompactionFilterContext) -> Filter {
        Filter(self.in_force().values().map(|rule| rule.filter()).collect())
    }

    fn name(&self) -> &CStr {
        NAME
    }
}

/// The filter of one compaction.
pub(crate) struct Filter(Vec<GarbageFilter>);

impl CompactionFilter for Filter {
    fn filter(&mut self, _level: u32, key: &[u8], value: &[u8]) -> CompactionDecision {
        let dead = self.0.iter_mut().any(|filter| filter.judge(key, value) == Fate::Dead);
        if dead { CompactionDecision::Remove } else { CompactionDecision::Keep }
    }

    fn name(&self) -> &CStr {
        NAME
    }
}
