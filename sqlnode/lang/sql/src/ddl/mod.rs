//! DDL: statements that change the catalog.
//!
//! Each starts from the catalog that its transaction sees, then writes the changed objects and a new catalog version.
//! Work on existing rows, such as building an index or validating a constraint, happens within the statement, or is
//! left to a job ([`SchemaChangeMode`]).

mod access;
mod affected;
mod alter;
mod alter_object;
mod collation;
mod comment;
mod constraint;
mod database;
mod database_options;
mod domain;
mod drop;
mod drop_column;
mod drop_type;
mod enum_type;
mod exclusion;
mod foreign_key;
mod generated;
mod identity;
mod index;
mod index_storage;
mod inheritance;
mod inverted_index;
mod job;
mod like;
mod literals;
mod names;
mod partitions;
mod rekey;
mod rename;
mod routines;
mod row_work;
mod schema;
mod schema_elements;
mod sequence;
mod statistics;
mod table;
mod table_as;
mod temporary;
mod truncate;
mod tuning;
mod typed_table;
mod user_type;
mod using_index;
mod view;

use std::sync::Arc;

pub(crate) use affected::affected_relations;
pub(crate) use alter::{check_violation_error, contains_nulls_error};
pub(crate) use index::duplicate_key_error;
pub(crate) use job::{abandon_job, publish_job};
pub(crate) use rekey::only_widens;
pub(crate) use schema_elements::run_schema_elements;
pub(crate) use temporary::{drop_temporary_schema, run_commit_actions};
pub(crate) use truncate::check_truncate;

use rockpool_types::{Privileges, Result, SqlError, SqlState, Store};
use sqlparser::ast::{self, ObjectType, Statement as Ast};

use rockpool_binder::Binder;
use rockpool_catalog::session::{CommandTag, SchemaChangeMode, lock_session_state, send_notice};
use rockpool_catalog::{Catalog, CatalogWriter, Relation, Sequence, StoredExpr, Table, check_identifier_length};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{Source, Statement, SyntaxTree};
use rockpool_plan::env::Runtime;
use rockpool_plan::{Expr, encode_stored_expr};
use row_work::RowWork;

/// The execution state of one DDL statement.
pub(super) struct Ddl<'a> {
    catalog: &'a Catalog,
    runtime: &'a Runtime<'a>,
    source: &'a Source,
    path: Vec<String>,
    writer: CatalogWriter<'a>,
    /// Set once the statement changes access control.
    access: Option<rockpool_catalog::AccessControl>,
    /// True if a role may have lost a privilege.
    has_revoked: bool,
    /// Sequences that this statement created for serial and identity columns.
    created_sequences: Vec<Sequence>,
    /// The catalog with the table that CREATE TABLE is defining, once that has its columns.
    preview: Option<Catalog>,
    /// The names that this statement has given to the indexes of partitions.
    claimed_names: Vec<String>,
    mode: SchemaChangeMode,
    /// True if a type was dropped with CASCADE, and what depends on it has yet to be.
    has_dangling_types: bool,
    /// The objects of several kinds that the statement drops, which may depend on each other.
    dropped_together: std::collections::BTreeSet<u32>,
    /// The tables and positions of the columns that USING has given new values.
    converted: Vec<(u32, usize)>,
    /// The dropped sequences that other columns use, each with the error to report unless CASCADE was given.
    shared_sequences: std::collections::BTreeMap<u32, Result<()>>,
    /// The foreign keys that CASCADE drops when the statement ends.
    cascaded_keys: std::collections::BTreeSet<u32>,
    /// Set while the statement is planned as a job. It then touches no rows, and drops nothing.
    row_work: Option<RowWork>,
}

pub(crate) fn run(
    statement: &Statement,
    variables: Option<&rockpool_binder::Variables>,
    catalog: &Arc<Catalog>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<CommandTag> {
    Ddl::new(catalog, runtime, statement.source(), store).check_ownership(statement.tree())?;
    let catalog = &match statement.tree() {
        SyntaxTree::Sql(Ast::Truncate(_)) | SyntaxTree::Refresh(_) | SyntaxTree::Database(_) => Arc::clone(catalog),
        _ => routines::pin_older_bodies(catalog, store, runtime)?,
    };
    let tag = match statement.tree() {
        SyntaxTree::Sql(Ast::CreateTable(create @ ast::CreateTable { query: Some(query), .. })) => {
            Ddl::new(catalog, runtime, statement.source(), store).create_table_as(create, query, variables)?
        }
        _ => run_for_each_object(statement, catalog, store, runtime)?,
    };
    routines::forget_modes_of_former_partitions(catalog, store)?;
    access::follow_schema_change(catalog, store, runtime.session).map(|()| tag)
}

fn run_for_each_object(
    statement: &Statement,
    catalog: &Arc<Catalog>,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<CommandTag> {
    // When dropping several objects, reload the catalog after each, since two indexes may belong to one table. Tables
    // and views are dropped together, since they may reference each other.
    if let SyntaxTree::Sql(Ast::Drop { object_type, names, .. }) = statement.tree()
        && !matches!(object_type, ObjectType::Table | ObjectType::View | ObjectType::MaterializedView)
        && let Some((first, others)) = names.split_first()
        && !others.is_empty()
    {
        let mut tag = run_with_catalog(statement, Some(first), catalog, store, runtime)?;
        for name in others {
            let reloaded = Catalog::read(store)?;
            // A name whose relation was just dropped must not reach one further along the search path, for which no
            // privileges were checked.
            if matches!(object_type, ObjectType::Index | ObjectType::Sequence) {
                let (parts, path) = (name_parts(name)?, catalog.usable_search_path(runtime.session));
                let meant = catalog.resolve_relation(&parts, &path)?.map(Relation::id);
                if reloaded.resolve_relation(&parts, &path)?.map(Relation::id) != meant {
                    continue;
                }
            }
            tag = run_with_catalog(statement, Some(name), &reloaded, store, runtime)?;
        }
        return Ok(tag);
    }
    run_with_catalog(statement, None, catalog, store, runtime)
}

/// Runs a schema change against a catalog. `only` restricts a DROP to one of its objects.
fn run_with_catalog(
    statement: &Statement,
    only: Option<&ast::ObjectName>,
    catalog: &Catalog,
    store: &mut dyn Store,
    runtime: &Runtime<'_>,
) -> Result<CommandTag> {
    let ddl = Ddl::new(catalog, runtime, statement.source(), store);
    let ast = match statement.tree() {
        SyntaxTree::Sql(ast) => ast,
        SyntaxTree::Type(change) => {
            return ddl.run_and_finish(|ddl| ddl.run_type_statement(change).map(|()| change.tag));
        }
        SyntaxTree::Access(access) => return ddl.run_and_finish(|ddl| ddl.run_access_statement(access)),
        SyntaxTree::Database(database) => return ddl.run_database_statement(database),
        SyntaxTree::Alter(alter) => return ddl.run_and_finish(|ddl| ddl.alter(alter).map(|()| alter.tag)),
        SyntaxTree::CreateView(create) => return ddl.create_view(create),
        SyntaxTree::Refresh(refresh) => {
            // The view's functions must not change the settings of the session that refreshes it.
            let settings = lock_session_state(&runtime.session.state).changed_settings.clone();
            return ddl
                .refresh(refresh)
                .inspect(|_| lock_session_state(&runtime.session.state).changed_settings = settings);
        }
        SyntaxTree::CommentOnConstraint { name, table, comment } => {
            return ddl.run_and_finish(|ddl| ddl.comment_on_constraint(name, table, comment.as_deref()));
        }
        SyntaxTree::Routine(change) => return ddl.run_and_finish(|ddl| ddl.run_routine_statement(change)),
        SyntaxTree::Trigger(change) => return ddl.run_and_finish(|ddl| ddl.run_trigger_statement(change)),
        SyntaxTree::Do(_) | SyntaxTree::Upkeep(_) | SyntaxTree::Channel(_) | SyntaxTree::Kind => {
            return Err(SqlError::internal("session-level statement was passed to DDL execution"));
        }
    };
    ddl.run_and_finish(|ddl| ddl.run(ast, only))
}

/// Binds the query that a schema change contains, if any, so that the tables it reads are known before execution.
pub(crate) fn bind_embedded_query(tree: &SyntaxTree, binder: &mut Binder<'_>) -> Result<()> {
    match tree {
        SyntaxTree::Sql(Ast::CreateTable(ast::CreateTable { query: Some(query), .. })) => {
            binder.bind_query(query, None).map(|_| ())
        }
        SyntaxTree::CreateView(create) => view::bind_new_view(create, binder),
        SyntaxTree::Refresh(refresh) => view::bind_refreshed_view(refresh, binder),
        _ => Ok(()),
    }
}

impl<'a> Ddl<'a> {
    fn new(catalog: &'a Catalog, runtime: &'a Runtime<'a>, source: &'a Source, store: &'a mut dyn Store) -> Self {
        let (path, writer) = (catalog.usable_search_path(runtime.session), CatalogWriter::new(store, catalog));
        let mode = lock_session_state(&runtime.session.state).schema_changes.mode;
        Ddl {
            catalog,
            runtime,
            source,
            path,
            writer,
            access: None,
            has_revoked: false,
            created_sequences: vec![],
            preview: None,
            claimed_names: vec![],
            mode,
            has_dangling_types: false,
            dropped_together: Default::default(),
            cascaded_keys: Default::default(),
            converted: vec![],
            shared_sequences: Default::default(),
            row_work: None,
        }
    }

    /// Runs a schema change and, if it succeeds, writes the new catalog version.
    fn run_and_finish(mut self, run: impl FnOnce(&mut Self) -> Result<&'static str>) -> Result<CommandTag> {
        let tag = run(&mut self)?;
        self.finish(CommandTag::Command(tag))
    }

    fn finish(mut self, tag: CommandTag) -> Result<CommandTag> {
        self.store_access_changes()?;
        self.drop_cascaded_keys()?;
        self.drop_defaults_of_shared_sequences()?;
        self.drop_dependents_of_types()?;
        self.writer.version_7_feature.map_or(Ok(()), |what| self.runtime.session.require_version(7, what))?;
        self.writer.version_6_feature.map_or(Ok(()), |what| self.runtime.session.require_version_6(what))?;
        self.writer.write_new_version(self.catalog.version, self.runtime.random_nonce())?;
        Ok(tag)
    }

    /// Encodes an expression for the catalog, unless an older node would not know one of its functions or types.
    fn store_expression(&self, expr: &Expr) -> Result<StoredExpr> {
        let needs_version_7 = |part: &Expr| {
            part.ty().needs_version_7() || matches!(part, Expr::Call { function, .. } if function.needs_version_7())
        };
        if expr.any_subexpr(&needs_version_7) {
            self.runtime.session.require_version(7, "a stored expression with this function or type")?;
        }
        let calls_new_function =
            |part: &Expr| matches!(part, Expr::Call { function, .. } if function.needs_version_6());
        if expr.any_subexpr(&|part| calls_new_function(part) || part.ty().needs_version_6()) {
            self.runtime.session.require_version_6("a stored expression with this function or type")?;
        }
        encode_stored_expr(expr)
    }

    fn binder(&self) -> Binder<'a> {
        Binder::new(self.catalog, self.runtime.session, self.runtime, self.source, &[])
    }

    /// Binds an expression whose literals may name the table that is being created, or its sequences.
    fn with_preview_binder(&self, bind: impl FnOnce(&mut Binder<'_>) -> Result<Expr>) -> Result<Expr> {
        let Some(preview) = &self.preview else { return bind(&mut self.binder()) };
        let mut runtime = Runtime::new(preview, self.runtime.session, &[]);
        if let Some(host) = self.runtime.host() {
            runtime = runtime.with_routines(host, self.runtime.root(), 0);
        }
        bind(&mut Binder::new(self.catalog, runtime.session, &runtime, self.source, &[]))
    }

    fn run(&mut self, ast: &Ast, only: Option<&ast::ObjectName>) -> Result<&'static str> {
        let ddl = self;
        Ok(match ast {
            Ast::CreateTable(create) => ddl.create_table(create)?,
            Ast::CreateIndex(create) => ddl.create_index(create)?,
            Ast::CreateSchema { schema_name, if_not_exists, with: None, options: None, .. } => {
                ddl.create_schema(schema_name, *if_not_exists)?
            }
            Ast::CreateSequence { temporary, if_not_exists, name, data_type, sequence_options, owned_by } => {
                if let Some(place) = ddl.resolve_new_relation_name(name, *if_not_exists, *temporary)? {
                    ddl.create_sequence(place, data_type.as_ref(), sequence_options, owned_by.as_ref())?;
                }
                "CREATE SEQUENCE"
            }
            Ast::Comment { object_type: ast::CommentObject::Collation, object_name, comment, .. } => {
                ddl.comment_on_collation(object_name, comment.as_deref()).map(|()| "COMMENT")?
            }
            Ast::Comment { object_type, object_name, comment, if_exists: false } => {
                ddl.set_comment(*object_type, object_name, comment.as_deref())?
            }
            Ast::CreateCollation(create) => ddl.create_collation(create).map(|()| "CREATE COLLATION")?,
            Ast::AlterCollation(alter) => ddl.alter_collation(alter).map(|()| "ALTER COLLATION")?,
            Ast::Truncate(truncate) => ddl.truncate(truncate)?,
            Ast::CreateExtension(create) => ddl.create_extension(create)?,
            Ast::Drop {
                object_type, if_exists, names, cascade, purge: false, temporary: false, table: None, ..
            } => ddl.drop_objects(*object_type, *if_exists, only.map_or(names, std::slice::from_ref), *cascade)?,
            other => return Err(SqlError::unsupported(format!("this form of {}", first_words(&other.to_string())))),
        })
    }
}

fn fail<T>(state: SqlState, message: impl Into<String>) -> Result<T> {
    Err(SqlError::new(state, message))
}

fn find_system_table(parts: &[String]) -> Option<&'static rockpool_plan::system::SystemTable> {
    let (name, qualifiers) = parts.split_last()?;
    rockpool_plan::system::find_table(qualifiers.last().map_or(rockpool_types::PG_CATALOG, String::as_str), name)
}

fn first_words(text: &str) -> String {
    text.split_whitespace().take(2).collect::<Vec<_>>().join(" ")
}

impl<'a> Ddl<'a> {
    fn name_position(&self, name: &ast::ObjectName) -> Option<usize> {
        let ident = name.0.first()?.as_ident()?;
        self.source.char_position(ident.span.start)
    }

    /// Sends the client a NOTICE.
    fn send_notice(&self, state: SqlState, message: impl Into<String>) {
        send_notice(self.runtime.session, state, message.into());
    }

    /// Sends the notice that `IF NOT EXISTS` skipped an existing relation.
    fn notice_already_exists(&self, name: &str) {
        self.send_notice(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
    }

    /// Sends the notice that `IF EXISTS` skipped a missing object.
    fn notice_does_not_exist(&self, noun: &str, name: &str) {
        self.send_notice(SqlState::SUCCESSFUL_COMPLETION, format!("{noun} \"{name}\" does not exist, skipping"));
    }

    fn find_relation(&self, name: &ast::ObjectName) -> Result<Option<&'a Relation>> {
        self.catalog
            .resolve_relation(&name_parts(name)?, &self.path)
            .map_err(|error| error.at(self.name_position(name)))
    }

    fn require_relation(&self, name: &ast::ObjectName) -> Result<&'a Relation> {
        self.find_relation(name)?.ok_or_else(|| self.missing_relation_error(name, "relation"))
    }

    /// Builds the error for a name that is not in the catalog, which may lack its schema or be a system table's.
    fn missing_relation_error(&self, name: &ast::ObjectName, noun: &str) -> SqlError {
        let parts = name_parts(name).unwrap_or_default();
        let shown = parts.join(".");
        let (state, message) = match parts.as_slice() {
            [.., schema, _] if self.catalog.schema(schema).is_none() && schema != rockpool_catalog::TEMPORARY_ALIAS => {
                (SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"))
            }
            _ if find_system_table(&parts).is_some() => {
                (SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied: \"{shown}\" is a system catalog"))
            }
            _ if self.find_composite_type(&parts).is_some() => {
                (SqlState::WRONG_OBJECT_TYPE, format!("\"{shown}\" is a composite type"))
            }
            _ => (SqlState::UNDEFINED_TABLE, format!("{noun} \"{shown}\" does not exist")),
        };
        SqlError::new(state, message).at(self.name_position(name))
    }

    /// Builds the error for a relation that is not of the kind that `noun` names.
    fn wrong_kind_error(&self, name: &ast::ObjectName, noun: &str) -> SqlError {
        let (article, shown) =
            (if noun == "index" { "an" } else { "a" }, name_parts(name).unwrap_or_default().join("."));
        SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{shown}\" is not {article} {noun}"))
            .at(self.name_position(name))
    }

    /// Looks up a table, which must not be any kind of view, and returns a copy to modify.
    fn table_for_update(&self, name: &ast::ObjectName) -> Result<Table> {
        match self.require_relation(name)? {
            Relation::Table(table) if table.view.is_none() => Ok(table.as_ref().clone()),
            _ => Err(self.wrong_kind_error(name, "table")),
        }
    }

    fn require_free_name(&self, schema: &str, name: &str) -> Result<()> {
        let composite = self.catalog.user_type_named(schema, name).filter(|entry| entry.attributes().is_some());
        match self.catalog.relation(schema, name).map(Relation::id).or(composite.map(|entry| entry.id)) {
            Some(_) => Err(SqlError::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))),
            None => Ok(()),
        }
    }

    /// Returns the schema and name at which a new relation goes, whether or not they are free.
    fn resolve_place(&mut self, name: &ast::ObjectName, temporary: bool) -> Result<(String, String)> {
        let parts = name_parts(name)?;
        let path: Vec<String> =
            self.path.iter().filter(|schema| *schema != rockpool_types::PG_CATALOG).cloned().collect();
        let place = match self.resolve_temporary_place(&parts, temporary) {
            Ok(None) => self.catalog.resolve_new_name(&parts, &path),
            Ok(Some(place)) => Ok(place),
            Err(error) => Err(error),
        };
        let place =
            place.and_then(|place| self.authority().require_on_schema(&place.0, Privileges::CREATE).map(|()| place));
        place.map_err(|error| error.at(self.name_position(name)))
    }

    /// Returns the schema and name for a new relation, or `None` if it exists and `if_not_exists` is set.
    fn resolve_new_relation_name(
        &mut self,
        name: &ast::ObjectName,
        if_not_exists: bool,
        temporary: bool,
    ) -> Result<Option<(String, String)>> {
        let (schema, name_only) = self.resolve_place(name, temporary)?;
        if if_not_exists && self.catalog.relation(&schema, &name_only).is_some() {
            self.notice_already_exists(&name_only);
            return Ok(None);
        }
        self.require_free_name(&schema, &name_only)?;
        Ok(Some((schema, name_only)))
    }

    /// Executes CREATE EXTENSION as a no-op for the few extensions whose supported features are built in.
    fn create_extension(&mut self, create: &ast::CreateExtension) -> Result<&'static str> {
        let name = case_fold_ident(&create.name);
        match name.as_str() {
            "plpgsql" | "rockpool" if !create.if_not_exists => {
                let message = format!("extension \"{name}\" already exists");
                Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
            }
            "plpgsql" | "rockpool" => {
                self.send_notice(SqlState::DUPLICATE_OBJECT, format!("extension \"{name}\" already exists, skipping"));
                Ok("CREATE EXTENSION")
            }
            // Exclusion constraints can compare any ordered type without it.
            "btree_gist" => Ok("CREATE EXTENSION"),
            "uuid-ossp" | "pgcrypto" => {
                let message =
                    format!("extension \"{name}\" provides only its random UUID functions, which are built in");
                self.send_notice(SqlState::SUCCESSFUL_COMPLETION, message);
                Ok("CREATE EXTENSION")
            }
            _ => Err(SqlError::unsupported(format!("the extension \"{name}\""))),
        }
    }
}

/// Case-folds and validates a new unqualified name.
fn validate_new_identifier(ident: &ast::Ident) -> Result<String> {
    let name = case_fold_ident(ident);
    check_identifier_length(&name)?;
    Ok(name)
}
