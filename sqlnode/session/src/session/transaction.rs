//! The store's transaction: begun for whatever needs it first, committed by what ends it, and tried again where that is the
//! session's own business.
//!
//! A change of rows that is a transaction by itself is first tried *tentatively*, without the round trip of a begin: its
//! commit checks all that it read. If it fails or writes nothing there is no such check, so the round trip is made then, and
//! the statement runs again unless nothing was committed meanwhile. A block always begins for real: its client sees each
//! statement's answer before any commit could tell that it was stale.

use std::sync::Arc;
use std::time::Duration;

use rand_chacha::rand_core::Rng;
use rockpool_sql::{CommandTag, CopyStatement, HeldMemory, SqlError, SqlState, Statement, StatementKind, Type};

use super::{SqlSession, Waits};
use crate::cursors::Outcome;
use crate::output::{Kept, Output, Ran};

/// What a statement did.
#[derive(Debug)]
pub(super) struct Done {
    pub(super) tag: CommandTag,
    /// Rows for its portal or its cursor.
    pub(super) kept: Kept,
    /// The memory that the kept rows take.
    pub(super) memory: HeldMemory,
}

/// What a transaction is begun for.
#[derive(Debug)]
pub(super) enum Then {
    Prepare { name: String, statement: Arc<Statement>, hints: Vec<Option<Type>> },
    Run,
    Copy(Box<CopyStatement>),
    Mark(String),
}

/// What a commit ends.
#[derive(Debug)]
pub(super) enum Ending {
    /// A block: COMMIT said so.
    Block,
    /// A statement that is a transaction by itself. It did this.
    Alone(Done),
    /// A query, whose last statement did this.
    Query(Done),
    /// A pipeline: Sync said so.
    Pipeline,
}

impl SqlSession {
    /// Has something done in the store's transaction, which is begun first if there is none.
    pub(super) fn in_transaction(&mut self, then: Then) {
        if !self.begun {
            let tentative = self.work.as_mut().is_some_and(|work| {
                let changes_rows = matches!(work.statement.kind(), StatementKind::Dml);
                work.tentative = changes_rows && work.alone && !std::mem::replace(&mut work.tried, true);
                work.tentative
            });
            self.waits = Waits::Begin(then);
            self.outputs.push_back(if tentative { Output::BeginLocal } else { Output::Begin });
            return;
        }
        self.stamp();
        let (waits, output) = match then {
            Then::Prepare { name, statement, hints } => {
                (Waits::Prepare(name, Arc::clone(&statement)), Output::Prepare { statement, hints })
            }
            Then::Run => (Waits::Run, Output::Run),
            Then::Mark(name) => (Waits::Mark(name.clone()), Output::Mark(name)),
            Then::Copy(copy) => {
                self.work.iter_mut().for_each(|work| work.left = true);
                match copy.is_from_client() {
                    true => (Waits::Copied, Output::CopyIn(copy)),
                    false => (Waits::Run, Output::CopyOut(copy)),
                }
            }
        };
        self.waits = waits;
        self.outputs.push_back(output);
    }

    pub(super) fn began(&mut self, then: Then, began: Result<(), SqlError>) -> Result<(), SqlError> {
        match began {
            Ok(()) => {
                self.begun = true;
                rockpool_sql::forget_deferred(self.block.info());
                self.block.info_mut().transaction_time_us = self.now.wall_us;
                self.in_transaction(then);
                Ok(())
            }
            Err(error) if matches!(then, Then::Run) => self.attempt_failed(error),
            Err(error) => Err(error),
        }
    }

    /// A tentative attempt ended without writes: what came of it stands if it ran on the latest state.
    pub(super) fn confirmed(&mut self, ran: Ran, latest: Result<bool, SqlError>) -> Result<(), SqlError> {
        let wants_a_begin = ran.done.as_ref().is_err_and(|error| error.state == SqlState::SERIALIZATION_FAILURE);
        if matches!(latest, Ok(true)) && !wants_a_begin {
            self.work.iter_mut().for_each(|work| work.tentative = false);
            return self.ran(ran);
        }
        self.block.take_remarks();
        if let Err(error) = latest {
            return self.attempt_failed(error);
        }
        // It has lost against nobody, so this is not counted as an attempt.
        self.outputs.push_back(Output::Unsay);
        self.again(Duration::ZERO);
        Ok(())
    }

    /// An attempt at the statement at hand failed. It is made again if it may be: then this is no error.
    pub(super) fn attempt_failed(&mut self, error: SqlError) -> Result<(), SqlError> {
        let chance = self.chance.next_u64();
        let Some(work) = self.work.as_mut().filter(|work| !work.left) else { return Err(error) };
        self.outputs.push_back(Output::Unsay);
        let pause = if work.alone { work.attempts.next(&error, self.now.time, chance) } else { None };
        // A conflict, or a constraint that was put off until the commit, may come of the stale state alone.
        let may_be_stale = error.state == SqlState::SERIALIZATION_FAILURE || error.state.as_str().starts_with("23");
        let pause = if work.tentative && may_be_stale { Some(Duration::ZERO) } else { pause };
        pause.map(|pause| self.again(pause)).ok_or(error)
    }

    fn again(&mut self, pause: Duration) {
        // What it remarked, it is going to say again.
        self.block.take_notices();
        self.begun = false;
        self.waits = Waits::Pause;
        self.outputs.push_back(Output::Again(pause));
    }

    pub(super) fn commit(&mut self, ending: Ending) {
        self.waits = Waits::Commit(ending);
        self.outputs.push_back(Output::Commit);
    }

    pub(super) fn committed(&mut self, ending: Ending, committed: Result<(), SqlError>) -> Result<(), SqlError> {
        match (&ending, committed) {
            (Ending::Alone(_), Err(error)) => return self.attempt_failed(error),
            (_, Err(error)) => {
                self.block.commit_failed();
                return Err(error);
            }
            (_, Ok(())) => (self.begun, self.executed) = (false, false),
        }
        self.block.ended(Outcome::Committed);
        match ending {
            Ending::Block => self.did(CommandTag::Command("COMMIT")),
            Ending::Alone(done) | Ending::Query(done) => self.finish(done),
            Ending::Pipeline => self.ready(),
        }
        Ok(())
    }

    pub(super) fn roll_back(&mut self) {
        (self.begun, self.executed) = (false, false);
        self.outputs.push_back(Output::Rollback);
    }
}
