//! The audit records that wait to be stored, as a state machine without I/O. It limits each category's rate and
//! backlog, and replaces the excess with a count.

use std::collections::VecDeque;
use std::time::Duration;

use rockpool_base::{Rate, Time, TokenBucket};

use super::record::{Category, Outcome, Record};

/// Maximum records of a category that wait, as they do while the cluster has no majority.
const WAITING_MAX: usize = 4_096;
/// Maximum records that one transaction stores.
const BATCH_RECORDS_MAX: usize = 256;
/// The time over which omitted records are counted before their count is recorded.
const OMISSION_PERIOD: Duration = Duration::from_secs(10);

fn rate_limit(category: Category) -> Option<Rate> {
    match category {
        Category::Admin | Category::Schema => None,
        Category::User => Some(Rate::per_second(2_000, 20)),
        Category::Login => Some(Rate::per_second(200, 1)),
    }
}

struct CategoryState {
    bucket: Option<TokenBucket>,
    waiting: usize,
    /// The number of omitted records, and the time of the first.
    omitted: Option<(u64, Time)>,
}

pub(super) struct Queue {
    records: VecDeque<Record>,
    categories: [CategoryState; Category::ALL.len()],
    /// The number of records that have left the queue.
    stored: u64,
}

impl Queue {
    pub(super) fn new() -> Queue {
        let state =
            |category| CategoryState { bucket: rate_limit(category).map(TokenBucket::new), waiting: 0, omitted: None };
        Queue { records: VecDeque::new(), categories: Category::ALL.map(state), stored: 0 }
    }

    /// Queues a record if there is space. Returns false if it exceeds its category's rate, and must not be logged.
    pub(super) fn push(&mut self, now: Time, record: &Record) -> bool {
        let state = &mut self.categories[record.category as usize];
        let within_rate = state.bucket.as_mut().is_none_or(|bucket| bucket.try_take(now, 1).is_ok());
        if within_rate && state.waiting < WAITING_MAX {
            state.waiting += 1;
            self.records.push_back(record.clone());
        } else {
            state.omitted.get_or_insert((0, now)).0 += 1;
        }
        within_rate
    }

    /// Queues and returns a record for each count of omitted records that is due, or for all of them if `closing`.
    pub(super) fn summarize_omissions(&mut self, now: Time, now_us: i64, closing: bool) -> Vec<Record> {
        let mut summaries = Vec::new();
        for (category, state) in Category::ALL.into_iter().zip(&mut self.categories) {
            let has_space = state.waiting < WAITING_MAX;
            let due = |(_, since): &mut (u64, Time)| has_space && (closing || now.since(*since) >= OMISSION_PERIOD);
            if let Some((count, _)) = state.omitted.take_if(due) {
                let mut summary = Record::new(category, "", "", "audit.omit", format!("{count} records"));
                summary.set_outcome(Outcome::Ok, "they came faster than they may be stored");
                state.waiting += 1;
                summaries.push(Record { at_us: now_us, ..summary });
            }
        }
        self.records.extend(summaries.iter().cloned());
        summaries
    }

    /// Returns the oldest records, which stay queued until [`Queue::remove_stored`].
    pub(super) fn next_batch(&self) -> Vec<Record> {
        self.records.iter().take(BATCH_RECORDS_MAX).cloned().collect()
    }

    pub(super) fn remove_stored(&mut self, count: usize) {
        for record in self.records.drain(..count) {
            self.categories[record.category as usize].waiting -= 1;
            self.stored += 1;
        }
    }

    pub(super) fn stored_count(&self) -> u64 {
        self.stored
    }

    /// Returns the number of records that were ever queued.
    pub(super) fn queued_count(&self) -> u64 {
        self.stored + self.records.len() as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.categories.iter().all(|state| state.omitted.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(category: Category) -> Record {
        Record::new(category, "ann", "192.0.2.1", "act", "")
    }

    fn drain(queue: &mut Queue) -> Vec<Record> {
        let mut all = Vec::new();
        while let batch @ [_, ..] = &queue.next_batch()[..] {
            queue.remove_stored(batch.len());
            all.extend_from_slice(batch);
        }
        all
    }

    #[test]
    fn a_flood_of_failed_logins_becomes_a_count_and_displaces_nothing() {
        let (mut queue, now) = (Queue::new(), Time(1));
        assert_eq!((0..100_000).filter(|_| queue.push(now, &record(Category::Login))).count(), 200);
        assert!(queue.push(now, &record(Category::Admin)));
        assert_eq!(queue.summarize_omissions(now, 1, false), []);
        assert_eq!(drain(&mut queue).last(), Some(&record(Category::Admin)));
        assert!(!queue.is_empty());
        let summaries = queue.summarize_omissions(now.after(OMISSION_PERIOD), 1, false);
        assert_eq!((summaries[0].category, summaries[0].subject.as_str()), (Category::Login, "99800 records"));
        assert_eq!(drain(&mut queue), summaries);
        assert!(queue.is_empty());
    }

    #[test]
    fn the_backlog_is_bounded_while_nothing_can_be_stored() {
        let mut queue = Queue::new();
        assert!((0..WAITING_MAX + 5).all(|_| queue.push(Time(1), &record(Category::Schema))));
        assert_eq!(queue.summarize_omissions(Time(1), 1, true), []);
        assert_eq!(drain(&mut queue).len(), WAITING_MAX);
        assert_eq!(queue.summarize_omissions(Time(1), 1, true)[0].subject, "5 records");
    }
}
