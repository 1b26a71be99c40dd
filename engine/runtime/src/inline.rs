//! Work on the stores that the machine's thread does itself, because handing it over would cost more than it does.
//!
//! A hand-over is two wake-ups, and the thread that stays behind goes on making small batches. So a small write of the log
//! is made in the turn while the disk has been quick, and a small apply while it needs no disk at all. Everything else, and
//! whatever fails here, goes to the workers; until they have answered, what follows it does too, which keeps the order.

use crate::clock;
use crate::status::WriteStats;
use crate::workers::{PersistWork, StateWork};
use parking_lot::Mutex;
use rockpool_engine::kv::{LogBatch, LogImage, LogStore, StateStore, StoreError};
use rockpool_engine::{ApplyTask, GroupId, Input, Time};
use std::sync::Arc;
use std::sync::mpsc::Sender;

/// Bytes of entries that are written, or applied, within a turn.
const INLINE_BYTES_MAX: usize = 128 << 10;
/// A disk that takes longer than this for so many writes in a row is slow: more is gained by going on meanwhile.
const QUICK_US_MAX: u64 = 1_500;
const SLOW_WRITES_MAX: u32 = 16;
/// A write that took this long would have held heartbeats up. The disk is not trusted for a while after one.
const STALL_US_MIN: u64 = 150_000;
const DISTRUST_US: u64 = 3_000_000;

/// How long writes have taken lately.
#[derive(Default)]
struct Pace {
    slow_writes: u32,
    distrusted_until: Time,
}

impl Pace {
    fn record(&mut self, now: Time, took_us: u64) {
        self.slow_writes = if took_us > QUICK_US_MAX { self.slow_writes.saturating_add(1) } else { 0 };
        if took_us >= STALL_US_MIN {
            self.distrusted_until = now.plus_us(DISTRUST_US);
        }
    }

    fn is_quick(&self, now: Time) -> bool {
        self.slow_writes < SLOW_WRITES_MAX && self.distrusted_until <= now
    }
}

/// The log, for the machine's thread and the disk thread, which never want it at once.
#[derive(Clone)]
pub(crate) struct SharedLog(Arc<Mutex<(Box<dyn LogStore>, Pace)>>);

impl SharedLog {
    pub(crate) fn new(log: Box<dyn LogStore>) -> Self {
        SharedLog(Arc::new(Mutex::new((log, Pace::default()))))
    }
}

impl LogStore for SharedLog {
    fn recovers_from(&self, error: &StoreError) -> bool {
        self.0.lock().0.recovers_from(error)
    }

    fn load(&mut self) -> Result<Vec<LogImage>, StoreError> {
        self.0.lock().0.load()
    }

    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        let (log, pace) = &mut *self.0.lock();
        let begun = clock::now().time;
        log.write(batches)?;
        let now = clock::now().time;
        pace.record(now, now.since_us(begun));
        Ok(())
    }
}

/// Writes the log here or has it written.
pub(crate) struct LogWriter {
    log: SharedLog,
    worker: Sender<PersistWork>,
    stats: Arc<WriteStats>,
    gathered: Option<PersistWork>,
    /// The last number that the worker has and has not answered.
    handed_over: Option<u64>,
}

impl LogWriter {
    pub(crate) fn new(log: SharedLog, worker: Sender<PersistWork>, stats: Arc<WriteStats>) -> Self {
        LogWriter { log, worker, stats, gathered: None, handed_over: None }
    }

    pub(crate) fn gather(&mut self, seq: u64, mut batches: Vec<LogBatch>) {
        if let Some(before) = self.gathered.take() {
            batches.splice(..0, before.batches);
        }
        self.gathered = Some(PersistWork { seq, batches });
    }

    /// Makes what has gathered durable; the answer, unless the worker is going to give it.
    pub(crate) fn write(&mut self) -> Option<Input> {
        let work = self.gathered.take()?;
        let (begun, bytes) = (clock::now().time, work.entry_bytes());
        let is_short = self.handed_over.is_none() && bytes <= INLINE_BYTES_MAX && self.log.0.lock().1.is_quick(begun);
        if is_short && self.log.write(&work.batches).is_ok() {
            self.stats.record(clock::since_us(begun), bytes);
            return Some(Input::Persisted { seq: work.seq });
        }
        self.handed_over = Some(work.seq);
        // A worker that is gone has said why: the inbox is closed, and the next turn ends.
        drop(self.worker.send(work));
        None
    }

    pub(crate) fn persisted(&mut self, seq: u64) {
        self.handed_over.take_if(|last| *last <= seq);
    }
}

/// Applies here or has it applied.
pub(crate) struct StateWriter {
    /// The state, refusing where it would wait for the disk.
    prompt: Option<Arc<dyn StateStore>>,
    worker: Sender<StateWork>,
    /// Tasks that the worker has and has not answered.
    handed_over: usize,
}

impl StateWriter {
    pub(crate) fn new(prompt: Option<Arc<dyn StateStore>>, worker: Sender<StateWork>) -> Self {
        StateWriter { prompt, worker, handed_over: 0 }
    }

    /// Runs a task; the answer, unless the worker is going to give it.
    pub(crate) fn apply(&mut self, task: ApplyTask) -> Option<Input> {
        let prompt = self.prompt.as_deref().filter(|_| self.handed_over == 0);
        let done = prompt.and_then(|store| task.try_run(store, INLINE_BYTES_MAX));
        if done.is_none() {
            self.handed_over += 1;
            drop(self.worker.send(StateWork::Apply(task)));
        }
        done.map(Input::Applied)
    }

    /// The worker has answered a task.
    pub(crate) fn applied(&mut self) {
        self.handed_over -= 1;
    }

    pub(crate) fn flush(&self, group: GroupId) {
        drop(self.worker.send(StateWork::Flush(group)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_quick_until_it_is_always_slow_or_has_stalled() {
        let (mut pace, now) = (Pace::default(), Time(1));
        for _ in 0..SLOW_WRITES_MAX {
            assert!(pace.is_quick(now));
            pace.record(now, 2_000);
        }
        assert!(!pace.is_quick(now));
        pace.record(now, 200);
        assert!(pace.is_quick(now));
        pace.record(now, STALL_US_MIN);
        pace.record(now, 200);
        assert!(!pace.is_quick(now) && pace.is_quick(now.plus_us(DISTRUST_US)));
    }
}
