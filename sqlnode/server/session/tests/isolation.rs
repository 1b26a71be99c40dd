//! Golden tests of a session's isolation decisions, on an in-memory store with scripted answers.
//!
//! Each line holds commands separated by ` / `. The expected output lists the replies and, in brackets, the session's
//! actions. `[run]` shows the locking mode.
//!
//! | command | meaning |
//! |---|---|
//! | `query SQL`, `parse SQL`, `data`, `done` | Query; Parse and Sync; CopyData; CopyDone |
//! | `grant waited`, `changed`, `incomplete`, `deadlock` | the answer to the next lock request; by default, unchanged |
//! | `fail advance`, `role`, `commit`, `allocate` | the next such request fails |
//! | `stale` | the next advance goes to a stale snapshot, if the session allows it |
//! | `advisory` | the next execution takes an advisory lock |
//! | `uncommitted` | the next sequence is visible only in the session's transaction |
//! | `short` | the next COPY output runs out of sequence values |

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::error::Error;
use std::path::Path;

use rockpool_session::{
    Action, Bind, Event, Frontend, Input, IsolationInput, IsolationOutput, LockResult, LockingMode, Now, Output, Reply,
    Settings, SqlSession, StatementResult, TransactionState,
};
use rockpool_sql::{
    Caches, CommandTag, Direction, Outcome, Row, Savepoint, Scan, SequenceValues, SqlError, SqlState, Store,
    StoreError, execute_with, prepare,
};
use rockpool_stores::MemoryStore;
use rockpool_types::{LockReason, RowLockStatus, RowLockStrength, TextContext, encode_text};

/// An in-memory store that records the row locks which a statement asks for.
#[derive(Default)]
struct LockingStore {
    rows: MemoryStore,
    mode: LockingMode,
    wanted: RefCell<BTreeSet<Vec<u8>>>,
    held: BTreeSet<Vec<u8>>,
    skipped: BTreeSet<Vec<u8>>,
}

impl Store for LockingStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.rows.get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.rows.scan(start, end, direction)
    }

    fn lock(&self, key: &[u8], _: RowLockStrength, reason: LockReason) -> Result<RowLockStatus, StoreError> {
        match reason {
            LockReason::Change if !self.mode.changes => return Ok(RowLockStatus::No),
            LockReason::Constraint if !self.mode.constraints => return Ok(RowLockStatus::No),
            LockReason::SkipLocked if self.skipped.contains(key) => return Ok(RowLockStatus::Skipped),
            _ if self.held.contains(key) => {}
            _ => drop(self.wanted.borrow_mut().insert(key.to_vec())),
        }
        Ok(RowLockStatus::Yes)
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        self.rows.put(key, value)
    }

    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        self.rows.delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.rows.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.rows.rollback_to(savepoint);
    }
}

struct Driver {
    session: SqlSession,
    store: LockingStore,
    caches: Caches,
    statement_start: Savepoint,
    /// The sequence values of the current execution, once it has asked for any.
    values: Option<SequenceValues>,
    /// The test script's commands that have yet to take effect.
    scripted: VecDeque<String>,
    transcript: Vec<String>,
}

impl Driver {
    fn new() -> Driver {
        let mut driver = Driver {
            session: SqlSession::new("ann", false, "rockpool", Settings::default(), [7; 32]),
            store: LockingStore::default(),
            caches: Caches::new(),
            statement_start: Savepoint(0),
            values: None,
            scripted: VecDeque::new(),
            transcript: Vec::new(),
        };
        driver.send(Frontend::Query(
            "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 10), (2, 20)".into(),
        ));
        driver.transcript.clear();
        driver
    }

    fn send(&mut self, message: Frontend) {
        self.drain_actions();
        self.session.handle_event(Now::default(), Input::Client(message).into());
        self.drain_actions();
    }

    fn drain_actions(&mut self) {
        while let Some(action) = self.session.poll_action() {
            let answer = match action {
                Action::Session(output) => self.execute(output),
                Action::Isolation(output) => self.isolate(output).map(Event::Isolation),
            };
            if let Some(answer) = answer {
                assert!(self.session.poll_action().is_none(), "no action follows one that needs a response");
                self.session.handle_event(Now::default(), answer);
            }
        }
    }

    fn log(&mut self, action: impl std::fmt::Display) {
        self.transcript.push(format!("[{action}]"));
    }

    /// Consumes the test script's next pending command, if it equals `command`.
    fn is_scripted(&mut self, command: &str) -> bool {
        self.scripted.pop_front_if(|next| next == command).is_some()
    }

    fn result_of(&mut self, request: &str, state: SqlState) -> Result<(), SqlError> {
        if self.is_scripted(&format!("fail {request}")) { Err(SqlError::new(state, request)) } else { Ok(()) }
    }

    fn execute(&mut self, output: Output) -> Option<Event> {
        let input = match output {
            Output::Reply(Reply::Complete(tag)) => return self.print(format!("Complete {tag}")),
            Output::Reply(Reply::Error(error)) => return self.print(format!("Error {}", error.state)),
            Output::Reply(Reply::Notice(notice)) => return self.print(format!("Notice {}", notice.message)),
            Output::Unsay => return self.print("[discard replies]".to_owned()),
            Output::Run => return Some(self.run().into()),
            Output::Begin | Output::BeginLocal => {
                self.end_transaction();
                self.log("begin");
                Input::Began(Ok(()))
            }
            Output::Prepare { statement, hints } => {
                self.log("prepare");
                Input::Prepared(prepare(&statement, &self.store, self.session.info(), &self.caches, &hints))
            }
            Output::Commit => {
                self.log("commit");
                let committed = self.result_of("commit", SqlState::SERIALIZATION_FAILURE);
                if committed.is_ok() {
                    self.store.rows.commit();
                }
                self.end_transaction();
                Input::Committed(committed)
            }
            Output::Rollback => {
                self.end_transaction();
                return None;
            }
            Output::Confirm => Input::Confirmed(Ok(true)),
            Output::Again(_) => Input::Resumed(Ok(())),
            Output::CopyIn(_) => Input::Copied(Ok(())),
            Output::CopyData(data) => return self.copy(format!("copy {} bytes", data.len()), Input::Copied(Ok(()))),
            Output::CopyEnd => {
                return self.copy("copy end", Input::Ran(StatementResult::done(Ok(CommandTag::Copy(1)))));
            }
            Output::CopyOut(_) => {
                return self.copy("copy out", Input::Ran(StatementResult::done(Ok(CommandTag::Copy(1)))));
            }
            _ => return None,
        };
        Some(input.into())
    }

    fn isolate(&mut self, output: IsolationOutput) -> Option<IsolationInput> {
        match &output {
            IsolationOutput::AllocateValues(request) => self.log(format!("AllocateValues {}", request.count())),
            IsolationOutput::AllocateInTransaction(_) => self.log("AllocateInTransaction"),
            other => self.log(format!("{other:?}")),
        }
        match output {
            IsolationOutput::BeginStatement { .. } => {
                self.statement_start = self.store.savepoint();
                self.store.wanted.take();
            }
            IsolationOutput::UndoStatement => self.store.rollback_to(self.statement_start),
            IsolationOutput::Advance { drop_reads, .. } => {
                if self.is_scripted("stale") && self.session.try_stale_snapshot() {
                    self.log("stale");
                }
                let dropped_reads = drop_reads && !self.state().wrote;
                let result = self.result_of("advance", SqlState::SERIALIZATION_FAILURE);
                return Some(IsolationInput::Advanced { result, dropped_reads });
            }
            IsolationOutput::CheckRole { .. } => {
                return Some(IsolationInput::RoleChecked(self.result_of("role", SqlState::ADMIN_SHUTDOWN)));
            }
            IsolationOutput::Lock { .. } => return Some(IsolationInput::Locked(self.lock())),
            IsolationOutput::AllocateValues(request) if self.is_scripted("uncommitted") => {
                return Some(IsolationInput::SequenceUncommitted(request));
            }
            IsolationOutput::AllocateValues(request) | IsolationOutput::AllocateInTransaction(request) => {
                let allowed = self.result_of("allocate", SqlState::SEQUENCE_EXHAUSTED);
                let values = self.values.get_or_insert_default();
                let allocated = allowed.and_then(|()| values.reserve_in_transaction(&mut self.store, &request));
                return Some(IsolationInput::Allocated(allocated));
            }
            IsolationOutput::AbandonExecution => self.values = None,
            IsolationOutput::ForgetStatementReads
            | IsolationOutput::UndoAdvisoryLocks
            | IsolationOutput::DropTransaction => {}
        }
        None
    }

    fn print(&mut self, line: String) -> Option<Event> {
        self.transcript.push(line);
        None
    }

    fn state(&mut self) -> TransactionState {
        let wants_locks = !self.store.wanted.get_mut().is_empty();
        let (wrote, holds_locks) = (self.store.savepoint() != Savepoint(0), !self.store.held.is_empty());
        TransactionState { wrote, holds_locks, wants_locks, ..TransactionState::default() }
    }

    fn end_transaction(&mut self) {
        self.store.rollback_to(Savepoint(0));
        self.store.held.clear();
        self.store.skipped.clear();
    }

    fn lock(&mut self) -> Result<LockResult, SqlError> {
        let mut wanted = self.store.wanted.take();
        if self.is_scripted("grant deadlock") {
            return Err(SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock"));
        }
        if self.is_scripted("grant incomplete") {
            self.store.skipped.append(&mut wanted);
            return Ok(LockResult::Incomplete);
        }
        self.store.held.append(&mut wanted);
        let results = [("grant waited", LockResult::Waited), ("grant changed", LockResult::Changed)];
        let scripted = results.into_iter().find(|(command, _)| self.is_scripted(command));
        Ok(scripted.map_or(LockResult::Unchanged, |(_, result)| result))
    }

    fn copy(&mut self, action: impl std::fmt::Display, done: Input) -> Option<Event> {
        self.log(action);
        if !self.is_scripted("short") {
            return Some(done.into());
        }
        let statement = rockpool_sql::parse("SELECT nextval('s')").unwrap().remove(0);
        let prepared = prepare(&statement, &self.store, self.session.info(), &self.caches, &[]).unwrap();
        let requests = prepared.sequences(&self.store).unwrap();
        Some(IsolationInput::NeedsValues { requests, estimated: false, transaction: self.state() }.into())
    }

    fn run(&mut self) -> IsolationInput {
        self.store.mode = self.session.locking_mode();
        let LockingMode { changes, constraints, loose } = self.store.mode;
        let flags = [(true, "run"), (changes, "changes"), (constraints, "constraints"), (loose, "loose")];
        self.log(flags.iter().filter(|(set, _)| *set).map(|(_, name)| *name).collect::<Vec<_>>().join(" "));
        let (statement, info) = (self.session.current_statement().unwrap().statement, self.session.info());
        let prepared = prepare(statement, &self.store, info, &self.caches, &[]).unwrap();
        let requests = prepared.sequences(&self.store).unwrap();
        if self.values.is_none() && !requests.is_empty() {
            return IsolationInput::NeedsValues { requests, estimated: true, transaction: self.state() };
        }
        let (values, mut rows) = (self.values.get_or_insert_default(), Vec::<Row>::new());
        let done = match execute_with(&prepared, &[], &mut self.store, info, values, &mut rows) {
            Ok(Outcome::NeedNumbers(request)) => {
                let transaction = self.state();
                return IsolationInput::NeedsValues { requests: vec![request], estimated: false, transaction };
            }
            Ok(Outcome::Done(tag)) => Ok(tag),
            Err(error) => Err(error),
        };
        self.values = None;
        for row in rows {
            let values = row.iter().zip(prepared.columns().unwrap_or_default());
            let texts: Vec<_> =
                values.map(|(value, column)| encode_text(value, &column.ty, &TextContext::utc())).collect();
            self.transcript.push(texts.join(" | "));
        }
        let transaction = TransactionState { took_advisory_lock: self.is_scripted("advisory"), ..self.state() };
        IsolationInput::Executed(StatementResult::done(done), transaction)
    }
}

impl goldenscript::Runner for Driver {
    type Command = goldenscript::Command;

    fn run(&mut self, line: &goldenscript::Command, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        for command in line.name.split(" / ") {
            match command.split_once(' ').unwrap_or((command, "")) {
                ("query", sql) => self.send(Frontend::Query(sql.to_owned())),
                ("parse", sql) => {
                    self.send(Frontend::Parse { name: String::new(), sql: sql.to_owned(), types: Vec::new() });
                    self.send(Frontend::Sync);
                }
                ("data", _) => self.send(Frontend::CopyData("1\n".into())),
                ("done", _) => self.send(Frontend::CopyDone),
                _ => self.scripted.push_back(command.to_owned()),
            }
        }
        match self.scripted.front() {
            Some(unused) => Err(format!("\"{unused}\" had no effect").into()),
            None => Ok(std::mem::take(&mut self.transcript).join("\n")),
        }
    }
}

#[test]
fn isolation_scripts_match_golden_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/isolation_scripts");
    let mut paths: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    for path in paths {
        println!("{}", path.display());
        goldenscript::run(&mut Driver::new(), path).unwrap();
    }
}

/// Runs a prepared statement as the second of a transaction, and returns the steps that concern its snapshot.
fn snapshot_steps(level: &str, sql: &str, script: &[&str]) -> String {
    let mut driver = Driver::new();
    driver.send(Frontend::Query(format!("BEGIN ISOLATION LEVEL {level}; UPDATE t SET n = 0 WHERE id = 2")));
    driver.send(Frontend::Parse { name: String::new(), sql: sql.to_owned(), types: Vec::new() });
    driver.send(Frontend::Bind(Bind::default()));
    driver.transcript.clear();
    driver.scripted.extend(script.iter().map(ToString::to_string));
    driver.send(Frontend::Execute { portal: String::new(), rows_max: 0 });
    let steps = ["LockGrant", "Latest", "stale", "[run", "[Lock", "Complete", "Error"];
    let steps = driver.transcript.iter().filter_map(|line| steps.into_iter().find(|step| line.contains(step)));
    steps.map(|step| step.trim_start_matches('[')).collect::<Vec<_>>().join(" ")
}

#[test]
fn only_a_lock_grant_confirms_a_stale_snapshot() {
    let (update, level) = ("UPDATE t SET n = n + 1 WHERE id = 1", "READ COMMITTED");
    let cases: [(&str, &[&str], &str); 9] = [
        (update, &["stale"], "Latest stale run Lock Complete"),
        (update, &["stale", "grant changed"], "Latest stale run Lock LockGrant run Complete"),
        (update, &["stale", "grant incomplete", "stale"], "Latest stale run Lock Latest run Lock Complete"),
        ("DELETE FROM t WHERE id = 3", &["stale", "stale"], "Latest stale run Latest run Complete"),
        ("DELETE FROM t WHERE id = 2", &["stale"], "Latest stale run Latest run Complete"),
        ("UPDATE t SET n = n / 0 WHERE id = 1", &["stale"], "Latest stale run Latest run Lock Error"),
        ("UPDATE t SET n = 1 WHERE n = 10", &["stale"], "Latest run Lock Complete"),
        ("INSERT INTO t VALUES (3, 30)", &["stale"], "Latest run Lock Complete"),
        ("SELECT n FROM t WHERE id = 1", &["stale"], "Latest run Complete"),
    ];
    for (sql, script, steps) in cases {
        assert_eq!(snapshot_steps(level, sql, script), steps, "{sql}, {script:?}");
    }
    assert_eq!(snapshot_steps("SERIALIZABLE", update, &["stale"]), "run Lock Complete");
}
