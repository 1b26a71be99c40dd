//! Session activity tracking for monitoring: each session's state, statement statistics and trace spans.
//!
//! This is on every statement's hot path. For a statement shape that the session has run before, it reads no clock,
//! allocates nothing, and takes only the session's own lock, which only listings contend for.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use rockpool_base::Time;
use rockpool_database::database::statement_stats::{StatementStats, StatsTable};
use rockpool_database::traces::{Span, Tracer};
use rockpool_session::{Now, Output, Reply, SqlSession, TransactionStatus};
use rockpool_sql::{Statement, StatementKind};
use rockpool_types::BackendInfo;
use serde::Serialize;

/// Maximum statement statistics entries that a session caches.
const CACHED_STATS_MAX: usize = 256;
/// Maximum length of `application_name`, in characters.
const APPLICATION_CHARS_MAX: usize = 63;

/// Maximum length of a statement in `pg_stat_activity`, as in PostgreSQL.
const STATEMENT_BYTES_MAX: usize = 1_023;

const STATE_ACTIVE: &str = "active";
const STATE_IDLE: &str = "idle";
const STATE_IDLE_IN_TRANSACTION: &str = "idle in transaction";
const STATE_ABORTED_TRANSACTION: &str = "idle in transaction (aborted)";
/// The session states, named as in PostgreSQL.
pub const SESSION_STATES: [&str; 4] = [STATE_ACTIVE, STATE_IDLE, STATE_IDLE_IN_TRANSACTION, STATE_ABORTED_TRANSACTION];

/// A session's shared state, as visible to monitoring.
pub(super) struct Activity {
    pub(super) pid: i32,
    pub(super) role: Arc<str>,
    pub(super) from: SocketAddr,
    connected_us: i64,
    current: Mutex<ActivityState>,
}

#[derive(Clone)]
struct ActivityState {
    state: &'static str,
    since_us: i64,
    transaction_since_us: Option<i64>,
    /// The running statement, or else the last one.
    statement: Option<Arc<StatementStats>>,
    /// The beginning of that statement's text.
    statement_text: String,
    statement_since_us: Option<i64>,
    wait_event: Option<WaitEvent>,
    application: String,
}

/// What a running statement waits for.
#[derive(Clone, Copy)]
pub(super) enum WaitEvent {
    RowLock,
    AdvisoryLock,
    Sleep,
}

/// Shows a session as waiting until it is dropped.
pub(super) struct Waiting<'a>(&'a Activity);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.current.lock().wait_event = None;
    }
}

/// A snapshot of one session, for the console's session list.
#[derive(Debug, Serialize)]
pub struct SessionRow {
    #[serde(rename = "id")]
    pub pid: i32,
    pub role: String,
    from: SocketAddr,
    application: String,
    pub state: &'static str,
    since_us: i64,
    pub transaction_since_us: Option<i64>,
    statement: Option<String>,
}

impl Activity {
    pub(super) fn new(pid: i32, role: &str, from: SocketAddr, now_us: i64) -> Arc<Activity> {
        let current = Mutex::new(ActivityState {
            state: STATE_IDLE,
            since_us: now_us,
            transaction_since_us: None,
            statement: None,
            statement_text: String::new(),
            statement_since_us: None,
            wait_event: None,
            application: String::new(),
        });
        Arc::new(Activity { pid, role: role.into(), from, connected_us: now_us, current })
    }

    pub(super) fn begin_wait(&self, event: WaitEvent) -> Waiting<'_> {
        self.current.lock().wait_event = Some(event);
        Waiting(self)
    }

    pub(super) fn to_backend_info(&self) -> BackendInfo {
        let current = self.current.lock().clone();
        let wait_event = match current.wait_event {
            Some(WaitEvent::RowLock) => Some(("Lock", "tuple")),
            Some(WaitEvent::AdvisoryLock) => Some(("Lock", "advisory")),
            Some(WaitEvent::Sleep) => Some(("Timeout", "PgSleep")),
            None => (current.state != STATE_ACTIVE).then_some(("Client", "ClientRead")),
        };
        let mut backend = BackendInfo::default();
        backend.pid = self.pid;
        backend.role = self.role.to_string();
        backend.application = current.application;
        backend.client = Some(self.from);
        backend.connected_us = self.connected_us;
        backend.transaction_since_us = current.transaction_since_us;
        backend.statement_since_us = current.statement_since_us;
        backend.state_since_us = current.since_us;
        backend.state = current.state.to_owned();
        backend.wait_event = wait_event.map(|(kind, name)| (kind.to_owned(), name.to_owned()));
        backend.statement = current.statement_text;
        backend
    }

    pub(super) fn to_session_row(&self) -> SessionRow {
        let ActivityState { state, since_us, transaction_since_us, statement, application, .. } =
            self.current.lock().clone();
        SessionRow {
            pid: self.pid,
            role: self.role.to_string(),
            from: self.from,
            application,
            state,
            since_us,
            transaction_since_us,
            statement: statement.map(|stats| stats.text.clone()),
        }
    }
}

/// Updates a session's activity record, statistics and traces from its connection task.
pub(super) struct ActivityRecorder {
    activity: Arc<Activity>,
    stats_table: Arc<StatsTable>,
    cached: BTreeMap<u64, Arc<StatementStats>>,
    tracer: Tracer,
    /// The time of the session's last input.
    pub(super) now: Now,
    /// The start time of the running statement, if any.
    running: Option<Time>,
    rows: u64,
    span: Option<Span>,
}

impl ActivityRecorder {
    pub(super) fn new(activity: Arc<Activity>, stats_table: Arc<StatsTable>, tracer: Tracer) -> ActivityRecorder {
        let now = Now { wall_us: activity.current.lock().since_us, ..Now::default() };
        ActivityRecorder {
            activity,
            stats_table,
            cached: BTreeMap::new(),
            tracer,
            now,
            running: None,
            rows: 0,
            span: None,
        }
    }

    /// Records an output of the session's state machine. If that output starts a step of a traced statement, returns
    /// the step's span.
    pub(super) fn record_output(&mut self, output: &Output, session: &SqlSession) -> Option<Span> {
        match output {
            Output::Start { .. } => self.begin_statement(session.current_statement()?.statement),
            Output::Reply(Reply::Complete(tag)) => self.rows = tag.rows(),
            Output::Finished { statement, .. } => {
                // A statement that the session executes internally finishes without a `Start` output.
                if self.running.is_none() {
                    self.begin_statement(statement);
                }
                self.end_statement(None);
            }
            Output::Stop => self.end_statement(None),
            Output::Reply(Reply::Error(error)) => self.end_statement(Some(error.state.as_str())),
            Output::Reply(Reply::Setting(setting)) if setting.name == "application_name" => {
                self.activity.current.lock().application = setting.value.chars().take(APPLICATION_CHARS_MAX).collect();
            }
            Output::Reply(Reply::Ready(phase)) => self.set_idle(*phase),
            Output::Begin | Output::BeginLocal => return self.start_step_span("begin"),
            Output::Run | Output::CopyOut(_) | Output::CopyEnd | Output::Role(_) => {
                return self.start_step_span("execute");
            }
            Output::Confirm => return self.start_step_span("confirm"),
            Output::Again(_) => return self.start_step_span("retry"),
            Output::Commit => return self.start_step_span("commit"),
            _ => {}
        }
        None
    }

    /// Starts a child span for a step of the running statement, if that is traced.
    pub(super) fn start_step_span(&self, name: &'static str) -> Option<Span> {
        self.span.as_ref()?.child(name)
    }

    fn begin_statement(&mut self, statement: &Statement) {
        let shape = statement.fingerprint();
        if !self.cached.get(&shape).is_some_and(|stats| stats.is_tracked()) {
            if self.cached.len() >= CACHED_STATS_MAX {
                self.cached.pop_first();
            }
            self.cached.insert(shape, self.stats_table.get_or_insert(&self.activity.role, statement));
        }
        let stats = &self.cached[&shape];
        self.running = Some(self.now.time);
        self.span = self.tracer.start_sampled_trace();
        if let Some(span) = &mut self.span {
            let verb = stats.text.split(|letter: char| !letter.is_ascii_alphabetic()).find(|word| !word.is_empty());
            span.set_name(verb.unwrap_or_default().to_ascii_uppercase());
            span.set_attribute("db.system.name", "rockpool");
            span.set_attribute("db.query.text", stats.text.clone());
            span.set_attribute("user.name", Arc::clone(&self.activity.role));
            span.set_attribute("rockpool.session.pid", i64::from(self.activity.pid));
        }
        let mut current = self.activity.current.lock();
        (current.state, current.since_us) = (STATE_ACTIVE, self.now.wall_us);
        // Statements that may hold a password or another secret are shown without their values.
        let text = match statement.kind() {
            StatementKind::Role(_) | StatementKind::Set { .. } | StatementKind::Unsupported(_) => &stats.text,
            _ => statement.text(),
        };
        text[..text.floor_char_boundary(STATEMENT_BYTES_MAX)].clone_into(&mut current.statement_text);
        current.statement_since_us = Some(self.now.wall_us);
        current.transaction_since_us.get_or_insert(self.now.wall_us);
        if !current.statement.as_ref().is_some_and(|last| Arc::ptr_eq(last, stats)) {
            current.statement = Some(Arc::clone(stats));
        }
    }

    fn end_statement(&mut self, sqlstate: Option<&str>) {
        let rows = std::mem::take(&mut self.rows);
        let Some(began) = self.running.take() else { return };
        if let Some(stats) = &self.activity.current.lock().statement {
            stats.record_execution(self.now.time.since(began), sqlstate.is_none().then_some(rows));
        }
        if let (Some(mut span), Some(sqlstate)) = (self.span.take(), sqlstate) {
            span.mark_failed(sqlstate);
        }
    }

    fn set_idle(&self, phase: TransactionStatus) {
        let mut current = self.activity.current.lock();
        current.since_us = self.now.wall_us;
        current.state = match phase {
            TransactionStatus::Idle => STATE_IDLE,
            TransactionStatus::Implicit | TransactionStatus::Open => STATE_IDLE_IN_TRANSACTION,
            TransactionStatus::Failed => STATE_ABORTED_TRANSACTION,
        };
        current.transaction_since_us.take_if(|_| phase == TransactionStatus::Idle);
    }
}
