//! Plans for INSERT, UPDATE, DELETE and MERGE.
//!
//! Each has a source plan that yields the rows to process, and expressions over those rows. For INSERT the source
//! yields complete table rows with defaults filled in. For UPDATE and DELETE it yields the old row, followed by the
//! columns joined by FROM or USING.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_catalog::{Check, Index, Table, TableJob};
use rockpool_types::{Result, SqlError};

use super::{CacheIdAllocator, ColumnId, Expr, OutputColumn, Plan, decode_stored_expr, resolve_exprs};

/// The plans of a query or a data-modifying statement.
#[derive(Debug)]
pub struct StatementPlan {
    /// The data-modifying statements in its WITH clause, with their CTE ids.
    pub ctes: Vec<(usize, Change)>,
    pub main: MainPlan,
}

#[derive(Debug)]
pub enum MainPlan {
    Query(Box<Plan>),
    Change(Change),
}

impl StatementPlan {
    pub fn changes(&self) -> impl Iterator<Item = &Change> {
        let main = match &self.main {
            MainPlan::Query(_) => None,
            MainPlan::Change(change) => Some(change),
        };
        self.ctes.iter().map(|(_, change)| change).chain(main)
    }
}

/// A data-modifying statement.
#[derive(Clone, Debug)]
pub enum Change {
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
}

/// A RETURNING list, if the statement has one.
pub type Returning = Option<Vec<(OutputColumn, Expr)>>;

impl Change {
    /// Returns the statement's name as EXPLAIN shows it, its table and its source plan.
    pub fn parts(&self) -> (&'static str, &Table, &Plan) {
        match self {
            Change::Insert(insert) => ("Insert", &insert.table, &insert.source),
            Change::Update(update) => ("Update", &update.table, &update.source),
            Change::Delete(delete) => ("Delete", &delete.table, &delete.source),
            Change::Merge(merge) => ("Merge", &merge.table, &merge.source),
        }
    }

    pub fn policy_checks_mut(&mut self) -> Option<&mut super::PolicyChecks> {
        match self {
            Change::Insert(insert) => Some(&mut insert.checks.policies),
            Change::Update(update) => Some(&mut update.checks.policies),
            Change::Merge(merge) => Some(&mut merge.checks.policies),
            Change::Delete(_) => None,
        }
    }

    /// Returns the columns of the RETURNING list.
    pub fn returning_columns(&self) -> Option<Vec<OutputColumn>> {
        let returning = match self {
            Change::Insert(insert) => &insert.returning,
            Change::Update(update) => &update.returning,
            Change::Delete(delete) => &delete.returning,
            Change::Merge(_) => return None,
        };
        Some(returning.as_ref()?.iter().map(|(column, _)| column.clone()).collect())
    }
}

/// The condition of a view that new rows must satisfy because of WITH CHECK OPTION.
#[derive(Clone, Debug)]
pub struct ViewCheck {
    pub view: String,
    pub condition: Expr,
}

/// An assignment of a new value to the column at a position.
#[derive(Clone, Debug)]
pub struct Assignment {
    pub column: usize,
    pub value: Expr,
}

/// A table's CHECK constraints and partial index predicates, evaluated for every new row.
#[derive(Clone, Debug)]
pub struct RowChecks {
    /// The ids of the table's columns in order, against which the conditions are bound.
    pub columns: Vec<ColumnId>,
    /// The generated columns, in the order in which they are computed.
    pub generated: Vec<Assignment>,
    /// Names and conditions of CHECK constraints.
    pub checks: Vec<(String, Expr)>,
    /// Set only for a statement's own target, since foreign key actions bypass policies.
    pub policies: super::PolicyChecks,
    /// The predicate of each index, or `None` if the index is not partial.
    pub predicates: Vec<Option<Expr>>,
    /// The expressions of the table's schema job, if it has one.
    pub job: Option<Box<JobPlan>>,
}

/// The expressions that a schema job evaluates for each row, with their slots resolved.
#[derive(Clone, Debug)]
pub struct JobPlan {
    /// The job's conversions, in order.
    pub conversions: Vec<Assignment>,
    /// The conditions of the job's target.
    pub checks: RowChecks,
}

impl JobPlan {
    pub fn new(job: &TableJob) -> Result<JobPlan> {
        let mut checks = RowChecks::for_table(&job.target)?;
        checks.resolve_slots()?;
        let mut conversions = Vec::new();
        for conversion in &job.conversions {
            let mut value = decode_stored_expr(&conversion.value, Some(&conversion.input))?;
            resolve_exprs(&mut [&mut value], &checks.columns, &mut CacheIdAllocator::default())?;
            conversions.push(Assignment { column: conversion.column, value });
        }
        Ok(JobPlan { conversions, checks })
    }
}

/// The tables that a statement's foreign key actions may update, by OID.
#[derive(Clone, Debug, Default)]
pub struct ForeignKeyActions(BTreeMap<u32, ReferencingTable>);

/// The checks and defaults needed when a foreign key action updates a table's rows.
#[derive(Clone, Debug)]
pub struct ReferencingTable {
    pub checks: RowChecks,
    /// The default expressions for `SET DEFAULT`, by column position.
    pub defaults: BTreeMap<usize, Expr>,
}

#[derive(Clone, Debug)]
pub enum ConflictAction {
    Nothing,
    Update { assignments: Vec<Assignment>, condition: Option<Expr> },
}

/// A bound ON CONFLICT clause. Its expressions read the existing row followed by the `excluded` row.
#[derive(Clone, Debug)]
pub struct OnConflict {
    /// Positions of the arbiter indexes. Empty means all unique indexes.
    pub indexes: Vec<usize>,
    pub columns: Vec<ColumnId>,
    pub action: ConflictAction,
}

#[derive(Clone, Debug)]
pub struct Insert {
    pub table: Arc<Table>,
    pub source: Plan,
    pub checks: RowChecks,
    pub conflict: Option<OnConflict>,
    /// Foreign key actions triggered by ON CONFLICT DO UPDATE.
    pub referrers: ForeignKeyActions,
    /// The ids of the stored row's columns, against which RETURNING and the view checks are bound. If RETURNING
    /// reads `xmax`, its id follows.
    pub row: Vec<ColumnId>,
    pub view_checks: Vec<ViewCheck>,
    pub returning: Returning,
}

#[derive(Clone, Debug)]
pub struct Update {
    pub table: Arc<Table>,
    pub source: Plan,
    pub assignments: Vec<Assignment>,
    pub checks: RowChecks,
    pub referrers: ForeignKeyActions,
    pub view_checks: Vec<ViewCheck>,
    /// The RETURNING list, evaluated with the new row in place of the old one.
    pub returning: Returning,
}

#[derive(Clone, Debug)]
pub struct Delete {
    pub table: Arc<Table>,
    pub source: Plan,
    pub referrers: ForeignKeyActions,
    pub returning: Returning,
}

/// A MERGE. Its source yields the target's row, which is all NULLs if none matched, followed by the source's columns.
#[derive(Clone, Debug)]
pub struct Merge {
    pub table: Arc<Table>,
    pub source: Plan,
    pub clauses: Vec<MergeClause>,
    pub checks: RowChecks,
    pub referrers: ForeignKeyActions,
}

/// A WHEN clause. The first one that applies to a row decides its action.
#[derive(Clone, Debug)]
pub struct MergeClause {
    pub matched: bool,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

#[derive(Clone, Debug)]
pub enum MergeAction {
    /// Inserts a row with a value for every column of the table.
    Insert(Vec<Expr>),
    Update(Vec<Assignment>),
    Delete,
    Nothing,
}

impl MergeClause {
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let mut exprs: Vec<&mut Expr> = self.condition.iter_mut().collect();
        match &mut self.action {
            MergeAction::Insert(values) => exprs.extend(values),
            MergeAction::Update(assignments) => exprs.extend(assignments.iter_mut().map(|set| &mut set.value)),
            MergeAction::Delete | MergeAction::Nothing => {}
        }
        exprs
    }
}

impl RowChecks {
    /// Loads a table's CHECK constraints and index predicates from the catalog.
    pub fn for_table(table: &Table) -> Result<RowChecks> {
        let check = |check: &Check| Ok((check.name.clone(), decode_stored_expr(&check.condition, Some(table))?));
        let predicate =
            |index: &Index| index.predicate.as_ref().map(|kept| decode_stored_expr(kept, Some(table))).transpose();
        let generated = table.columns.iter().enumerate().filter_map(|(column, definition)| {
            let value = decode_stored_expr(definition.generated.as_ref()?, Some(table));
            Some(value.map(|value| Assignment { column, value }))
        });
        Ok(RowChecks {
            generated: generated.collect::<Result<_>>()?,
            columns: ColumnId::all_for_table(table),
            policies: Default::default(),
            checks: table.checks.iter().map(check).collect::<Result<_>>()?,
            predicates: table.indexes.iter().map(predicate).collect::<Result<_>>()?,
            job: table.job.as_deref().map(JobPlan::new).transpose()?.map(Box::new),
        })
    }

    /// Resolves column references to slots in the table's row. Checks and predicates never contain subqueries.
    pub fn resolve_slots(&mut self) -> Result<()> {
        let checks = self.checks.iter_mut().map(|(_, condition)| condition);
        let mut exprs: Vec<&mut Expr> = checks.chain(self.predicates.iter_mut().flatten()).collect();
        exprs.extend(self.generated.iter_mut().map(|assignment| &mut assignment.value));
        resolve_exprs(&mut exprs, &self.columns, &mut CacheIdAllocator::default())
    }
}

impl ForeignKeyActions {
    pub fn contains_table(&self, table: u32) -> bool {
        self.0.contains_key(&table)
    }

    pub fn add_table(&mut self, table: u32, checks: RowChecks) {
        self.0.insert(table, ReferencingTable { checks, defaults: BTreeMap::new() });
    }

    pub fn set_default(&mut self, table: u32, column: usize, value: Expr) {
        if let Some(referrer) = self.0.get_mut(&table) {
            referrer.defaults.insert(column, value);
        }
    }

    /// Returns the checks and defaults for a table that a foreign key action updates.
    pub fn get(&self, table: u32) -> Result<&ReferencingTable> {
        self.0.get(&table).ok_or_else(|| SqlError::internal("foreign key action reached a table that has no plan"))
    }

    /// Calls [`RowChecks::resolve_slots`] for every table. Defaults read no columns and need no resolving.
    pub fn resolve_slots(&mut self) -> Result<()> {
        self.0.values_mut().try_for_each(|referrer| referrer.checks.resolve_slots())
    }
}
