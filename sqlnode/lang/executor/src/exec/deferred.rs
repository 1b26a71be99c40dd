//! Deferred constraint checking.
//!
//! Deferred constraints are first checked at the end of each statement, like any other. One that holds needs no
//! recheck, because any later change is checked by its own statement. Only violations are recorded in the session state
//! and rechecked before commit, so a million rows inserted in a valid order record nothing.
//!
//! A record names a key, not a statement, and the recheck asks whether that key is still in violation. So it is
//! harmless that rolling back to a savepoint undoes writes but not their records.

use rockpool_catalog::session::{
    CopyStep, Deferred, Row, Side, Violation, ViolationDetails, lock_session_state, search_path,
};
use rockpool_catalog::{Catalog, Deferral, ForeignKey, Index, Table, decode_stored_row, index_prefix};
use rockpool_types::codec::{KeyOrder, encode_key, prefix_end};
use rockpool_types::{Direction, Result, SqlError, SqlState, Value};

use super::dml::unique_violation_error;
use super::foreign_keys::{
    first_referencing_row, key_values, missing_parent_error, parent_row_exists, referenced_table,
    still_referenced_error,
};
use super::{Context, Runtime};

/// The memory that a recorded duplicate key takes in addition to its bytes.
const DUPLICATE_OVERHEAD_BYTES: usize = 64;

/// Returns true if a constraint is currently deferred until commit.
pub(super) fn is_deferred(id: u32, deferral: Deferral, runtime: &Runtime<'_>) -> bool {
    deferral != Deferral::Never && lock_session_state(&runtime.session.state).deferred.is_deferred(id, deferral)
}

/// Returns true if a new row's parent may be missing for now. A COPY may still bring one that is in the same table.
pub(super) fn may_lack_parent(child: &Table, key: &ForeignKey, runtime: &Runtime<'_>) -> bool {
    let copy_step = || {
        runtime
            .host()
            .map_or_else(|| lock_session_state(&runtime.session.state).routines.copy_step, |host| host.copy_step())
    };
    is_deferred(key.id, key.deferral, runtime)
        || (runtime.catalog.partitions.lineage(child.id).any(|id| id == key.parent)
            && copy_step() == Some(CopyStep::Rows))
}

/// Records a foreign key violation, to be rechecked at commit.
pub(super) fn defer_fk_violation(
    key: &ForeignKey,
    side: Side,
    values: Vec<Value>,
    place: Option<Vec<u8>>,
    runtime: &Runtime<'_>,
) -> Result<()> {
    let mut encoded = Vec::new();
    for value in &values {
        encode_key(value, KeyOrder::ASCENDING, &mut encoded)?;
    }
    let broken = Violation::Reference(key.id, side, encoded);
    lock_session_state(&runtime.session.state).deferred.record_violation(broken, ViolationDetails { values, place })
}

/// Records a row's key in a deferrable unique index if that key is now duplicated.
pub(super) fn record_duplicate_key(table: &Table, index: &Index, row: &[Value], ctx: &Context<'_>) -> Result<()> {
    let start = index_key_prefix(table, index, row)?;
    if count_entries_up_to_two(&start, ctx)? > 1 {
        ctx.runtime.charge_until_end(start.len() + DUPLICATE_OVERHEAD_BYTES)?;
        ctx.runtime.duplicate_keys.borrow_mut().insert(start, (table.id, index.id));
    }
    Ok(())
}

/// Returns the key prefix shared by all index entries that have this row's indexed values.
pub fn index_key_prefix(table: &Table, index: &Index, row: &[Value]) -> Result<Vec<u8>> {
    let mut start = index_prefix(table.id, index.id);
    index.columns.iter().try_for_each(|&column| encode_key(&row[column], KeyOrder::ASCENDING, &mut start))?;
    Ok(start)
}

/// Counts the index entries with this prefix, stopping at two.
pub fn count_entries_up_to_two(start: &[u8], ctx: &Context<'_>) -> Result<usize> {
    let mut count = 0;
    for pair in ctx.store.scan(start, &prefix_end(start), Direction::Forward)?.take(2) {
        pair?;
        count += 1;
    }
    Ok(count)
}

/// Rechecks duplicated unique keys at the end of a statement. Remaining duplicates fail, or are recorded if deferred.
pub(super) fn recheck_duplicate_keys(ctx: &Context<'_>) -> Result<()> {
    let duplicate_keys = std::mem::take(&mut *ctx.runtime.duplicate_keys.borrow_mut());
    for (start, (table, index)) in duplicate_keys {
        let Some((table, at)) = find_index(ctx.runtime.catalog, table, index) else { continue };
        let index = &table.indexes[at];
        if is_deferred(index.id, index.deferral, ctx.runtime) {
            if count_entries_up_to_two(&start, ctx)? > 1 {
                let broken = Violation::Duplicate(table.id, index.id, start);
                lock_session_state(&ctx.runtime.session.state)
                    .deferred
                    .record_violation(broken, ViolationDetails::default())?;
            }
        } else {
            check_key_is_unique(table, at, &start, ctx)?;
        }
    }
    Ok(())
}

fn find_index(catalog: &Catalog, table: u32, index: u32) -> Option<(&Table, usize)> {
    let table = catalog.table_by_id(table)?;
    Some((table, table.indexes.iter().position(|other| other.id == index)?))
}

/// Fails if a unique index has more than one entry with this prefix.
fn check_key_is_unique(table: &Table, at: usize, start: &[u8], ctx: &Context<'_>) -> Result<()> {
    let mut entries = ctx.store.scan(start, &prefix_end(start), Direction::Forward)?.take(2);
    let (Some(first), Some(second)) = (entries.next(), entries.next()) else { return Ok(()) };
    let (_, suffix) = first?;
    second?;
    let mut place = index_prefix(table.id, table.primary_index().id);
    place.extend(suffix);
    let bytes = ctx.store.get(&place)?.ok_or_else(|| SqlError::corrupted("an index entry has no row"))?;
    Err(unique_violation_error(table, at, &decode_stored_row(table, &bytes)?, ctx))
}

/// Finds a foreign key by OID, with the table that declares it.
fn find_foreign_key(catalog: &Catalog, id: u32) -> Option<(&Table, &ForeignKey)> {
    catalog.tables().find_map(|table| Some((table.as_ref(), table.foreign_keys.iter().find(|key| key.id == id)?)))
}

/// Rechecks a recorded violation. It passes if the constraint has been dropped.
fn recheck_violation(broken: &Violation, details: &ViolationDetails, ctx: &Context<'_>) -> Result<()> {
    let catalog = ctx.runtime.catalog;
    match broken {
        Violation::Duplicate(table, index, start) => match find_index(catalog, *table, *index) {
            Some((table, at)) => check_key_is_unique(table, at, start, ctx),
            None => Ok(()),
        },
        Violation::Reference(id, side, _) => {
            let Some((child, key)) = find_foreign_key(catalog, *id) else { return Ok(()) };
            let parent = referenced_table(key, catalog)?;
            if parent_row_exists(parent, &key.parent_columns, &details.values, ctx)? {
                return Ok(());
            }
            let Some(row) = find_referencing_row(child, key, details, ctx)? else { return Ok(()) };
            match side {
                Side::Child => Err(missing_parent_error(child, key, &row, ctx)),
                Side::Parent => {
                    let mut old = vec![Value::Null; parent.columns.len()];
                    for (at, value) in key.parent_columns.iter().zip(&details.values) {
                        old[*at] = value.clone();
                    }
                    Err(still_referenced_error(parent, child, key, &old, ctx))
                }
            }
        }
    }
}

/// Finds a row that references these key values, trying first the row that caused the violation.
fn find_referencing_row(
    child: &Table,
    key: &ForeignKey,
    details: &ViolationDetails,
    ctx: &Context<'_>,
) -> Result<Option<Row>> {
    if let Some(place) = &details.place
        && let Some(bytes) = ctx.store.get(place)?
    {
        let row = decode_stored_row(child, &bytes)?;
        if key_values(&row, &key.columns) == details.values {
            return Ok(Some(row));
        }
    }
    first_referencing_row(child, &key.columns, &details.values, ctx)
}

/// Rechecks all deferred violations against the catalog at commit time.
pub fn check_deferred_constraints(deferred: &Deferred, ctx: &Context<'_>) -> Result<()> {
    deferred.broken.iter().try_for_each(|(broken, details)| recheck_violation(broken, details, ctx))
}

/// Rejects altering a table with pending deferred checks, which may not match its rows afterwards.
pub fn reject_pending_checks(table: &Table, runtime: &Runtime<'_>) -> Result<()> {
    let state = lock_session_state(&runtime.session.state);
    let about = |broken: &Violation| match broken {
        Violation::Duplicate(id, ..) => *id == table.id,
        Violation::Reference(id, ..) => find_foreign_key(runtime.catalog, *id)
            .is_some_and(|(child, key)| child.id == table.id || key.parent == table.id),
    };
    match state.deferred.broken.keys().any(about) {
        true => {
            let message = format!("cannot ALTER TABLE \"{}\" because it has pending trigger events", table.name);
            Err(SqlError::new(SqlState::OBJECT_IN_USE, message))
        }
        false => Ok(()),
    }
}

/// Executes `SET CONSTRAINTS` for the named constraints, or for all if `names` is empty. Making constraints immediate
/// rechecks their pending violations now.
pub fn set_constraints(names: &[Vec<String>], wait: bool, ctx: &Context<'_>) -> Result<()> {
    let runtime = ctx.runtime;
    let mut chosen = Vec::new();
    for name in names {
        chosen.extend(resolve_constraint_name(name, runtime)?);
    }
    chosen.extend(runtime.catalog.partitions.parts_of(&chosen));
    let kept: Vec<(Violation, ViolationDetails)> = {
        let mut state = lock_session_state(&runtime.session.state);
        let deferred = &mut state.deferred;
        if names.is_empty() {
            deferred.named.clear();
            deferred.all = Some(wait);
        }
        deferred.named.extend(chosen.iter().map(|id| (*id, wait)));
        let asked = |broken: &Violation| match broken {
            Violation::Reference(id, ..) | Violation::Duplicate(_, id, _) => names.is_empty() || chosen.contains(id),
        };
        // Keep violations recorded even after they pass the recheck, because rolling back to a savepoint may undo the
        // change that fixed them.
        let kept = deferred.broken.iter().filter(|(broken, _)| !wait && asked(broken));
        kept.map(|(broken, details)| (broken.clone(), details.clone())).collect()
    };
    kept.iter().try_for_each(|(broken, details)| recheck_violation(broken, details, ctx))
}

/// Resolves an optionally qualified name to the OIDs of deferrable constraints.
fn resolve_constraint_name(name: &[String], runtime: &Runtime<'_>) -> Result<Vec<u32>> {
    let (schemas, bare) = match name {
        [bare] => (search_path(runtime.session), bare),
        [schema, bare] | [_, schema, bare] => (vec![schema.clone()], bare),
        _ => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "improper qualified name (too many dotted names)")),
    };
    for schema in &schemas {
        let tables = runtime.catalog.tables().filter(|table| table.schema == *schema);
        let found: Vec<(u32, Deferral)> = tables
            .flat_map(|table| {
                let keys = table.foreign_keys.iter().map(|key| (&key.name, key.id, key.deferral));
                let checks = table.checks.iter().map(|check| (&check.name, check.id, Deferral::Never));
                let indexes = table.indexes.iter().filter(|index| index.constraint);
                let all = keys.chain(checks).chain(indexes.map(|index| (&index.name, index.id, index.deferral)));
                let triggers = runtime.catalog.routines.triggers_of(table.id).iter();
                let all = all.chain(triggers.filter_map(|it| Some((&it.name, it.id, it.constraint?))));
                all.filter(|(name, ..)| *name == bare).map(|(_, id, deferral)| (id, deferral)).collect::<Vec<_>>()
            })
            .collect();
        if found.iter().any(|(_, deferral)| *deferral == Deferral::Never) {
            let message = format!("constraint \"{bare}\" is not deferrable");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        if !found.is_empty() {
            return Ok(found.into_iter().map(|(id, _)| id).collect());
        }
    }
    let message = format!("constraint \"{bare}\" does not exist");
    Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
}
