//! What a routine's body needs from the statement that called it.

use std::cell::Cell;
use std::sync::Arc;

use rockpool_binder::{Shape, SharedBody};
use rockpool_catalog::Routine;
use rockpool_catalog::session::{CommandTag, Row};
use rockpool_parser::FetchDirection;
use rockpool_plan::env::{Context, Runtime};
use rockpool_plpgsql::{NameConflict, Sql, TypeName};
use rockpool_types::func::RecordFields;
use rockpool_types::{Result, SqlError, Type, Value};

use super::plpgsql::{Callee, SavedFrame};

/// A statement of a routine, with the types and values of its names, followed by those of any transition tables.
pub(crate) struct Request {
    pub(crate) sql: Arc<Sql>,
    pub(crate) shapes: Vec<Shape>,
    pub(crate) values: Vec<Value>,
    pub(crate) conflict: NameConflict,
    /// True for EXECUTE, whose text may hold several statements and is planned each time.
    pub(crate) is_dynamic: bool,
    /// True if the visitor of the rows runs further statements.
    pub(crate) is_loop: bool,
    /// See [`rockpool_binder::Variables::body`].
    pub(crate) body: Option<SharedBody>,
}

pub(crate) struct Completed {
    pub(crate) tag: CommandTag,
    /// `None` for a statement that returns no rows.
    pub(crate) columns: Option<RecordFields>,
    /// The procedure of a CALL.
    pub(crate) procedure: Option<Arc<Routine>>,
}

impl Completed {
    pub(crate) fn command(tag: &'static str) -> Self {
        Completed { tag: CommandTag::Command(tag), columns: None, procedure: None }
    }
}

/// Receives a row with the result's columns. Returns false to stop the query.
pub(crate) type RowVisitor<'v> = dyn FnMut(&RecordFields, Row) -> Result<bool> + 'v;

pub(crate) trait Executor {
    fn run(&self, request: &Request, visit: &mut RowVisitor<'_>) -> Result<Completed>;

    /// Runs a CALL or DO, which may be [suspended](Self::suspended) if this call may be too.
    fn call(&self, request: &Request, may_suspend: bool, visit: &mut RowVisitor<'_>) -> Result<Completed>;

    /// Continues a suspended call. Returns its output parameters.
    fn resume(&self, saved: &SavedFrame) -> Result<Vec<(Type, Value)>>;

    /// Returns the running code, if it may end the transaction.
    fn suspendable(&self) -> Option<&Callee>;

    /// Returns the place in which a call that ends the transaction leaves its frame for the caller.
    fn suspended(&self) -> &Cell<Option<SavedFrame>>;

    /// Returns the present value of a setting in lower case, or an empty string.
    fn setting(&self, name: &str) -> Result<String>;

    /// Calls `body` in a subtransaction. An error that a handler may catch undoes it, and is returned as a value.
    fn attempt(&self, body: &mut dyn FnMut() -> Result<()>) -> Result<Option<SqlError>>;

    /// Calls `run` with the current catalog and settings.
    fn evaluate(&self, run: &dyn Fn(&Context<'_>) -> Result<Value>) -> Result<Value>;

    fn resolve_type(&self, name: &TypeName) -> Result<Type>;

    /// Returns the state of the client's statement, whose memory limit and cancellation cover all its routines.
    fn root(&self) -> &Runtime<'_>;

    /// Returns the cursor's name, which is generated if there is none.
    fn open_cursor(&self, name: Option<&str>, query: &Request, scroll: bool) -> Result<String>;

    /// Returns the number of rows passed, and the columns and the row at the new position.
    fn move_cursor(&self, name: &str, direction: FetchDirection) -> Result<(u64, RecordFields, Option<Row>)>;

    fn close_cursor(&self, name: &str) -> Result<()>;
}

/// Memory that a call holds, which counts against the client's statement until this is dropped.
pub(super) struct CallMemory<'a> {
    root: &'a Runtime<'a>,
    bytes: usize,
}

impl<'a> CallMemory<'a> {
    pub(super) fn new(executor: &'a dyn Executor) -> Self {
        CallMemory { root: executor.root(), bytes: 0 }
    }

    pub(super) fn charge(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        self.root.charge_memory_bytes(bytes)
    }

    pub(super) fn release(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.root.release_memory(bytes);
    }
}

impl Drop for CallMemory<'_> {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

/// The context of an error names the innermost calls, up to this length.
const CONTEXT_BYTES_MAX: usize = 4_096;

pub(super) fn add_context(error: SqlError, line: &str) -> SqlError {
    let context = match error.context() {
        Some(inner) if inner.len() > CONTEXT_BYTES_MAX => return error,
        Some(inner) => format!("{inner}\n{line}"),
        None => line.to_owned(),
    };
    error.with_context(context)
}

impl Request {
    /// Names the statement in an error's context, unless the error arose while it was bound.
    pub(super) fn add_context(&self, error: SqlError) -> SqlError {
        match error.position {
            Some(_) if error.state.as_str().starts_with("42") => error,
            _ => add_context(error, &format!("SQL statement \"{:.CONTEXT_BYTES_MAX$}\"", self.sql.text)),
        }
    }
}
