//! The client workload of one fault-injection round.
//!
//! All clients use a small window of keys, to cause contention. The window advances as keys fill, so that lists stay
//! short and new rows keep being inserted.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rockpool_base::Rng;

use crate::history::{Element, Key, Lists, Outcome, Step, Transaction};
use crate::system::{Action, Connection, Failure, Plan, System};
use crate::table_changes::{TableChange, random_change};

/// Number of keys in use at a time.
const ACTIVE_KEY_COUNT: Key = 8;
/// Number of acknowledged writes after which the key window advances by one.
const WRITES_PER_KEY: u64 = 12;
/// Clients stop when a round's history has this many transactions, which bounds memory and checking time.
const TRANSACTIONS_MAX: usize = 200_000;
/// Minimum interval between large writes, which bounds disk use on a fast machine.
const LARGE_WRITE_INTERVAL_MS: u64 = 250;
/// Delay between connection attempts.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
const TABLE_CHANGE_PAUSE_MS_MAX: u64 = 400;

/// Transaction counts by kind and [`Outcome`].
pub(crate) type Counts = BTreeMap<&'static str, [u64; 3]>;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    Mixed,
    /// A read-only client. It never blocks on a write, so it keeps reading from a partitioned node while that node's
    /// read lease expires.
    Reader,
    /// A client that reads only just before faults heal. Other clients' requests at a paused node predate the pause, so
    /// they may legally return old data.
    LateReader,
}

/// Roles of the clients that connect to each node.
pub(crate) const ROLES: [Role; 5] = [Role::Mixed, Role::Mixed, Role::Mixed, Role::Reader, Role::LateReader];

/// State shared by all clients of a round.
pub(crate) struct Clients {
    start: Instant,
    first: Key,
    elements: AtomicU64,
    last_written: AtomicI64,
    last_ballast: AtomicU64,
    history: Mutex<Vec<Transaction>>,
    /// Number of acknowledged transactions that wrote.
    pub written: AtomicU64,
    /// For a client that both reads and writes, the share of transactions that write, in thousandths.
    pub writes_permille: AtomicU64,
    /// A counter that is incremented just before faults heal, which makes each `LateReader` client read.
    pub healings: AtomicU64,
    pub stop: AtomicBool,
    /// The first reply that no injected fault can explain.
    pub wrong: OnceLock<String>,
}

impl Clients {
    /// Creates the shared state. Times are relative to `start`, and keys begin at `first`.
    pub(crate) fn new(start: Instant, first: Key) -> Clients {
        Clients {
            start,
            first,
            elements: 1.into(),
            last_written: first.into(),
            last_ballast: 0.into(),
            history: Mutex::default(),
            written: 0.into(),
            writes_permille: 700.into(),
            healings: 0.into(),
            stop: false.into(),
            wrong: OnceLock::new(),
        }
    }

    pub(crate) fn lock_history(&self) -> MutexGuard<'_, Vec<Transaction>> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn oldest_key(&self) -> Key {
        self.first + (self.written.load(Relaxed) / WRITES_PER_KEY) as Key
    }

    /// Returns the first key that has never been used.
    pub(crate) fn next_key(&self) -> Key {
        self.oldest_key() + ACTIVE_KEY_COUNT
    }

    fn next_element(&self) -> Element {
        self.elements.fetch_add(1, Relaxed)
    }

    /// Runs one client until it is stopped, sleeping an average of `pause` between transactions.
    pub(crate) fn run_client(&self, system: &dyn System, node: usize, role: Role, pause: Duration, mut rng: Rng) {
        let (mut connection, mut known, mut healings) = (None, Lists::new(), 0);
        while !self.stop.load(Relaxed) && self.lock_history().len() < TRANSACTIONS_MAX {
            let Some(open) = &mut connection else {
                connection = system.connect(node).inspect_err(|_| sleep(RECONNECT_DELAY)).ok();
                continue;
            };
            if role == Role::LateReader && std::mem::replace(&mut healings, self.healings.load(Relaxed)) == healings {
                sleep(Duration::from_millis(10));
                continue;
            }
            let (what, plan) = match role {
                _ if !system.has_transactions() => {
                    ("append", Plan::Single(Action::Append(self.pick_key(&mut rng), self.next_element())))
                }
                Role::LateReader => ("late read", Plan::Single(Action::Read(self.last_written.load(Relaxed)))),
                Role::Mixed if rng.permille(self.writes_permille.load(Relaxed)) => {
                    self.random_write_plan(&mut rng, &known)
                }
                Role::Mixed | Role::Reader => self.random_read_plan(&mut rng),
            };
            let txn = self.run_and_record(open.as_mut(), node, what, &plan);
            match txn.outcome {
                Outcome::Unknown => connection = None,
                Outcome::Refused => {}
                Outcome::Done => known.extend(txn.steps.into_iter().filter_map(|step| match step {
                    Step::Read(key, list) => Some((key, list)),
                    Step::Append(..) => None,
                })),
            }
            known = known.split_off(&self.oldest_key());
            // Sends transactions in bursts, because races need statements in quick succession.
            if rng.permille(250) {
                sleep(pause * rng.below(9) as u32);
            }
        }
    }

    /// Runs the table workload on one node until it is stopped. Returns the counts by kind and [`Outcome`].
    pub(crate) fn run_table_client(&self, system: &dyn System, node: usize, mut rng: Rng) -> Counts {
        let (mut connection, mut counts) = (None, Counts::new());
        while !self.stop.load(Relaxed) {
            sleep(Duration::from_millis(rng.below(TABLE_CHANGE_PAUSE_MS_MAX)));
            // Phases with few writes exercise read leases, which this workload would prevent.
            if self.writes_permille.load(Relaxed) <= 50 {
                continue;
            }
            let Some(open) = &mut connection else {
                connection = system.connect(node).ok();
                continue;
            };
            let TableChange { what, statements } = random_change(&mut rng, node == 0);
            let result = statements.iter().try_for_each(|sql| open.run_on_table(sql));
            let (outcome, _) = self.classify(result, node, what);
            counts.entry(what).or_default()[outcome as usize] += 1;
            if outcome == Outcome::Unknown {
                connection = None;
            }
        }
        counts
    }

    /// Returns a result's outcome and error text, and records the first wrong reply.
    pub(crate) fn classify(&self, result: Result<(), Failure>, node: usize, what: &str) -> (Outcome, String) {
        match result {
            Ok(()) => (Outcome::Done, String::new()),
            Err(Failure::Refused(error_text)) => (Outcome::Refused, error_text),
            Err(Failure::Unknown(error_text)) => (Outcome::Unknown, error_text),
            Err(Failure::Wrong(error_text)) => {
                self.wrong.get_or_init(|| format!("node{}, {what}: {error_text}", node + 1));
                (Outcome::Unknown, error_text)
            }
        }
    }

    /// Performs one write to check that a node is serving.
    pub(crate) fn probe_write(&self, connection: &mut dyn Connection, node: usize) -> Transaction {
        self.run_and_record(
            connection,
            node,
            "append after healing",
            &Plan::Single(Action::Append(self.oldest_key(), self.next_element())),
        )
    }

    fn run_and_record(
        &self,
        connection: &mut dyn Connection,
        node: usize,
        what: &'static str,
        plan: &Plan,
    ) -> Transaction {
        let now = || self.start.elapsed().as_micros() as u64;
        let (began, mut steps) = (now(), Vec::new());
        let (outcome, error_text) = self.classify(connection.run(plan, &mut steps), node, what);
        let txn = Transaction { node, what, began, ended: now(), steps, outcome, error_text };
        if let (Outcome::Done, Some((key, _))) = (outcome, txn.appends().last()) {
            self.last_written.store(key, Relaxed);
            self.written.fetch_add(1, Relaxed);
        }
        self.lock_history().push(txn.clone());
        txn
    }

    /// Picks a key, often the most recently written one, which exposes a lagging replica.
    fn pick_key(&self, rng: &mut Rng) -> Key {
        if rng.permille(400) {
            self.last_written.load(Relaxed)
        } else {
            self.oldest_key() + rng.below(ACTIVE_KEY_COUNT as u64) as Key
        }
    }

    fn random_scan(&self, rng: &mut Rng) -> Action {
        Action::Scan(self.pick_key(rng)..self.next_key())
    }

    fn random_read_plan(&self, rng: &mut Rng) -> (&'static str, Plan) {
        let read = Action::Read(self.pick_key(rng));
        match rng.below(10) {
            0 => ("range read", Plan::Single(self.random_scan(rng))),
            1 => {
                let actions = vec![read, self.random_scan(rng), Action::Read(self.pick_key(rng))];
                ("block that reads", Plan::Explicit { actions, commits: true })
            }
            _ => ("point read", Plan::Single(read)),
        }
    }

    fn random_write_plan(&self, rng: &mut Rng, known: &Lists) -> (&'static str, Plan) {
        let (key, element) = (self.pick_key(rng), self.next_element());
        let turn = self.start.elapsed().as_millis() as u64 / LARGE_WRITE_INTERVAL_MS;
        match rng.below(100) {
            0..30 => ("append", Plan::Single(Action::Append(key, element))),
            30..42 => ("update", Plan::Single(Action::Update(key, element))),
            42..60 => {
                let known = known.get(&key).cloned().unwrap_or_default();
                (
                    "conditional update",
                    Plan::Single(Action::AppendUnless { key, element, known, fails: rng.permille(500) }),
                )
            }
            60..64 if self.last_ballast.fetch_max(turn, Relaxed) < turn => ("ballast", Plan::Single(Action::Ballast)),
            60..76 => {
                let mut actions = vec![Action::Rewrite { key, element, locks: true }];
                actions.extend((0..rng.below(3)).map(|_| self.random_transaction_action(rng, true)));
                ("block with FOR UPDATE", Plan::Explicit { actions, commits: rng.permille(900) })
            }
            _ => {
                let actions = (0..rng.between(2, 4)).map(|_| self.random_transaction_action(rng, false)).collect();
                ("block", Plan::Explicit { actions, commits: rng.permille(900) })
            }
        }
    }

    fn random_transaction_action(&self, rng: &mut Rng, locks: bool) -> Action {
        let (key, element) = (self.pick_key(rng), self.next_element());
        match rng.below(6) {
            0 | 1 => Action::Read(key),
            2 => self.random_scan(rng),
            3 => Action::Append(key, element),
            4 => Action::Update(key, element),
            _ => Action::Rewrite { key, element, locks },
        }
    }
}
