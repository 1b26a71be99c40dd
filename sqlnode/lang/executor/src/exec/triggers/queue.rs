//! Decides which triggers fire, and holds back the AFTER triggers until the statement's end.
//!
//! Statement triggers are those of the table that a statement names. Row triggers are those of the partition that stores
//! the row, together with those of the partitioned tables above it.

use std::borrow::Cow;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use rockpool_catalog::session::{CopyStep, Row};
use rockpool_catalog::{Table, Trigger, TriggerEvent, TriggerMode, TriggerTiming, decode_stored_row, row_storage_key};
use rockpool_plan::env::{Context, Runtime, TriggerCall, value_memory_bytes};
use rockpool_plan::{CacheIdAllocator, ColumnId, Expr, decode_stored_expr, resolve_exprs};
use rockpool_types::{Result, SqlError, SqlState, Store, Type, Value};

use super::deferred::{defer, fire_deferred_triggers};
use crate::exec::deferred::is_deferred;
use crate::exec::eval_row;
use crate::exec::partitions::{check_bounds, convert_row, find_leaf, route};
use crate::exec::spool::{QueuedRow, RowQueue};

/// The change of one row. With neither row, it stands for the whole statement.
pub(in crate::exec) struct RowChange<'a> {
    pub table: &'a Table,
    /// The columns that an update assigns to.
    pub columns: &'a [usize],
    pub old: Option<&'a [Value]>,
    pub new: Option<Row>,
}

/// One kind of change that a statement makes to one table.
struct StatementEvent {
    table: u32,
    event: TriggerEvent,
    columns: Vec<usize>,
    /// The table's row type with the old and the new rows, if a trigger has transition tables.
    transition: Option<(Type, [Vec<Value>; 2])>,
}

#[derive(Default)]
pub(in crate::exec) struct TriggerQueue {
    statements: Vec<StatementEvent>,
    /// The pending row triggers. Each has one entry in `rows`.
    events: VecDeque<(u32, TriggerEvent)>,
    rows: RowQueue,
    /// The WHEN clauses by trigger, each with its table's row type.
    conditions: BTreeMap<u32, (Expr, Type)>,
}

/// Returns a stored row as a value of its table's row type.
pub fn row_value(table: &Table, ty: &Type, row: &[Value]) -> Value {
    ty.fields().map_or(Value::Null, |fields| fields.value(table.visible_columns().map(|(at, _)| row[at].clone())))
}

/// Fails if a routine has changed or deleted a row since the statement read it.
pub(in crate::exec) fn require_unchanged(
    table: &Table,
    old: &[Value],
    store: &dyn Store,
    runtime: &Runtime<'_>,
) -> Result<()> {
    if !runtime.routines_may_write() {
        return Ok(());
    }
    if let Some(leaf) = route(table, old, store, runtime)? {
        return require_unchanged(&leaf.table, &leaf.row, store, runtime);
    }
    let stored =
        store.peek(&row_storage_key(table, old)?)?.map(|bytes| decode_stored_row(table, &bytes)).transpose()?;
    if stored.is_some_and(|stored| table.visible_columns().all(|(at, _)| stored[at] == old[at])) {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::TRIGGERED_DATA_CHANGE_VIOLATION,
        "a row was already modified by a routine that this statement called",
    )
    .with_hint("Use an AFTER trigger to change other rows of the table."))
}

fn fire(call: &TriggerCall<'_>, runtime: &Runtime<'_>) -> Result<Option<Row>> {
    runtime
        .host()
        .ok_or_else(|| SqlError::internal("a statement was planned without its triggers"))?
        .fire(call, runtime.trigger_owner())
}

fn is_enabled(trigger: &Trigger, table: &Table, runtime: &Runtime<'_>) -> bool {
    match runtime.catalog.trigger_mode(trigger, table.id) {
        TriggerMode::Origin => !runtime.session.acts_as_replica(),
        TriggerMode::Replica => runtime.session.acts_as_replica(),
        mode => mode == TriggerMode::Always,
    }
}

/// Returns the enabled row triggers of a table, in firing order.
fn row_triggers<'a>(table: &Table, runtime: &Runtime<'a>) -> Vec<&'a Trigger> {
    let all = runtime.catalog.triggers_on(table.id);
    let mut found: Vec<&Trigger> = all.filter(|it| it.per_row && is_enabled(it, table, runtime)).collect();
    found.sort_by_key(|trigger| &trigger.name);
    found
}

/// Returns the step of a `COPY FROM` that fires a statement trigger.
fn copy_step_of(trigger: &Trigger) -> CopyStep {
    match trigger.timing {
        TriggerTiming::Before => CopyStep::Start,
        _ if trigger.has_transition_table() => CopyStep::Rows,
        _ => CopyStep::End,
    }
}

impl<'a> RowChange<'a> {
    fn event(&self) -> TriggerEvent {
        TriggerEvent::of_rows(self.old.is_some(), self.new.is_some())
    }

    /// Returns the old and the new row with the columns of a related table.
    fn rows_for(&self, other: &Table) -> [Option<Cow<'_, [Value]>>; 2] {
        let convert = |row| {
            if other.has_same_rows(self.table) {
                Cow::Borrowed(row)
            } else {
                Cow::Owned(convert_row((self.table, row), other))
            }
        };
        [self.old.map(convert), self.new.as_deref().map(convert)]
    }

    fn holder_of(&self, row: Option<&[Value]>, ctx: &Context<'a>) -> Result<&'a Table> {
        match row.filter(|_| ctx.runtime.catalog.routes_rows(self.table)) {
            Some(row) => find_leaf((self.table, row), ctx).map(AsRef::as_ref),
            None => Ok(self.table),
        }
    }

    /// Returns true for an update that moves its row to another partition.
    pub(super) fn moves_row(&self, ctx: &Context<'a>) -> Result<bool> {
        Ok(self.event() == TriggerEvent::Update
            && self.holder_of(self.old, ctx)?.id != self.holder_of(self.new.as_deref(), ctx)?.id)
    }

    fn assigns_to(&self, table: &Table, column: usize) -> bool {
        let inputs = table.columns[column].generated.iter().flat_map(|it| it.referenced_columns());
        inputs
            .chain([&column])
            .any(|at| self.columns.iter().any(|own| self.table.columns[*own].name == table.columns[*at].name))
    }
}

impl TriggerQueue {
    fn applies(
        &mut self,
        trigger: &Trigger,
        event: TriggerEvent,
        change: &RowChange<'_>,
        ctx: &Context<'_>,
    ) -> Result<bool> {
        let Some(table) = ctx.runtime.catalog.table_by_id(trigger.table).filter(|_| trigger.events.contains(&event))
        else {
            return Ok(false);
        };
        if event == TriggerEvent::Update
            && !trigger.columns.is_empty()
            && !trigger.columns.iter().any(|at| change.assigns_to(table, *at))
        {
            return Ok(false);
        }
        let Some(stored) = &trigger.condition else { return Ok(true) };
        let (condition, ty) = match self.conditions.entry(trigger.id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let ty = ctx.runtime.catalog.trigger_row_type(table);
                let input = Trigger::condition_input(table, &ty);
                let mut condition = decode_stored_expr(stored, Some(&input))?;
                resolve_exprs(
                    &mut [&mut condition],
                    &ColumnId::all_for_table(&input),
                    &mut CacheIdAllocator::default(),
                )?;
                place.insert((condition, ty))
            }
        };
        let mut input = vec![Value::Null; Trigger::condition_position(Some(table.columns.len()), false)];
        for (row, is_new) in
            change.rows_for(table).iter().zip([false, true]).filter_map(|(row, is_new)| Some((row.as_ref()?, is_new)))
        {
            input[Trigger::condition_position(None, is_new)] = row_value(table, ty, row);
            row.iter()
                .enumerate()
                .for_each(|(at, value)| input[Trigger::condition_position(Some(at), is_new)] = value.clone());
        }
        Ok(eval_row(condition, &input, ctx)?.as_bool() == Some(true))
    }

    fn fire_statement(
        &mut self,
        statement: &StatementEvent,
        timing: TriggerTiming,
        transition: Option<&[Value; 2]>,
        ctx: &Context<'_>,
    ) -> Result<()> {
        let (catalog, event) = (ctx.runtime.catalog, statement.event);
        let Some(table) = catalog.table_by_id(statement.table) else { return Ok(()) };
        let change = RowChange { table, columns: &statement.columns, old: None, new: None };
        for trigger in catalog
            .routines
            .triggers_of(table.id)
            .iter()
            .filter(|it| !it.per_row && it.timing == timing && is_enabled(it, table, ctx.runtime))
        {
            let step = ctx.runtime.host().and_then(|host| host.copy_step());
            if step.is_none_or(|step| step == copy_step_of(trigger)) && self.applies(trigger, event, &change, ctx)? {
                fire(&TriggerCall { trigger, table, event, old: None, new: None, transition }, ctx.runtime)?;
            }
        }
        Ok(())
    }

    /// Fires the BEFORE STATEMENT triggers, unless the statement has already begun this kind of change.
    pub(in crate::exec) fn begin(
        &mut self,
        table: &Table,
        event: TriggerEvent,
        columns: &[usize],
        ctx: &Context<'_>,
    ) -> Result<()> {
        let triggers = ctx.runtime.catalog.routines.triggers_of(table.id);
        if let Some(begun) = self.statements.iter_mut().find(|it| (it.table, it.event) == (table.id, event)) {
            begun.columns.retain(|column| !columns.contains(column));
            begun.columns.extend(columns);
            return Ok(());
        }
        if triggers.is_empty() {
            return Ok(());
        }
        let keeps_rows = triggers
            .iter()
            .any(|it| it.has_transition_table() && it.events.contains(&event) && is_enabled(it, table, ctx.runtime));
        let transition = keeps_rows.then(|| (ctx.runtime.catalog.trigger_row_type(table), Default::default()));
        let statement = StatementEvent { table: table.id, event, columns: columns.to_vec(), transition };
        self.fire_statement(&statement, TriggerTiming::Before, None, ctx)?;
        self.statements.push(statement);
        Ok(())
    }

    /// Fires the BEFORE or INSTEAD OF row triggers, which may replace the new row. Returns false if one skips the change.
    pub(in crate::exec) fn before_row(&mut self, change: &mut RowChange<'_>, ctx: &Context<'_>) -> Result<bool> {
        if !ctx.runtime.routines_may_write() {
            return Ok(true);
        }
        let (table, event) = (change.holder_of(change.old.or(change.new.as_deref()), ctx)?, change.event());
        for trigger in row_triggers(table, ctx.runtime).into_iter().filter(|it| it.timing != TriggerTiming::After) {
            if !self.applies(trigger, event, change, ctx)? {
                continue;
            }
            let [old, new] = change.rows_for(table);
            let call =
                TriggerCall { trigger, table, event, old: old.as_deref(), new: new.as_deref(), transition: None };
            let Some(row) = fire(&call, ctx.runtime)? else { return Ok(false) };
            if event == TriggerEvent::Insert && table.id != change.table.id {
                check_bounds(table, &row, ctx).map_err(|error| match trigger.table == table.id {
                    true => error,
                    false => SqlError::unsupported("moving a row to another partition in a BEFORE INSERT trigger"),
                })?;
            }
            if change.new.is_some() {
                change.new = Some(if table.has_same_rows(change.table) {
                    row
                } else {
                    convert_row((table, &row), change.table)
                });
            }
        }
        Ok(true)
    }

    /// Queues the AFTER row triggers of a change that has been written, and adds it to the transition tables.
    pub(in crate::exec) fn after_row(&mut self, change: &RowChange<'_>, ctx: &Context<'_>) -> Result<()> {
        if !ctx.runtime.routines_may_write() {
            return Ok(());
        }
        let event = change.event();
        let statement = self.statements.iter_mut().find(|it| (it.table, it.event) == (change.table.id, event));
        if let Some((ty, tables)) = statement.and_then(|it| it.transition.as_mut()) {
            for (rows, row) in tables.iter_mut().zip([change.old, change.new.as_deref()]) {
                let value = row.map(|row| row_value(change.table, ty, row));
                ctx.runtime.charge_until_end(value.as_ref().map_or(0, value_memory_bytes))?;
                rows.extend(value);
            }
        }
        if !change.moves_row(ctx)? {
            return self.queue_after_row(change, ctx);
        }
        self.queue_after_row(&RowChange { new: None, ..*change }, ctx)?;
        self.queue_after_row(&RowChange { old: None, new: change.new.clone(), ..*change }, ctx)
    }

    fn queue_after_row(&mut self, change: &RowChange<'_>, ctx: &Context<'_>) -> Result<()> {
        let (table, event) = (change.holder_of(change.old.or(change.new.as_deref()), ctx)?, change.event());
        for trigger in row_triggers(table, ctx.runtime).into_iter().filter(|it| it.timing == TriggerTiming::After) {
            if self.applies(trigger, event, change, ctx)? {
                let mut rows = change.rows_for(table).into_iter().flatten().map(Cow::into_owned);
                self.rows.push(table, (rows.next().unwrap_or_default(), rows.next()), ctx.store, ctx.runtime)?;
                self.events.push_back((trigger.id, event));
                ctx.runtime.charge_until_end(size_of::<(u32, TriggerEvent)>())?;
            }
        }
        Ok(())
    }

    /// Fires the AFTER row triggers, or defers them, and then the AFTER statement triggers.
    pub(in crate::exec) fn fire_after(mut self, store: &dyn Store, runtime: &Runtime<'_>) -> Result<()> {
        let (mut statements, catalog) = (std::mem::take(&mut self.statements), runtime.catalog);
        let tables = |it: &mut StatementEvent| {
            it.transition
                .take()
                .map(|(ty, rows)| ((it.table, it.event), rows.map(|rows| Value::array(ty.clone(), rows))))
        };
        let transitions: BTreeMap<_, _> = statements.iter_mut().filter_map(tables).collect();
        let copy_step = runtime.host().and_then(|host| host.copy_step());
        if copy_step == Some(CopyStep::End) {
            fire_deferred_triggers(false, runtime)?;
        }
        while let Some((id, event)) = self.events.pop_front()
            && let Some(QueuedRow { table, row, new }) = self.rows.pop(runtime)?
        {
            let (Some(trigger), Some(table)) = (catalog.routines.trigger_by_id(id), catalog.table_by_id(table)) else {
                continue;
            };
            let (old, new) =
                if event == TriggerEvent::Insert { (None, Some(&row[..])) } else { (Some(&row[..]), new.as_deref()) };
            let call = TriggerCall { trigger, table, event, old, new, transition: transitions.get(&(table.id, event)) };
            let waits_for_copy = copy_step == Some(CopyStep::Rows) && !trigger.has_transition_table();
            match waits_for_copy || is_deferred(id, trigger.constraint.unwrap_or_default(), runtime) {
                true => defer(&call, runtime)?,
                false => drop(fire(&call, runtime)?),
            }
        }
        // The events of one table end in the reverse of the order in which they began.
        statements.chunk_by(|a, b| a.table == b.table).flat_map(|events| events.iter().rev()).try_for_each(|it| {
            self.fire_statement(
                it,
                TriggerTiming::After,
                transitions.get(&(it.table, it.event)),
                &Context::new(store, runtime),
            )
        })
    }
}

pub fn fire_truncate_triggers(
    tables: &[u32],
    timing: TriggerTiming,
    store: &dyn Store,
    runtime: &Runtime<'_>,
) -> Result<()> {
    tables.iter().try_for_each(|&table| {
        let statement = StatementEvent { table, event: TriggerEvent::Truncate, columns: vec![], transition: None };
        TriggerQueue::default().fire_statement(&statement, timing, None, &Context::new(store, runtime))
    })
}
