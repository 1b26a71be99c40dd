//! The access checks that depend on values: policies on written rows, and privileges on sequences.

use rockpool_catalog::access::{Authority, Securable, denied_error};
use rockpool_catalog::{DEFAULT_OWNER, Sequence, Table};
use rockpool_plan::{CheckedRow, RowChecks, SequenceCall};
use rockpool_types::{Privileges, Result, Value};

use super::Context;
use super::eval::{Env, eval};

pub(super) fn check_policies(
    table: &Table,
    checks: &RowChecks,
    which: CheckedRow,
    row: &[Value],
    ctx: &Context<'_>,
) -> Result<()> {
    for check in checks.policies.list.iter().filter(|check| check.applies_to == which) {
        if eval(&check.condition, Env::new(row, None), ctx)?.as_bool() != Some(true) {
            let name = check.policy.as_ref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
            let (subject, clause) = match which {
                CheckedRow::Inserted | CheckedRow::Updated => ("new", ""),
                CheckedRow::BeforeUpdate | CheckedRow::BeforeDelete => ("target", " (USING expression)"),
            };
            let table = &table.name;
            return Err(denied_error(format!(
                "{subject} row violates row-level security policy{name}{clause} for table \"{table}\""
            )));
        }
    }
    Ok(())
}

/// Returns true if an error may show the user these columns of a row.
pub(super) fn may_show(table: &Table, columns: &[usize], ctx: &Context<'_>) -> bool {
    Authority::current(ctx.runtime.catalog, ctx.runtime.session).may_see(table, columns)
}

pub(super) fn check_sequence_call(call: SequenceCall, sequence: &Sequence, ctx: &Context<'_>) -> Result<()> {
    let (catalog, session) = (ctx.runtime.catalog, ctx.runtime.session);
    let user = ctx.runtime.current_user();
    let is_own = user == session.user && ctx.runtime.trigger_owner().is_none();
    if user == DEFAULT_OWNER || (is_own && ctx.runtime.permitted_calls.borrow().contains(&(sequence.id, call))) {
        return Ok(());
    }
    let wanted = match call {
        SequenceCall::Next => Privileges::USAGE | Privileges::UPDATE,
        SequenceCall::Curr | SequenceCall::Last => Privileges::USAGE | Privileges::SELECT,
        SequenceCall::Set => Privileges::UPDATE,
    };
    // An identity column needs no privilege on its sequence.
    let fills_identity = |(table, at): (u32, usize)| {
        let column = catalog.table_by_id(table).and_then(|table| table.columns.get(at));
        column.is_some_and(|column| column.identity.is_some()) && ctx.runtime.changed_tables.borrow().contains(&table)
    };
    if call != SequenceCall::Next || !sequence.owned_by.is_some_and(fills_identity) {
        for role in ctx.runtime.limiting_roles().iter().map(String::as_str).chain([user]) {
            Authority::of(catalog, session, role).require(&Securable::sequence(catalog, sequence), wanted)?;
        }
    }
    ctx.runtime.permitted_calls.borrow_mut().extend(is_own.then_some((sequence.id, call)));
    Ok(())
}
