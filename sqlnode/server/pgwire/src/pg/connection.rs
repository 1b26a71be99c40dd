//! The main loop of a logged-in PostgreSQL connection: reads messages, executes the session state machine's outputs,
//! and writes replies.
//!
//! Replies accumulate in one buffer, which is flushed when a query or pipeline ends, when it grows large, and before
//! waiting for the client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use rockpool_base::Time;
use rockpool_cluster::admission::WriteTimeout;
use rockpool_database::cancel::{CancelCause, CancelRegistration, locks_lost_error, role_cannot_log_in_error};
use rockpool_database::database::{Database, Transaction};
use rockpool_database::locks::SessionLocks;
use rockpool_database::log_target;
use rockpool_database::roles::{self, SessionRole, TransactionalRoles};
use rockpool_proto::limits::PG_MESSAGE_BYTES_MAX;
use rockpool_session::{
    Action, Event, Frontend, Input, Now, Output, Reply, Settings, SqlSession, StatementResult, TransactionStatus,
};
use rockpool_sql::{CommandTag, MemoryReservation, RoleExecutor, RoleStatement, SqlError, SqlState};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::activity::{Activity, ActivityRecorder};
use super::audit_trail::AuditTrail;
use super::backends::SessionBackends;
use super::client_stream::ClientWatch;
use super::copy::CopyIn;
use super::frontend::{self, FrameError};
use super::notifications::Subscription;
use super::respond::{Outbox, Severity};
use super::run::{Execution, RunError, begun, send_buffer};
use super::sessions::OpenSession;
use super::startup::AuthenticatedClient;
use super::streamed::Streams;
use super::{ConnectionEnd, PgShared, Stream};

/// The size above which a connection's input buffer is freed once it is empty.
const INPUT_BUFFER_RETAINED_BYTES: usize = 256 * 1024;
/// A shorter text is parsed too quickly to need a timer or a thread of its own.
const LONG_TEXT_BYTES_MIN: usize = 8 * 1024;
/// The divisor that gives one session's memory limit from the node's SQL memory limit.
const SESSION_MEMORY_DIVISOR: usize = 2;
/// How long an Execute waits to see whether a Sync follows. A client that sends neither Sync nor Flush cannot expect a
/// reply, but its statement should still run.
const SYNC_MESSAGE_WAIT: Duration = Duration::from_millis(50);
/// Grace period for an explicit transaction while the node shuts down.
pub(super) const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(3);

pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    input: BytesMut,
    /// Memory charged for a large message while it is being received.
    input_memory: MemoryReservation,
    pub(super) output: Outbox,
    pub(super) session: SqlSession,
    /// The origin of the session's monotonic clock.
    began: Instant,
    pub(super) transaction: Option<Transaction>,
    pub(super) registered: CancelRegistration,
    pub(super) open: OpenSession,
    pub(super) recorder: ActivityRecorder,
    pub(super) shared: Arc<PgShared>,
    /// The session's database. That of `shared` is the main one.
    pub(super) database: Database,
    pub(super) locks: Arc<SessionLocks>,
    backends: Arc<SessionBackends>,
    audit: AuditTrail,
    pub(super) streams: Streams,
    /// Set while the session listens on any channel.
    pub(super) subscription: Option<Subscription>,
    /// Timestamp of the session's latest commit.
    pub(super) last_commit: rockpool_runtime::Timestamp,
    /// The `COPY FROM STDIN` in progress, if any.
    pub(super) copying: Option<CopyIn>,
    /// The resources of a statement that is waiting for sequence values.
    pub(super) execution: Option<Execution>,
    /// The current statement's timeout task.
    timer: Option<StatementTimer>,
    /// Length of the output buffer when the current statement started.
    output_len_at_start: usize,
}

/// Serves a client until it disconnects, is terminated, or violates the protocol.
pub(super) async fn serve(logged_in: AuthenticatedClient, from: SocketAddr, shared: &Arc<PgShared>) -> ConnectionEnd {
    let AuthenticatedClient { stream, socket, input, user, superuser, database, settings, mut output } = logged_in;
    let secret = i32::from_be_bytes(shared.database.environment().random());
    let registered = shared.cancels.register(secret);
    let (stream, client) = ClientWatch::wrap(stream, socket, registered.slot.ended.clone());
    // Use the idle-in-transaction timeout for writes: a client that does not read its results holds a transaction open
    // just like an idle one.
    let mut stream: Box<dyn Stream> = Box::new(WriteTimeout::new(stream, shared.options.idle_in_transaction_timeout));
    let (open, settings) = match open_session(&user, &database, from, settings, &registered, client, shared).await {
        Ok(opened) => opened,
        Err(error) => {
            output.put_error(Severity::Fatal, &error);
            // Ignore write errors: the client may already be gone.
            let _ = stream.write_all(&output.buffer).await;
            let _ = stream.shutdown().await;
            return ConnectionEnd::Refused(error);
        }
    };
    let seed = shared.database.environment().random();
    let mut session = SqlSession::new(&user, superuser, &database, settings, seed);
    output.put_backend_key_data(registered.process, registered.secret);
    let database_id = open.session_role.database.id;
    let locks = SessionLocks::new(&shared.locks, database_id, registered.process, Arc::clone(&registered.slot));
    session.enable_two_phase_commit();
    let info = session.info_mut();
    info.set_role_executor(Arc::new(TransactionalRoles(shared.database.clone())));
    shared.database.tell_cluster_version(info);
    info.backend_pid = registered.process;
    info.limits.memory = open.role_limits.memory.of_session(shared.options.sql_memory / SESSION_MEMORY_DIVISOR);
    let input_memory = info.limits.memory.hold(0).unwrap_or_default();
    let backends = SessionBackends::new(
        Arc::clone(shared),
        Arc::clone(&locks),
        Arc::clone(&registered.slot),
        Arc::clone(&open.activity),
    );
    info.locks = Some(backends.clone());
    let mut connection = Connection {
        stream,
        input,
        input_memory,
        output,
        session,
        began: Instant::now(),
        transaction: None,
        registered,
        recorder: ActivityRecorder::new(
            Arc::clone(&open.activity),
            Arc::clone(&shared.stats_table),
            shared.metrics.tracer().clone(),
        ),
        open,
        shared: Arc::clone(shared),
        database: shared.database.open(database_id),
        locks,
        backends,
        audit: AuditTrail::new(shared.audit.clone(), user, superuser, from),
        streams: Streams::default(),
        subscription: None,
        last_commit: Default::default(),
        copying: None,
        execution: None,
        timer: None,
        output_len_at_start: 0,
    };
    let ended = connection.run().await;
    // End the session and release its locks before waiting for a client that may not be reading.
    let (mut stream, mut output) = connection.into_transport();
    if let ConnectionEnd::Refused(error) = &ended {
        output.put_error(Severity::Fatal, error);
        let _ = send_buffer(&mut *stream, &mut output.buffer).await;
        let _ = stream.shutdown().await;
    }
    ended
}

/// Opens a session for a role, and computes its initial settings.
async fn open_session(
    user: &str,
    database: &str,
    from: SocketAddr,
    asked: Vec<(String, String)>,
    registered: &CancelRegistration,
    client: ClientWatch,
    shared: &PgShared,
) -> Result<(OpenSession, Settings), SqlError> {
    let session_role =
        SessionRole::load(&shared.database, user, database).await?.ok_or_else(role_cannot_log_in_error)?;
    let activity = Activity::new(registered.process, user, from, shared.database.environment().now_us());
    let settings = initial_settings(&session_role, asked, shared)?;
    Ok((shared.sessions.open(session_role, Arc::clone(&registered.slot), activity, client, &shared.memory)?, settings))
}

/// Computes a session's initial settings: the node's defaults, then the database's, the role's and the client's.
fn initial_settings(
    session_role: &SessionRole,
    asked: Vec<(String, String)>,
    shared: &PgShared,
) -> Result<Settings, SqlError> {
    let milliseconds = |duration: Duration| duration.as_millis().to_string();
    let own = [
        ("statement_timeout".to_owned(), milliseconds(shared.options.statement_timeout)),
        ("idle_in_transaction_session_timeout".to_owned(), milliseconds(shared.options.idle_in_transaction_timeout)),
    ];
    Settings::with_initial(own.into_iter().chain(session_role.settings.iter().cloned()).chain(asked))
        .map(|settings| settings.with_max_connections(shared.options.connections_max))
}

impl Connection {
    fn now(&self) -> Now {
        let elapsed_us = u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX);
        Now { time: Time(elapsed_us), wall_us: self.shared.database.environment().now_us() }
    }

    /// Runs the session until the connection ends.
    async fn run(&mut self) -> ConnectionEnd {
        loop {
            match self.next_event().await {
                Ok(Some(event)) => {
                    let now = self.now();
                    self.recorder.now = now;
                    self.handle_event(now, event);
                }
                Ok(None) => {}
                Err(ended) => return ended,
            }
        }
    }

    /// Passes an event to the session. Parsing a long text or parameter can be cancelled, and times out.
    fn handle_event(&mut self, now: Now, event: Event) {
        let text_bytes = match &event {
            Event::Session(Input::Client(Frontend::Query(sql) | Frontend::Parse { sql, .. })) => sql.len(),
            Event::Session(Input::Client(Frontend::Bind(bind))) => {
                bind.params.iter().flatten().map(|it| it.len()).sum()
            }
            _ => 0,
        };
        if text_bytes > 0 && self.registered.slot.is_cancelled() {
            // A timeout came too late for the previous text.
            self.stop_statement_timer();
        }
        if text_bytes < LONG_TEXT_BYTES_MIN {
            return self.session.handle_event(now, event);
        }
        self.start_statement_timer(self.session.settings().statement_timeout());
        tokio::task::block_in_place(|| self.session.handle_event(now, event));
        // The error's reply needs the cause of a cancellation, and stops the timer itself.
        if !self.registered.slot.is_cancelled() {
            self.stop_statement_timer();
        }
    }

    /// Drops everything except what is needed for a last message to the client.
    fn into_transport(self) -> (Box<dyn Stream>, Outbox) {
        (self.stream, self.output)
    }

    fn check_not_ended(&self) -> Result<(), ConnectionEnd> {
        self.registered.slot.check_not_ended().map_err(ConnectionEnd::Refused)
    }

    /// Executes the session's pending actions, and returns its next event, or `None` if it has new actions instead.
    async fn next_event(&mut self) -> Result<Option<Event>, ConnectionEnd> {
        while let Some(action) = self.session.poll_action() {
            let answer = match action {
                Action::Session(output) => {
                    let _step = self.recorder.record_output(&output, &self.session);
                    // An ended session neither starts nor commits anything, and reports its end as the only error.
                    if matches!(output, Output::Start { .. } | Output::Commit | Output::Reply(Reply::Error(_))) {
                        self.check_not_ended()?;
                    }
                    self.audit.observe(&output, &self.session);
                    let answer = self.execute_output(output).await?;
                    self.audit.wait_until_stored().await;
                    answer
                }
                Action::Isolation(output) => self.isolate(output).await.map(Event::Isolation),
            };
            if answer.is_some() {
                self.backends.end_execution().into_iter().for_each(|warning| self.session.warn(warning));
                return Ok(answer);
            }
        }
        self.streams.drop_closed();
        self.flush_if_full().await?;
        Ok(self.next_message().await?.map(Event::Session))
    }

    /// Reads the next client message, flushing buffered replies before it waits. Returns `None` if the message has been
    /// rejected.
    async fn next_message(&mut self) -> Result<Option<Input>, ConnectionEnd> {
        loop {
            self.check_not_ended()?;
            let is_query = self.input.first() == Some(&b'Q');
            let encoding = self.session.settings().client_encoding();
            if let Err(error) = rockpool_session::transcode_client_frame(&mut self.input, encoding) {
                self.recorder.now = self.now();
                self.session.reject_message(self.recorder.now, is_query, error);
                return Ok(None);
            }
            match frontend::next_message(&mut self.input, PG_MESSAGE_BYTES_MAX) {
                Ok(Some(message)) => return Ok(Some(Input::Client(message))),
                Ok(None) => {}
                Err(invalid @ FrameError::Text(_)) => {
                    let error = SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, invalid.to_string());
                    self.recorder.now = self.now();
                    self.session.reject_message(self.recorder.now, is_query, error);
                    return Ok(None);
                }
                Err(error) => return Err(error.into()),
            }
            self.flush().await?;
            if self.input.is_empty() && self.input.capacity() > INPUT_BUFFER_RETAINED_BYTES {
                self.input = BytesMut::new();
            }
            let long = if self.input.capacity() > INPUT_BUFFER_RETAINED_BYTES { self.input.capacity() } else { 0 };
            self.input_memory.resize(long).map_err(ConnectionEnd::Refused)?;
            let in_transaction = self.session.phase() != TransactionStatus::Idle;
            let idle_until = self.session.poll_timeout().map(|time| self.began + time.since(Time::default()));
            let stopping = &self.shared.stopping;
            let stop = async {
                stopping.cancelled().await;
                if in_transaction {
                    tokio::time::sleep(SHUTDOWN_GRACE_PERIOD).await;
                }
            };
            let idle = async {
                match idle_until {
                    Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
                    None => std::future::pending().await,
                }
            };
            let subscription = self.subscription.as_ref().filter(|_| !in_transaction);
            let notified = async {
                match subscription {
                    Some(subscription) => subscription.wait().await,
                    None => std::future::pending().await,
                }
            };
            let locks = Arc::clone(&self.locks);
            tokio::select! {
                biased;
                () = self.registered.slot.ended.cancelled() => {}
                () = locks.wait_until_locks_lost() => return Err(ConnectionEnd::Refused(locks_lost_error())),
                read = self.stream.read_buf(&mut self.input) => {
                    if read? == 0 {
                        return Err(ConnectionEnd::Closed);
                    }
                }
                () = stop => {
                    let message = "terminating connection because the node is stopping";
                    return Err(ConnectionEnd::Refused(SqlError::new(SqlState::ADMIN_SHUTDOWN, message)));
                }
                () = idle => return Ok(Some(Input::TimedOut)),
                () = notified => self.queue_notifications()?,
            }
        }
    }

    /// Executes one output of the session's state machine, and returns the resulting input for it, if any.
    async fn execute_output(&mut self, output: Output) -> Result<Option<Event>, ConnectionEnd> {
        match output {
            Output::Reply(ready @ Reply::Ready(TransactionStatus::Idle)) => {
                self.queue_notifications()?;
                self.queue_reply(ready);
            }
            Output::Reply(reply) => self.queue_reply(reply),
            Output::Flush => {
                self.registered.slot.end_batch();
                self.flush().await?;
                // A later retry must undo neither the replies nor the advisory locks from before this point.
                self.output_len_at_start = 0;
                self.locks.begin_attempt(self.session.settings().lock_timeout(), false).await;
            }
            Output::Start { timeout } => {
                self.flush_if_full().await?;
                self.output_len_at_start = self.output.buffer.len();
                self.start_statement_timer(timeout);
            }
            Output::Stop => self.stop_statement_timer(),
            Output::Finished { statement, took } => {
                self.stop_statement_timer();
                self.shared.metrics.statement_finished(statement.kind(), took);
            }
            Output::LookAhead => return answer(Input::SyncFollows(self.is_next_message_sync().await?)),
            Output::Confirm => return answer(Input::Confirmed(self.is_snapshot_latest().await)),
            Output::Begin | Output::BeginLocal => {
                let begun = self.begin_transaction(matches!(output, Output::BeginLocal)).await;
                return answer(Input::Began(split_statement_error(begun)?));
            }
            Output::Prepare { statement, hints } => {
                let selected = self.select_snapshot(Some(&*statement)).await;
                return answer(Input::Prepared(selected.and_then(|()| self.prepare(&statement, &hints))));
            }
            Output::Run => return self.run_current_statement().await.map(Some),
            Output::Fetch { rows, formats, describe } => {
                return answer(Input::Ran(Box::pin(self.send_fetched_rows(&rows, &formats, describe)).await?));
            }
            Output::Unsay => self.output.buffer.truncate(self.output_len_at_start),
            Output::Again(pause) => return answer(Input::Resumed(self.wait_before_retry(pause).await)),
            Output::CopyOut(copy) => {
                let copied = self.copy_out(&copy).await;
                return self.report(copied, |tag| Input::Ran(StatementResult::done(tag))).map(Some);
            }
            Output::CopyIn(copy) => {
                let copied = self.start_copy_in(*copy).await;
                return answer(Input::Copied(split_statement_error(copied)?));
            }
            Output::CopyData(data) => {
                let copied = self.consume_copy_data(&data, false).await;
                return self.report(copied, |count| Input::Copied(count.map(drop))).map(Some);
            }
            Output::CopyEnd => {
                let copied = self.consume_copy_data(&[], true).await;
                return self
                    .report(copied, |count| Input::Ran(StatementResult::done(count.map(CommandTag::Copy))))
                    .map(Some);
            }
            Output::Role(role) => {
                let changed = self.execute_role_statement(&role).await;
                if changed.is_ok() && !self.session.role_shares_transaction() {
                    self.audit.record_own_commit();
                }
                return answer(Input::Ran(StatementResult::done(changed.map(CommandTag::Command))));
            }
            Output::Commit => {
                // A pipeline commits outside of any statement, and its deferred triggers can run for ever.
                let needs_timer = !self.registered.slot.is_running() && rockpool_sql::has_deferred(self.session.info());
                if needs_timer {
                    self.start_statement_timer(self.session.settings().statement_timeout());
                }
                let committed = match self.session.two_phase_step().map(|(action, gid)| (action, gid.to_owned())) {
                    Some((action, gid)) => Box::pin(self.run_two_phase_step(action, gid)).await,
                    None => self.commit_and_finish_job().await,
                };
                if needs_timer && committed.is_ok() {
                    self.stop_statement_timer();
                }
                self.audit.observe_commit(&committed);
                if committed.is_ok() {
                    self.locks.release_transaction_locks().await;
                }
                return answer(Input::Committed(committed));
            }
            Output::Rollback => {
                self.transaction.iter_mut().for_each(|it| it.store_mut().clear_savepoints());
                self.release_row_locks().await;
                (self.transaction, self.copying) = (None, None);
                self.locks.release_transaction_locks().await;
            }
            Output::BlockFailed => {
                self.copying = None;
                self.release_row_locks().await;
                self.locks.release_since_last_savepoint().await;
            }
            Output::Mark(name) => {
                let marked = begun(&mut self.transaction).map(|it| it.store_mut().create_savepoint(&name));
                self.locks.record_savepoint(&name);
                return answer(Input::Marked(marked));
            }
            Output::RollbackTo(name, writes) => {
                self.transaction.iter_mut().for_each(|it| it.store_mut().rollback_to_savepoint(&name, writes));
                self.release_row_locks().await;
                self.locks.roll_back_to(&name).await;
            }
            Output::Release(name) => {
                self.transaction.iter_mut().for_each(|it| it.store_mut().release_savepoint(&name));
                self.locks.release_savepoint(&name);
            }
            Output::Unlock => {
                self.settle_channels(Default::default());
                self.locks.unlock_all().await;
            }
            Output::Close(why) => return Err(why.map_or(ConnectionEnd::Closed, |why| ConnectionEnd::Refused(*why))),
        }
        Ok(None)
    }

    /// Appends a reply to the output buffer.
    fn queue_reply(&mut self, mut reply: Reply) {
        if let Reply::Error(error) = &mut reply {
            if error.state == SqlState::QUERY_CANCELED && self.registered.slot.is_cancelled() {
                let cause = self.registered.slot.cancellation_error();
                error.state = cause.state;
                error.message.clone_from(&cause.message);
            }
            self.shared.metrics.statement_failed(error.state.as_str());
        }
        if matches!(reply, Reply::Error(_) | Reply::Ready(_)) {
            self.stop_statement_timer();
            self.registered.slot.end_batch();
        }
        self.output.encoding = self.session.settings().client_encoding();
        match reply {
            Reply::Notice(_) if let Some(raised) = self.session.take_raised_notice() => {
                self.output.put_raised_notice(&raised)
            }
            reply => self.output.put_reply(reply),
        }
    }

    /// Enables cancellation and starts the timeout for a new statement.
    fn start_statement_timer(&mut self, timeout: Option<Duration>) {
        self.session.info_mut().limits.cancel = Some(self.registered.slot.begin_statement());
        self.timer = timeout.into_iter().chain(self.open.session_role.quota.statement_time).min().map(|limit| {
            let slot = Arc::clone(&self.registered.slot);
            StatementTimer(tokio::spawn(async move {
                tokio::time::sleep(limit).await;
                slot.cancel(CancelCause::Timeout);
            }))
        });
    }

    fn stop_statement_timer(&mut self) {
        self.end_execution();
        self.timer = None;
        self.registered.slot.end_statement();
    }

    /// Returns whether the next message is a Sync. Waits briefly, since it may arrive in a later packet.
    async fn is_next_message_sync(&mut self) -> Result<bool, ConnectionEnd> {
        let deadline = tokio::time::Instant::now() + SYNC_MESSAGE_WAIT;
        loop {
            if let Some(follows) = frontend::next_is_sync(&self.input) {
                return Ok(follows);
            }
            let Ok(read) = tokio::time::timeout_at(deadline, self.stream.read_buf(&mut self.input)).await else {
                return Ok(false);
            };
            if read? == 0 {
                return Err(ConnectionEnd::Closed);
            }
        }
    }

    async fn execute_role_statement(&mut self, role: &RoleStatement) -> Result<&'static str, SqlError> {
        let (database, info) = (&self.shared.database, self.session.info());
        let statement = self.session.current_statement().map(|current| current.statement);
        let statement = statement.ok_or_else(|| SqlError::internal("there is no current statement"))?;
        database.tell_cluster_version(info);
        if self.session.role_shares_transaction() {
            let (executor, store) = (TransactionalRoles(database.clone()), begun(&mut self.transaction)?.store_mut());
            store.begin_statement(self.registered.process, false);
            return tokio::task::block_in_place(|| executor.execute(statement.text(), store, info)).map(|(tag, _)| tag);
        }
        let tag = roles::execute_role_statement(database, info, statement, role)
            .await
            .map_err(|error| self.with_cancel_cause(error))?;
        self.shared.sessions.trigger_role_recheck();
        self.update_root_password(role);
        Ok(tag)
    }

    /// Updates this node's `pgpass` when root's password changes. The other nodes fetch the new password from this one.
    fn update_root_password(&mut self, role: &RoleStatement) {
        let Some(password) = &role.password else { return };
        if !role.names.iter().any(|name| name == roles::ROOT) {
            return;
        }
        let kept = match (password, &self.shared.root_password) {
            (Some(password), Some(kept)) if !password.starts_with(roles::VERIFIER_PREFIX) => kept.replace(password),
            (_, None) => return,
            _ => Err("it was not given in plain text".to_owned()),
        };
        if let Err(why) = kept {
            let message = format!(
                "root's new password could not be written to the nodes' pgpass files ({why}); they hold the old one \
                 until you update them yourself"
            );
            tracing::warn!(target: log_target!(), "{message}");
            self.session.warn(message);
        }
    }
}

fn answer(input: Input) -> Result<Option<Event>, ConnectionEnd> {
    Ok(Some(input.into()))
}

/// Separates statement errors, which go to the session, from connection failures, which end the loop.
fn split_statement_error<T>(result: Result<T, RunError>) -> Result<Result<T, SqlError>, ConnectionEnd> {
    match result {
        Ok(done) => Ok(Ok(done)),
        Err(RunError::Statement(error)) => Ok(Err(error)),
        Err(RunError::Connection(ended)) => Err(ended),
    }
}

/// The task that enforces a statement's timeout. Dropping it cancels the timer.
struct StatementTimer(tokio::task::JoinHandle<()>);

impl Drop for StatementTimer {
    fn drop(&mut self) {
        self.0.abort();
    }
}
