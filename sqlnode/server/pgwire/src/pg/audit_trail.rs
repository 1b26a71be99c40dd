//! Writes a session's role and schema changes to the audit log. A change is recorded when its outcome is known,
//! which is at the end of its transaction.

use std::net::SocketAddr;

use rockpool_database::audit::{AuditLog, Category, Outcome, Record};
use rockpool_database::roles::{describe, split_description};
use rockpool_session::{Output, Reply, SqlSession, TransactionStatus};
use rockpool_sql::{SqlError, SqlState, StatementKind};

/// Maximum schema changes that wait for their transaction's end. Further ones are recorded with an unknown outcome.
const UNCOMMITTED_MAX: usize = 1_000;

pub(super) struct AuditTrail {
    log: AuditLog,
    role: String,
    superuser: bool,
    from: SocketAddr,
    /// The text of the running schema change, without its literals, or the description of the running role statement.
    running: Option<String>,
    uncommitted: Vec<String>,
    /// The savepoints, each with the number of uncommitted changes before it.
    savepoints: Vec<(String, usize)>,
    /// True if the last commit may or may not have happened.
    commit_unknown: bool,
    /// True if a change was recorded as done since the last call of [`AuditTrail::wait_until_stored`].
    unstored: bool,
}

fn outcome_of(error: &SqlError) -> Outcome {
    match error.state {
        SqlState::INSUFFICIENT_PRIVILEGE => Outcome::Denied,
        SqlState::STATEMENT_COMPLETION_UNKNOWN => Outcome::Unknown,
        _ => Outcome::Failed,
    }
}

impl AuditTrail {
    pub(super) fn new(log: AuditLog, role: String, superuser: bool, from: SocketAddr) -> AuditTrail {
        let (uncommitted, savepoints) = (Vec::new(), Vec::new());
        AuditTrail {
            log,
            role,
            superuser,
            from,
            running: None,
            uncommitted,
            savepoints,
            commit_unknown: false,
            unstored: false,
        }
    }

    /// Follows an output of the session's state machine, before it is executed.
    pub(super) fn observe(&mut self, output: &Output, session: &SqlSession) {
        match output {
            Output::Start { .. } => {
                let statement = session.current_statement().map(|current| current.statement);
                self.running = statement.and_then(|statement| match statement.kind() {
                    StatementKind::Ddl => Some(statement.normalized_text()),
                    StatementKind::Role(role) => Some(describe(statement, role)),
                    _ => None,
                });
            }
            Output::Finished { statement, .. } => {
                for change in
                    self.running.take().into_iter().chain(session.nested_schema_changes(statement).iter().cloned())
                {
                    match session.phase() {
                        TransactionStatus::Idle => self.record(&change, Outcome::Ok, ""),
                        _ if self.uncommitted.len() < UNCOMMITTED_MAX => self.uncommitted.push(change),
                        _ => self.record(&change, Outcome::Unknown, "its transaction was still open"),
                    }
                }
            }
            Output::Flush => {
                session
                    .schema_changes_committed_by_call()
                    .iter()
                    .for_each(|change| self.record(change, Outcome::Ok, ""));
            }
            // An error's message may quote values, so only its code is recorded.
            Output::Reply(Reply::Error(error)) => {
                if let Some(change) = self.running.take() {
                    self.record(&change, outcome_of(error), &format!("SQLSTATE {}", error.state));
                }
            }
            Output::Rollback if self.commit_unknown => self.end_transaction(Outcome::Unknown),
            Output::Rollback => self.end_transaction(Outcome::RolledBack),
            Output::Mark(name) => self.savepoints.push((name.clone(), self.uncommitted.len())),
            Output::Release(name) => self.savepoints.truncate(self.find_savepoint(name).unwrap_or(0)),
            Output::RollbackTo(name, _) => {
                if let Some(at) = self.find_savepoint(name) {
                    self.savepoints.truncate(at + 1);
                    self.record_uncommitted(self.savepoints[at].1, Outcome::RolledBack);
                }
            }
            _ => {}
        }
    }

    pub(super) fn observe_commit(&mut self, committed: &Result<(), SqlError>) {
        match committed {
            Ok(()) => self.end_transaction(Outcome::Ok),
            Err(error) => self.commit_unknown = outcome_of(error) == Outcome::Unknown,
        }
    }

    /// Records that the running statement has committed in a transaction of its own.
    pub(super) fn record_own_commit(&mut self) {
        if let Some(change) = self.running.take() {
            self.record(&change, Outcome::Ok, "");
        }
    }

    /// Waits until the records of successful changes are stored, so that a client is told of a change only afterwards.
    pub(super) async fn wait_until_stored(&mut self) {
        if std::mem::take(&mut self.unstored) {
            Box::pin(self.log.flush()).await;
        }
    }

    fn find_savepoint(&self, name: &str) -> Option<usize> {
        self.savepoints.iter().rposition(|(other, _)| other == name)
    }

    fn end_transaction(&mut self, outcome: Outcome) {
        self.savepoints.clear();
        self.commit_unknown = false;
        self.record_uncommitted(0, outcome);
    }

    fn record_uncommitted(&mut self, from: usize, outcome: Outcome) {
        for change in self.uncommitted.split_off(from) {
            self.record(&change, outcome, "");
        }
    }

    fn record(&mut self, change: &str, outcome: Outcome, detail: &str) {
        let (category, (action, target, options)) = match split_description(change) {
            Some(parts) => (Category::Admin, parts),
            None => (Category::Schema, ("schema.change", change, "")),
        };
        let category = if self.superuser { category } else { Category::User };
        let details: Vec<_> = [options, detail].into_iter().filter(|text| !text.is_empty()).collect();
        self.log
            .begin(Record::new(category, &self.role, self.from, action, target))
            .finish(outcome, details.join(", "));
        self.unstored |= outcome == Outcome::Ok;
    }
}

impl Drop for AuditTrail {
    fn drop(&mut self) {
        self.end_transaction(Outcome::RolledBack);
        if let Some(change) = self.running.take() {
            self.record(&change, Outcome::Failed, "the session ended");
        }
    }
}
