//! Scrub tests on in-memory stores, over a network that drops and duplicates messages.

use super::task::{ScrubTask, ScrubWork, ScrubWorkResult};
use super::{Scrub, ScrubInput, ScrubOutput, ScrubReport, ScrubSettings, ScrubWorker};
use crate::codec::{
    Block, Command, CommitCommand, LogRecord, PublishCommand, ScrubRange, StageRequest, StateKeys, StateMeta,
    add_checksum, append_write,
};
use crate::kv::{MemoryState, StateStore, StoreError, View, WriteBatch};
use crate::request::{RangeDrop, Span, Timestamp, TxnId};
use crate::state::{ApplyItem, ApplyTask, Fingerprint, ItemKind, fingerprint, put_meta};
use crate::version::{VERSION_2, VersionRange};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rockpool_base::Time;
use rockpool_proto::{GroupId, LogIndex, NodeId, Term};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

const GROUP: GroupId = GroupId(1);
const KEYS: StateKeys = StateKeys { group: GROUP, generation: 1 };
const SETTINGS: ScrubSettings = ScrubSettings {
    first_us: 1 << 40,
    period_us: 1 << 40,
    bytes_per_second: 10,
    urgent_bytes_per_second: 1_000,
    collect_us: 1 << 40,
};

struct World {
    stores: Vec<MemoryState>,
    log: Vec<ApplyItem>,
    last_commit: Timestamp,
    rng: ChaCha8Rng,
    /// If true, the log grows during the scrub, and replicas apply and collect garbage at different rates.
    busy: bool,
    away: Option<usize>,
    stopped: bool,
    now: Time,
}

impl World {
    fn new(size: u64, seed: u64) -> World {
        let mut meta = StateMeta { version: VERSION_2, ..StateMeta::bootstrap(NodeId(1)) };
        meta.membership.voters = (1..=size).map(NodeId).collect();
        let mut batch = WriteBatch::new();
        put_meta(&mut batch, GROUP, &meta);
        let stores = (0..size).map(|_| MemoryState::new()).inspect(|store| store.write(&batch).unwrap()).collect();
        let (rng, last_commit) = (ChaCha8Rng::seed_from_u64(seed), Timestamp::ZERO);
        let mut world =
            World { stores, log: Vec::new(), last_commit, rng, busy: false, away: None, stopped: false, now: Time(0) };
        world.commit(b"jam", Some(b"plum"));
        (0..60).for_each(|_| world.append_random_command());
        (0..size as usize).for_each(|at| world.catch_up(at));
        world
    }

    fn append(&mut self, command: Command) {
        let kind = ItemKind::Record(LogRecord { commands: vec![command] }.encode());
        self.log.push(ApplyItem { index: LogIndex(self.log.len() as u64 + 2), term: Term(1), kind });
    }

    fn commit(&mut self, key: &[u8], value: Option<&[u8]>) {
        let (read_timestamp, txn) = (self.last_commit, TxnId(self.rng.random()));
        self.last_commit.0 += 1;
        let writes = [(key.to_vec(), value.map(<[u8]>::to_vec))].into();
        self.append(Command::Commit(CommitCommand::new(txn, self.last_commit, read_timestamp, writes)));
    }

    /// Appends a staged transaction that writes one key, and leaves it unmerged.
    fn commit_staged(&mut self, key: &[u8]) {
        let (read_timestamp, txn, mut block) = (self.last_commit, TxnId(self.rng.random()), Vec::new());
        append_write(&mut block, &[key], Some(b"staged"));
        let blocks = vec![Block::decode(block.into()).unwrap()];
        self.append(Command::Stage(StageRequest {
            txn,
            read_timestamp,
            first_block: 0,
            blocks,
            staged_bytes_max: 999,
        }));
        self.last_commit.0 += 1;
        let (timestamp, (write_spans, contended_keys, referenced_keys)) = (self.last_commit, Default::default());
        let blocks = 1;
        let publish =
            PublishCommand { txn, timestamp, read_timestamp, blocks, write_spans, contended_keys, referenced_keys };
        self.append(Command::Publish(publish));
    }

    fn append_random_command(&mut self) {
        let (key, bytes) = ([self.rng.random_range(0..8u8)], self.rng.random());
        match self.rng.random_range(0..12) {
            0 => self.append(Command::Collect { safe_point: Timestamp(self.last_commit.0.saturating_sub(15)) }),
            1 if self.busy => self.append(Command::Resolve { txn: TxnId(bytes), read_timestamp: self.last_commit }),
            2..5 => self.commit(&key, None),
            5 if self.busy => self.commit_staged(&key),
            6..9 if self.busy => self.append(Command::Merge),
            _ => self.commit(&key, Some(&bytes)),
        }
    }

    fn append_range_drop(&mut self, start: &[u8], end: &[u8]) {
        let spans = vec![Span { start: start.to_vec(), end: end.to_vec() }];
        self.append(Command::DropRanges(RangeDrop::new(spans, Timestamp::ZERO).unwrap()));
    }

    fn catch_up(&self, at: usize) {
        let meta = StateMeta::read(&*self.stores[at].view().unwrap(), GROUP).unwrap().unwrap();
        let items = self.log[meta.applied_index.0 as usize - 1..].to_vec();
        ApplyTask::entries(GROUP, VersionRange::KNOWN, items).run(&self.stores[at]).unwrap();
    }

    fn state_fingerprint(&self, at: usize) -> Option<Fingerprint> {
        fingerprint(&*self.stores[at].view().unwrap(), GROUP).ok().flatten()
    }

    fn set(&self, at: usize, key: &[u8], value: Option<&[u8]>) {
        let mut batch = WriteBatch::new();
        match value {
            Some(value) => batch.put(key.to_vec(), value.to_vec()),
            None => batch.delete(key.to_vec()),
        }
        self.stores[at].write(&batch).unwrap();
    }

    /// Runs one pass on replica `at`, started by `input` or by the timer. The other replicas only answer.
    fn run_scrub_pass(&mut self, at: usize, input: ScrubInput) -> ScrubReport {
        let node = |at: usize| NodeId(at as u64 + 1);
        let mut scrub = Scrub::new(node(at), SETTINGS, 0, self.now);
        let mut worker = ScrubWorker::new(Arc::new(self.stores[at].clone()), GROUP);
        let mut inputs = VecDeque::from([input]);
        for _ in 0..100_000 {
            if self.busy && self.rng.random_ratio(1, 2) {
                self.append_random_command();
                let other = self.rng.random_range(0..self.stores.len());
                self.catch_up(other);
                self.stores[other].flush().unwrap();
            }
            if inputs.is_empty() {
                self.now = self.now.max(scrub.poll_timeout().expect("no task is pending"));
            }
            scrub.handle_input(self.now, inputs.pop_front().unwrap_or(ScrubInput::Timeout));
            while let Some(output) = scrub.poll_output() {
                match output {
                    ScrubOutput::Run(task) => inputs.push_back(ScrubInput::Done(worker.run(task))),
                    ScrubOutput::Send(to, _) if self.away.map(node) == Some(to) => {}
                    ScrubOutput::Send(to, bytes) => {
                        let answer = self.answer(to, ScrubInput::Message(node(at), bytes));
                        let copies = [0, 2].get(self.rng.random_range(0..10usize)).unwrap_or(&1);
                        inputs.extend((0..*copies).map(|_| ScrubInput::Message(to, answer.clone())));
                    }
                    ScrubOutput::Stop(_) => self.stopped = true,
                    ScrubOutput::Finding(_) => {}
                }
            }
            if scrub.status().ended.pass > 0 {
                return scrub.status().ended.clone();
            }
        }
        panic!("the pass does not end");
    }

    fn answer(&self, node: NodeId, question: ScrubInput) -> bytes::Bytes {
        let mut scrub = Scrub::new(node, SETTINGS, 0, self.now);
        scrub.handle_input(self.now, question);
        let Some(ScrubOutput::Run(task)) = scrub.poll_output() else { panic!("the request starts a task") };
        let done = ScrubWorker::new(Arc::new(self.stores[node.0 as usize - 1].clone()), GROUP).run(task);
        scrub.handle_input(self.now, ScrubInput::Done(done));
        let sent = |output| if let ScrubOutput::Send(_, bytes) = output { Some(bytes) } else { None };
        std::iter::from_fn(|| scrub.poll_output()).find_map(sent).expect("the request is answered")
    }
}

fn sample_key() -> Vec<u8> {
    KEYS.version_key(b"jam", Timestamp(1))
}

#[test]
fn intact_replicas_agree_despite_apply_and_gc_lag() {
    for seed in 0..40 {
        let mut world = World { busy: true, ..World::new(3, seed) };
        let report = world.run_scrub_pass(0, ScrubInput::Begin);
        assert!(report.pairs > 15 && report.findings.is_empty() && report.failure.is_none(), "seed {seed}: {report:?}");
    }
}

#[test]
fn replica_that_has_not_applied_a_range_drop_is_not_compared() {
    let mut world = World::new(3, 1);
    world.append_range_drop(b"j", b"k");
    (1..3).for_each(|at| world.catch_up(at));
    let behind = world.run_scrub_pass(0, ScrubInput::Begin);
    assert!(!world.stopped && behind.failure.is_some_and(|why| why.contains("behind")));
    world.catch_up(0);
    let report = world.run_scrub_pass(0, ScrubInput::Begin);
    assert!(report.findings.is_empty() && report.failure.is_none(), "{report:?}");
    assert_eq!(world.stores[0].view().unwrap().get(&sample_key()), Ok(None));
}

/// A store on which the apply thread runs just before the scrub's first write.
struct AppliesBeforeWrite(MemoryState, Mutex<Option<ApplyTask>>);

impl StateStore for AppliesBeforeWrite {
    fn view(&self) -> Result<Arc<dyn View>, StoreError> {
        self.0.view()
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        if let Some(task) = self.1.lock().unwrap().take() {
            task.run(&self.0).unwrap();
        }
        self.0.write(batch)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.0.flush()
    }

    fn get_durable(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.get_durable(key)
    }
}

#[test]
fn repair_that_races_with_a_range_drop_does_not_bring_keys_back() {
    for drops_during_write in [false, true] {
        let mut world = World::new(3, 1);
        let meta = StateMeta::read(&*world.stores[0].view().unwrap(), GROUP).unwrap().unwrap();
        let StateMeta { applied_index: index, last_commit, safe_point, .. } = meta;
        let slice = ScrubRange { start: Default::default(), end: vec![0xff].into(), index, last_commit, safe_point };
        let mut repair = WriteBatch::new();
        repair.put(sample_key(), world.stores[1].view().unwrap().get(&sample_key()).unwrap().unwrap());

        world.append_range_drop(b"j", b"k");
        let task = ApplyTask::entries(GROUP, VersionRange::KNOWN, world.log[world.log.len() - 1..].to_vec());
        (usize::from(drops_during_write)..3).for_each(|at| world.catch_up(at));
        let store = AppliesBeforeWrite(world.stores[0].clone(), Mutex::new(drops_during_write.then_some(task)));
        let done = ScrubWorker::new(Arc::new(store), GROUP).run(ScrubTask(ScrubWork::Repair(repair, slice)));
        assert!(matches!(done.done, ScrubWorkResult::Outdated(_)), "{done:?}");

        assert_eq!(world.run_scrub_pass(0, ScrubInput::Begin).failure, None);
        assert_eq!(world.state_fingerprint(0), world.state_fingerprint(1));
    }
}

#[test]
fn repairs_every_pair_that_is_corrupt_on_only_a_minority() {
    for seed in 0..60 {
        let size = if seed % 4 == 0 { 5 } else { 3 };
        let mut world = World::new(size as u64, seed);
        let sound = world.state_fingerprint(0);
        let (start, _) = KEYS.generation_bounds();
        for (key, value) in world.stores[0].dump().into_iter().filter(|(key, _)| *key > start) {
            let at = world.rng.random_range(0..size);
            // Do not inject the loss of a tombstone. If the other replicas have collected it, losing it here would make
            // an old version look like a last copy.
            let tombstone = value.len() == 5;
            match world.rng.random_range(0..12) {
                0 => world.set(at, &key, Some(b"rubbish")),
                1 if !tombstone => world.set(at, &key, None),
                2 if !tombstone && key < KEYS.outcomes_start() => {
                    world.set(at, &key, Some(&add_checksum(&key, b"\x01other")))
                }
                _ => {}
            }
        }
        for at in 0..size {
            let was_sound = world.state_fingerprint(at) == sound;
            let report = world.run_scrub_pass(at, ScrubInput::Begin);
            assert_eq!(
                (world.state_fingerprint(at), &report.failure),
                (sound, &None),
                "seed {seed}, replica {at}: {report:?}"
            );
            assert_eq!(report.repairs == 0, was_sound, "seed {seed}: {report:?}");
        }
    }
}

#[test]
fn reports_pair_lost_on_a_majority_and_keeps_last_copy() {
    for (value, stops) in [(Some(&b"rubbish"[..]), 0), (None, 2)] {
        let mut world = World::new(3, 1);
        let sound = world.state_fingerprint(2);
        (0..2).for_each(|at| world.set(at, &sample_key(), value));
        let other = world.run_scrub_pass(2 - stops, ScrubInput::Begin);
        assert!(!world.stopped && !other.findings.is_empty(), "{other:?}");
        let why = world.run_scrub_pass(stops, ScrubInput::Begin).failure.unwrap();
        assert!(world.stopped && why.starts_with("\"jam\"@") && why.contains("is lost"), "{why}");
        assert_eq!(world.state_fingerprint(2), sound);
    }
}

#[test]
fn unresponsive_replica_counts_as_neither_loss_nor_agreement() {
    let mut world = World { away: Some(2), ..World::new(3, 1) };
    let report = world.run_scrub_pass(0, ScrubInput::Begin);
    assert!(report.failure.is_none() && report.findings[0].starts_with("n3 did not answer"), "{report:?}");
    world.set(0, &sample_key(), Some(b"rubbish"));
    assert!(world.run_scrub_pass(0, ScrubInput::Damage).failure.unwrap().contains("too few") && !world.stopped);
    world.away = None;
    assert_eq!(world.run_scrub_pass(0, ScrubInput::Damage).repairs, 1);
}

#[test]
fn scheduled_pass_respects_rate_limit() {
    let mut world = World::new(1, 1);
    let report = world.run_scrub_pass(0, ScrubInput::Timeout);
    let seconds = (world.now.0 - SETTINGS.first_us) / 1_000_000;
    // The scrub does not pause for its rate limit after the last key range, so those bytes add no time.
    assert!(
        (report.bytes - 400..=report.bytes).contains(&(seconds * SETTINGS.bytes_per_second)),
        "{seconds} s, {report:?}"
    );
}
