//! The interface through which a running statement calls routines and fires triggers.

use rockpool_catalog::session::{CopyStep, Row};
use rockpool_catalog::{Sequence, Table, Trigger, TriggerEvent};
use rockpool_types::func::ResolvedFunction;
use rockpool_types::{Result, Store, Value};

use super::TableOwner;

/// With an `owner`, a routine or a trigger has at most that role's privileges.
pub trait RoutineHost {
    /// Returns a function's value, or each value of its set. `store` is what the calling statement sees.
    fn call(
        &self,
        function: &ResolvedFunction,
        arguments: &[Value],
        owner: Option<TableOwner<'_>>,
        store: &dyn Store,
    ) -> Result<Vec<Value>>;

    /// Runs a trigger's function. Returns the row to go on with, or `None` to skip it.
    fn fire(&self, call: &TriggerCall<'_>, owner: Option<TableOwner<'_>>) -> Result<Option<Row>>;

    /// Returns the owners of the tables whose code runs under its caller's role.
    fn limiting_roles(&self) -> Vec<String>;

    fn trigger_depth(&self) -> usize;

    /// Returns the statement's role in a `COPY FROM`, if it has one.
    fn copy_step(&self) -> Option<CopyStep>;

    fn may_write(&self) -> bool;

    /// Returns a handle that sees every write, and can write while the statement scans. There is none unless the
    /// statement's routines may write.
    fn latest_store(&self) -> Option<Box<dyn Store + '_>>;

    /// Advances a sequence in the store, or returns `None` if the statement's reserved values serve.
    fn next_sequence_value(&self, sequence: &Sequence) -> Result<Option<i64>>;

    /// Stores the effect of `setval`, or returns false if the statement should do so when it ends.
    fn set_sequence_value(&self, sequence: u32, last: i64, called: bool) -> Result<bool>;
}

pub struct TriggerCall<'a> {
    pub trigger: &'a Trigger,
    pub table: &'a Table,
    pub event: TriggerEvent,
    pub old: Option<&'a [Value]>,
    pub new: Option<&'a [Value]>,
    /// The statement's old and new rows, as arrays of records.
    pub transition: Option<&'a [Value; 2]>,
}
