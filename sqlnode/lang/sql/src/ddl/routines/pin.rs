//! Pins all the names of an unquoted body: of a new one, or of one that was stored below cluster version 8.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_binder::{Binder, Shape, SharedBody, Variables};
use rockpool_catalog::{Catalog, CatalogWriter, CompiledBody, PinnedBody, Routine, RoutineBody, require_no_job};
use rockpool_parser::view_text::record_call_sites;
use rockpool_parser::{SyntaxTree, parse};
use rockpool_plan::env::Runtime;
use rockpool_plpgsql::{NameConflict, Sql};
use rockpool_types::{Result, SqlState, Store, Type, quote_identifier};

use crate::ddl::literals::check_constants;
use crate::routines::compile;

pub(super) fn stores_pinned_bodies(runtime: &Runtime<'_>) -> bool {
    runtime.session.cluster_version().is_none_or(|version| version >= 8)
}

pub(super) fn parameters_of(sql: &Sql, inputs: &[Type]) -> Variables {
    let shapes = sql.names.iter().map(|name| Shape::of(&inputs[name.slot])).collect();
    Variables { names: sql.names.clone(), shapes, conflict: NameConflict::UseColumn, body: None }
}

/// Returns the routine with its [`RoutineBody::Standard`] pinned to what it means now.
pub(super) fn pin_body(routine: &Routine, runtime: &Runtime<'_>) -> Result<Routine> {
    let (catalog, routine) = (runtime.catalog, Routine { compiled: Default::default(), ..routine.clone() });
    let inputs: Option<Vec<Type>> = routine.input_types().map(|ty| ty.concrete()).collect();
    let (CompiledBody::Sql(compiled, Some(body)), Some(inputs)) = (compile(&routine, catalog)?, inputs) else {
        return Ok(routine);
    };
    check_constants(&body.view.query, &body.view.constants, runtime)?;
    let (mut pinned, mut calls) = (PinnedBody { is_complete: true, ..PinnedBody::clone(body) }, BTreeMap::new());
    for (statement, sql) in parse(&body.view.query)?.iter().zip(compiled) {
        let SyntaxTree::Sql(tree) = statement.tree() else { continue };
        let mut binder = Binder::new(catalog, runtime.session, runtime, statement.source(), &[]);
        binder.set_variables(Variables { body: Some(SharedBody(Arc::clone(body))), ..parameters_of(sql, &inputs) });
        binder.pin_statement(tree, &mut pinned)?;
        calls.extend(std::mem::take(&mut binder.routines.name_sites));
    }
    record_call_sites(&body.view.query, &calls, &mut pinned.view.sources)?;
    // A job may be about to drop or convert a column that the body uses.
    pinned.view.sources.iter().filter_map(|it| catalog.table_by_id(it.id)).try_for_each(|it| require_no_job(it))?;
    Ok(Routine { body: RoutineBody::Pinned(Arc::new(pinned)), compiled: Default::default(), ..routine })
}

/// Pins an older body as its owner would, so that whoever changes the schema has no say in what it means.
fn pin_as_owner(routine: &Routine, catalog: &Catalog, runtime: &Runtime<'_>) -> Result<Routine> {
    let mut session = runtime.session.clone();
    session.user.clone_from(&routine.owner);
    let usual = format!("{}, \"$user\", public", quote_identifier(&routine.schema));
    let own = routine.options.settings.iter().find(|(name, _)| name == "search_path");
    session.set_for_routine("search_path", own.map_or(&usual, |(_, path)| path))?;
    pin_body(routine, &Runtime::new(catalog, &session, &[]))
}

/// Pins the older bodies before a schema change can alter their meaning. Returns the catalog with them.
pub(in crate::ddl) fn pin_older_bodies(
    catalog: &Arc<Catalog>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<Arc<Catalog>> {
    let mut after = Arc::clone(catalog);
    let older = catalog.routines.all().filter(|it| matches!(it.body, RoutineBody::Standard { .. }));
    for routine in older.filter(|_| stores_pinned_bodies(runtime)) {
        match pin_as_owner(routine, catalog, runtime) {
            Ok(pinned) => {
                CatalogWriter::new(store, catalog).put_routine(&pinned)?;
                Arc::make_mut(&mut after).routines.add(pinned);
            }
            Err(error) if error.state == SqlState::QUERY_CANCELED => return Err(error),
            // A body that is broken already must not block the change, which may be its repair.
            Err(_) => {}
        }
    }
    Ok(after)
}
