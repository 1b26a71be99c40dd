//! Runs the statements that are nested in CREATE SCHEMA.

use std::sync::Arc;

use rockpool_catalog::Catalog;
use rockpool_catalog::access::Authority;
use rockpool_catalog::session::{SchemaChangeMode, SessionInfo, lock_session_state};
use rockpool_parser::name::name_parts;
use rockpool_parser::{Statement, SyntaxTree};
use rockpool_plan::env::Runtime;
use rockpool_types::{Result, SqlError, SqlState, Store};
use sqlparser::ast::Statement as Ast;

/// Checks an element, and returns its place in an order in which later kinds may refer to earlier ones.
fn rank(element: &Statement, schema: &str) -> Result<u8> {
    let (rank, name, is_temporary) = match element.tree() {
        SyntaxTree::Sql(Ast::CreateSequence { name, temporary, .. }) => (0, name, *temporary),
        SyntaxTree::Sql(Ast::CreateTable(create)) if create.query.is_none() => (1, &create.name, create.temporary),
        SyntaxTree::CreateView(create) if !create.flags.materialized => (2, &create.name, create.flags.temporary),
        SyntaxTree::Sql(Ast::CreateIndex(create)) => (3, &create.table_name, false),
        SyntaxTree::Access(_) => return Ok(4),
        _ => return Err(SqlError::unsupported("this kind of object inside CREATE SCHEMA")),
    };
    match name_parts(name)?.iter().nth_back(1) {
        Some(other) if other != schema => Err(SqlError::new(
            SqlState::INVALID_SCHEMA_DEFINITION,
            format!("{name} is not in the new schema \"{schema}\""),
        )),
        _ if is_temporary => Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            "cannot create temporary relation in non-temporary schema",
        )),
        _ => Ok(rank),
    }
}

/// Passes each element to `run`, with a session in which it acts as the new schema's owner, and finds that schema first.
pub(crate) fn run_schema_elements(
    statement: &Statement,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
    run: impl Fn(&Statement, Arc<Catalog>, &mut dyn Store, &SessionInfo) -> Result<()>,
) -> Result<()> {
    if statement.elements.is_empty() {
        return Ok(());
    }
    if matches!(statement.tree(), SyntaxTree::Sql(Ast::CreateSchema { if_not_exists: true, .. })) {
        return Err(SqlError::unsupported("CREATE SCHEMA IF NOT EXISTS with objects in it"));
    }
    let catalog = Catalog::read(store)?;
    let schema = catalog.schemas().find(|schema| runtime.catalog.schema(&schema.name).is_none());
    let schema = schema.ok_or_else(|| SqlError::internal("CREATE SCHEMA created no schema"))?;
    Authority::current(runtime.catalog, runtime.session).require_membership(&schema.owner)?;
    let mut elements =
        statement.elements.iter().map(|it| Ok((rank(it, &schema.name)?, it))).collect::<Result<Vec<_>>>()?;
    elements.sort_by_key(|(rank, _)| *rank);
    let mut session = SessionInfo { user: schema.owner.clone(), ..runtime.session.clone() };
    session.search_path.insert(0, schema.name.clone());
    // Only a statement that is alone in its transaction may start a job.
    if let mode @ SchemaChangeMode::Online { .. } = &mut lock_session_state(&session.state).schema_changes.mode {
        *mode = SchemaChangeMode::Transactional;
    }
    elements.into_iter().try_for_each(|(_, element)| {
        runtime.eval_context().check_cancel()?;
        run(element, Arc::new(Catalog::read(store)?), store, &session)
    })
}
