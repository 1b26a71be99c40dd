//! Creates and drops temporary schemas, and runs the ON COMMIT actions of their tables.

use rockpool_catalog::session::{CommandTag, SchemaChangeMode, count_session_output, truncate_session_output};
use rockpool_catalog::{OnCommit, Schema, TEMPORARY_ALIAS, Table, check_identifier_length, depend_on_whole_catalog};
use rockpool_parser::Source;
use rockpool_plan::env::Runtime;
use rockpool_types::{Result, SqlError, SqlState, Store};

use super::Ddl;

impl Ddl<'_> {
    /// Returns the schema and name of a new relation if it is temporary, and creates that schema if necessary.
    pub(super) fn resolve_temporary_place(
        &mut self,
        parts: &[String],
        temporary: bool,
    ) -> Result<Option<(String, String)>> {
        let session = self.runtime.session;
        let is_own = |schema: &String| schema == TEMPORARY_ALIAS || session.temporary_schema().as_ref() == Some(schema);
        let name = match parts {
            [name] if temporary || session.search_path.first().is_some_and(is_own) => name,
            [schema, name] | [_, schema, name] if is_own(schema) => name,
            _ if temporary => {
                let message = "cannot create temporary relation in non-temporary schema";
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            _ => return Ok(None),
        };
        check_identifier_length(name)?;
        // An older node would neither hide these tables from other sessions nor remove them.
        session.require_version_6("a temporary table")?;
        let schema = session.name_temporary_schema(self.runtime.random_nonce());
        if self.catalog.schema(&schema).is_none() {
            let id = self.writer.allocate_oid();
            self.writer.put_schema(&Schema { id, name: schema.clone(), owner: session.user.clone() })?;
            self.path = self.catalog.usable_search_path(session);
        }
        Ok(Some((schema, name.clone())))
    }
}

/// Drops a temporary schema, if it exists, and leaves its rows to the reclaimer.
pub(crate) fn drop_temporary_schema(name: &str, store: &mut dyn Store, runtime: &Runtime<'_>) -> Result<()> {
    let Some(schema) = runtime.catalog.schema(name) else { return Ok(()) };
    drop_without_statement(store, runtime, |ddl| ddl.drop_schema_with_contents(schema))
}

pub(crate) fn run_commit_actions(schema: &str, store: &mut dyn Store, runtime: &Runtime<'_>) -> Result<()> {
    let with_action = |action| runtime.catalog.tables().filter(move |it| it.schema == schema && it.on_commit == action);
    let source = Source::new("");
    let mut ddl = Ddl::new(runtime.catalog, runtime, &source, store);
    for table in with_action(OnCommit::DeleteRows) {
        // Deleting the keys leaves the catalog, and so all sessions' plans, unchanged.
        table.indexes.iter().try_for_each(|index| ddl.delete_index_keys(table.id, index.id))?;
    }
    let dropped: Vec<Table> = with_action(OnCommit::Drop).map(|table| Table::clone(table)).collect();
    if dropped.is_empty() {
        return Ok(());
    }
    drop_without_statement(store, runtime, |ddl| ddl.drop_relations(&dropped, &[], true))
}

fn drop_without_statement(
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
    drop: impl FnOnce(&mut Ddl<'_>) -> Result<()>,
) -> Result<()> {
    depend_on_whole_catalog(store)?;
    let (source, output) = (Source::new(""), count_session_output(runtime.session));
    let mut ddl = Ddl::new(runtime.catalog, runtime, &source, store);
    ddl.mode = SchemaChangeMode::Transactional;
    drop(&mut ddl)?;
    truncate_session_output(runtime.session, output);
    ddl.finish(CommandTag::Command("DROP")).map(|_| ())
}
