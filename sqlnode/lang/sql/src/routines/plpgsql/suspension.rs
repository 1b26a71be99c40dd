//! COMMIT and ROLLBACK, by continuations.
//!
//! A statement can't wait for a commit. So the interpreter unwinds instead, and each construct records its position. The
//! session ends the transaction and runs the statement again, which follows those positions back in. A saved frame
//! never changes, so every rerun of the next transaction starts from the same state.

use std::sync::Arc;

use rockpool_binder::Shape;
use rockpool_catalog::Routine;
use rockpool_catalog::session::{MemoryReservation, Row};
use rockpool_plan::env::{row_bytes, value_memory_bytes};
use rockpool_types::func::RecordFields;
use rockpool_types::{Result, SqlError, SqlState, Value};

use super::frame::{Flow, Frame, Variable};
use crate::routines::convert::Typed;
use crate::routines::executor::Executor;

/// Code that may end transactions. A procedure keeps its definition, even if that is replaced between two of them.
#[derive(Clone, Debug)]
pub(crate) enum Callee {
    Procedure(Arc<Routine>),
    InlineBlock(Arc<str>),
}

#[derive(Debug)]
pub(crate) struct SavedFrame {
    pub(crate) callee: Callee,
    pub(in crate::routines) result: Shape,
    variables: Vec<Variable>,
    row_count: u64,
    positions: Vec<Position>,
    _memory: MemoryReservation,
}

/// How far one construct has run.
#[derive(Clone, Debug)]
pub(super) enum Position {
    TransactionEnd {
        commits: bool,
    },
    Call(Arc<SavedFrame>),
    Statement(usize),
    /// `None` stands for ELSE.
    Branch(Option<usize>),
    Handler(usize, SqlError),
    Range {
        at: i64,
        to: i64,
        step: i64,
    },
    /// A loop's rows, and the index of the next one.
    Rows(Arc<HeldRows>, usize),
    /// A loop's array, and the index of the current element or slice.
    Array(Typed, usize),
}

/// The rows that a loop had yet to visit when its transaction ended.
#[derive(Debug)]
pub(super) struct HeldRows {
    pub(super) columns: RecordFields,
    pub(super) rows: Vec<Row>,
    memory: MemoryReservation,
}

impl HeldRows {
    pub(super) fn new(columns: &RecordFields, executor: &dyn Executor) -> Result<Self> {
        Ok(HeldRows {
            columns: Arc::clone(columns),
            rows: Vec::new(),
            memory: executor.root().session.limits.memory.hold(0)?,
        })
    }

    pub(super) fn push(&mut self, row: Row) -> Result<()> {
        self.memory.resize(self.memory.bytes() + row_bytes(&row))?;
        self.rows.push(row);
        Ok(())
    }
}

impl Callee {
    pub(crate) fn procedure(&self) -> Option<&Routine> {
        if let Callee::Procedure(routine) = self { Some(routine) } else { None }
    }
}

impl SavedFrame {
    /// Returns false if the call stopped at a ROLLBACK.
    pub(crate) fn commits(&self) -> bool {
        match self.positions.first() {
            Some(Position::Call(inner)) => inner.commits(),
            innermost => matches!(innermost, Some(Position::TransactionEnd { commits: true })),
        }
    }
}

fn termination_error() -> SqlError {
    SqlError::new(SqlState::INVALID_TRANSACTION_TERMINATION, "invalid transaction termination")
}

impl Frame<'_> {
    pub(super) fn is_resuming(&self) -> bool {
        !self.positions.is_empty()
    }

    /// Passes on the flow of a construct, and records its position if the call is being suspended.
    pub(super) fn leave(&mut self, flow: Flow, position: impl FnOnce() -> Position) -> Flow {
        if flow == Flow::Suspend {
            self.positions.push(position());
        }
        flow
    }

    pub(super) fn end_transaction(&mut self, commits: bool) -> Result<Flow> {
        let detail = match self.positions.pop() {
            Some(_) => return Ok(Flow::Next),
            None if self.subtransactions > 0 => "A block with exception handlers is running.",
            None if self.executor.suspendable().is_none() => {
                "Only a CALL or DO outside a transaction block can end it, with no function, SET or SECURITY DEFINER between."
            }
            None => return Ok(self.leave(Flow::Suspend, || Position::TransactionEnd { commits })),
        };
        Err(termination_error().with_detail(detail))
    }

    pub(super) fn save(self) -> Result<SavedFrame> {
        let Frame { executor, result, variables, row_count, positions, .. } = self;
        let arrays = positions
            .iter()
            .map(|it| if let Position::Array((_, array), _) = it { value_memory_bytes(array) } else { 0 });
        let bytes = variables.iter().map(|it| size_of::<Variable>() + it.bytes).chain(arrays).sum();
        let callee = executor.suspendable().cloned().ok_or_else(termination_error)?;
        Ok(SavedFrame {
            callee,
            result,
            variables,
            row_count,
            positions,
            _memory: executor.root().session.limits.memory.hold(bytes)?,
        })
    }

    pub(in crate::routines) fn resume(mut self, saved: &SavedFrame) -> Result<Vec<Value>> {
        self.memory.charge(saved.variables.iter().map(|variable| variable.bytes).sum())?;
        (self.variables, self.row_count, self.positions) =
            (saved.variables.clone(), saved.row_count, saved.positions.clone());
        self.run_body()
    }
}
