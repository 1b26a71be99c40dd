//! Executes CREATE VIEW, CREATE MATERIALIZED VIEW and REFRESH.

use std::ops::Range;
use std::sync::Arc;

use rockpool_binder::Binder;
use rockpool_catalog::session::CommandTag;
use rockpool_catalog::{CheckOption, Relation, Table, TableColumn, View, is_temporary_schema, require_no_job};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::view_text::{is_keyword, replace_ranges};
use rockpool_parser::{CreateView, Refresh, RelationOption, changes_rows, parse_one, tokenize};
use rockpool_types::{Result, SqlError, SqlState, quote_identifier};
use sqlparser::tokenizer::{Span, Token};

use super::Ddl;
use super::literals::pin_query;
use super::table_as::add_query_columns;

/// Returns the query that `CREATE RECURSIVE VIEW` stands for, around the text of the written one.
fn recursive_query(create: &CreateView, body: &str) -> Result<String> {
    let name = quote_identifier(name_parts(&create.name)?.last().map_or("", String::as_str));
    let columns: Vec<String> = create.columns.iter().map(|name| quote_identifier(&case_fold_ident(name))).collect();
    Ok(format!("WITH RECURSIVE {name}({0}) AS ({body})\n SELECT {0} FROM {name}", columns.join(", ")))
}

/// Binds a new view's query as the client wrote it, so that errors point into the statement.
pub(super) fn bind_new_view(create: &CreateView, binder: &mut Binder<'_>) -> Result<()> {
    if changes_rows(&create.query) {
        let message = "views must not contain data-modifying statements in WITH";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if !create.flags.recursive {
        if create.with_data {
            // Only a query that runs needs privileges.
            binder.bind_query(&create.query, None)?;
        }
        return binder.bind_view_definition(&create.query).map(|_| ());
    }
    let mut outer = parse_one(&recursive_query(create, "SELECT 1")?)?.as_query()?.clone();
    outer.with.iter_mut().flat_map(|with| &mut with.cte_tables).for_each(|cte| cte.query = create.query.clone());
    binder.bind_view_definition(&outer).map(|_| ())
}

pub(super) fn bind_refreshed_view(refresh: &Refresh, binder: &mut Binder<'_>) -> Result<()> {
    match binder.catalog.resolve_relation(&name_parts(&refresh.name)?, &binder.search_path())? {
        Some(Relation::Table(table)) if table.view.is_some() && refresh.with_data => {
            binder.bind_view_query(table).map(|_| ())
        }
        _ => Ok(()),
    }
}

pub(super) fn apply_view_options(view: &mut View, options: &[RelationOption]) -> Result<()> {
    for (name, value) in options {
        let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        match (name.as_str(), value.as_ref().map(|value| value.to_lowercase()).as_deref()) {
            ("check_option", None) => view.check = CheckOption::None,
            ("check_option", Some("local")) => view.check = CheckOption::Local,
            ("check_option", Some("cascaded")) => view.check = CheckOption::Cascaded,
            // These two are stored with access control.
            ("security_barrier" | "security_invoker", None | Some("true" | "false" | "on" | "off" | "1" | "0")) => {}
            ("check_option" | "security_barrier" | "security_invoker", Some(value)) => {
                return invalid(format!("invalid value for option \"{name}\": {value}"));
            }
            (_, None) => {}
            _ => return invalid(format!("unrecognized parameter \"{name}\"")),
        }
    }
    Ok(())
}

pub(super) fn require_updatable_for_check(view: &View) -> Result<()> {
    if view.updatable || view.check == CheckOption::None {
        return Ok(());
    }
    let message = "WITH CHECK OPTION is supported only on automatically updatable views";
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// Carries an existing view's identity over to its replacement, which may only add columns.
fn take_over(old: &Table, new: &mut Table) -> Result<()> {
    let refuse = |message: String| Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    if new.columns.len() < old.columns.len() {
        return refuse("cannot drop columns from view".to_owned());
    }
    for ((_, before), after) in old.visible_columns().zip(&mut new.columns) {
        let name = &before.name;
        if *name != after.name {
            return refuse(format!("cannot change name of view column \"{name}\" to \"{}\"", after.name));
        }
        if before.ty != after.ty {
            return refuse(format!(
                "cannot change data type of view column \"{name}\" from {} to {}",
                before.ty, after.ty
            ));
        }
        after.default = before.default.clone();
    }
    (new.id, new.indexes[0].id, new.owner) = (old.id, old.indexes[0].id, old.owner.clone());
    Ok(())
}

impl Ddl<'_> {
    pub(super) fn create_view(mut self, create: &CreateView) -> Result<CommandTag> {
        let flags = &create.flags;
        let mut tag = CommandTag::Command(if flags.materialized { "CREATE MATERIALIZED VIEW" } else { "CREATE VIEW" });
        let (view, columns) = self.define_view(create)?;
        let is_temporary = |id| self.catalog.name_by_id(id).is_some_and(|(schema, _)| is_temporary_schema(schema));
        let reads_temporary = view.dependencies().any(is_temporary);
        let (schema, name) =
            self.resolve_place(&create.name, !flags.materialized && (flags.temporary || reads_temporary))?;
        if flags.materialized && (reads_temporary || is_temporary_schema(&schema)) {
            let message = "materialized views must not use temporary tables or views";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if reads_temporary && !flags.temporary {
            self.send_notice(SqlState::SUCCESSFUL_COMPLETION, format!("view \"{name}\" will be a temporary view"));
        }
        let mut table = Table { view: Some(Arc::new(view)), ..self.new_table(schema, name) };
        add_query_columns(&mut table, &columns, &create.columns)?;
        match self.catalog.relation(&table.schema, &table.name) {
            Some(Relation::View(old)) if flags.or_replace => {
                self.authority().require_control(&rockpool_catalog::access::Securable::table(old))?;
                take_over(old, &mut table)?
            }
            Some(_) if flags.or_replace => return Err(self.wrong_kind_error(&create.name, "view")),
            Some(_) if create.if_not_exists => {
                self.notice_already_exists(&table.name);
                return Ok(tag);
            }
            _ => self.require_free_name(&table.schema, &table.name)?,
        }
        if flags.materialized {
            self.set_storage_parameters(&mut table, &create.options, false)?;
        }
        self.set_view_security(&table, &create.options, true)?;
        let writable = if flags.materialized { vec![] } else { self.binder().updatable_columns(&table) };
        let updatable = writable.contains(&true);
        if self.has_version_7() {
            table.columns.iter_mut().zip(writable).for_each(|(column, writable)| column.read_only = !writable);
        }
        if let Some(view) = table.view.as_mut().map(Arc::make_mut) {
            view.updatable = updatable;
            require_updatable_for_check(view)?;
        }
        self.writer.put_table(&table)?;
        if create.with_data {
            tag = CommandTag::Select(self.fill_view(table)?);
        }
        self.finish(tag)
    }

    /// Builds the stored form of a view's query, and returns it with the query's result columns.
    fn define_view(&self, create: &CreateView) -> Result<(View, Vec<TableColumn>)> {
        let span = self.source.byte_offset(create.query_span.start)..self.source.byte_offset(create.query_span.end);
        let mut query = self.normalize_query(self.source.text().get(span).unwrap_or_default())?;
        if create.flags.recursive {
            query = recursive_query(create, &query)?;
        }
        let statement = parse_one(&query)?;
        let mut binder = Binder::new(self.catalog, self.runtime.session, self.runtime, statement.source(), &[]);
        binder.track_literals();
        let (columns, mut sources) = binder.bind_view_definition(statement.as_query()?)?;
        let (query, constants) = pin_query(statement.source(), &mut binder, &mut sources, self.runtime)?;
        let (columns, collations) = (binder.table_columns(&columns)?, std::mem::take(&mut binder.collations.named));
        // Privileges were checked for the query as it was written, so the stored text must read nothing else.
        let mut written = self.binder();
        bind_new_view(create, &mut written)?;
        let (checked, touched) = (written.finish().1, binder.finish().1);
        if touched.iter().any(|access| !checked.contains(access)) {
            return Err(SqlError::unsupported("a view whose query uses TABLE as a name"));
        }
        // A job may be about to drop or convert a column that the view reads.
        sources
            .iter()
            .filter_map(|source| self.catalog.table_by_id(source.id))
            .try_for_each(|it| require_no_job(it))?;
        let names = columns.iter().map(|column| column.name.clone()).collect();
        let (materialized, populated) = (create.flags.materialized, create.with_data || !create.flags.materialized);
        let mut view = View {
            query,
            names,
            sources,
            collations,
            constants,
            check: create.check,
            updatable: false,
            materialized,
            populated,
        };
        if !materialized {
            apply_view_options(&mut view, &create.options)?;
        }
        Ok((view, columns))
    }

    /// Trims a query's text, and spells out `TABLE name`.
    pub(super) fn normalize_query(&self, text: &str) -> Result<String> {
        let tokens = tokenize(text)?;
        let is = |at: usize, wanted: &Token| tokens.get(at).is_some_and(|(token, _)| token == wanted);
        let word = |at: usize, words: &[&str]| tokens.get(at).is_some_and(|(token, _)| is_keyword(token, words));
        let mut edits = Vec::new();
        for (at, (token, range)) in tokens.iter().enumerate() {
            let before = at.wrapping_sub(1);
            match token {
                Token::Placeholder(name) => {
                    return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {name}")));
                }
                _ if self.is_redundant_schema(&tokens, at) => {
                    edits.push((range.start..tokens[at + 2].1.start, String::new()))
                }
                _ if word(before, &["AS"]) || is(before, &Token::Period) => {}
                _ if word(at, &["TABLE"]) => edits.push((range.clone(), "SELECT * FROM".to_owned())),

                _ => {}
            }
        }
        let end = tokens.last().map_or(0, |(_, range)| range.end);
        Ok(replace_ranges(&text[..end], edits))
    }

    /// Returns true if the token starts `schema.table.column`, and no other schema has a table of that name. Without
    /// the schema, the name stays right when the table moves.
    fn is_redundant_schema(&self, tokens: &[(Token, Range<usize>)], at: usize) -> bool {
        let pair = match &tokens[at..] {
            [(Token::Word(first), _), (Token::Period, _), (Token::Word(second), _), ..] => {
                Some([first, second].map(|word| case_fold_ident(&word.to_ident(Span::empty()))))
            }
            _ => None,
        };
        let is_period = |at: usize| tokens.get(at).is_some_and(|(token, _)| *token == Token::Period);
        let Some([schema, table]) = pair.filter(|_| is_period(at + 3) && !is_period(at.wrapping_sub(1))) else {
            return false;
        };
        let Some(relation) = self.catalog.relation(&schema, &table) else { return false };
        let mut namesakes = self.catalog.schemas().filter_map(|other| self.catalog.relation(&other.name, &table));
        namesakes.all(|other| other.id() == relation.id())
    }

    pub(super) fn refresh(mut self, refresh: &Refresh) -> Result<CommandTag> {
        let mut table = match self.require_relation(&refresh.name)? {
            Relation::Table(table) if table.view.is_some() => Table::clone(table),
            Relation::Table(table) => {
                let message = format!("\"{}\" is not a materialized view", table.name);
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            _ => return Err(self.wrong_kind_error(&refresh.name, "materialized view")),
        };
        if refresh.concurrently {
            check_concurrent_refresh(&table, refresh)?;
        }
        require_no_job(&table)?;
        (0..table.indexes.len()).try_for_each(|at| self.empty_index(&mut table, at))?;
        table.view.iter_mut().for_each(|view| Arc::make_mut(view).populated = refresh.with_data);
        self.writer.put_table(&table)?;
        if refresh.with_data {
            let _owner = self.runtime.as_owner_for_maintenance(&table);
            self.fill_view(table)?;
        }
        self.finish(CommandTag::Command("REFRESH MATERIALIZED VIEW"))
    }

    fn fill_view(&mut self, table: Table) -> Result<u64> {
        let mut binder = self.binder();
        let query = binder.bind_view_query(&table)?;
        self.fill_table(table, binder, query)
    }

    /// Drops the views whose GROUP BY relied on the primary key that a table has lost. Without `cascade`, fails instead.
    pub(super) fn drop_views_of_primary_key(&mut self, table: &Table, name: &str, cascade: bool) -> Result<()> {
        let mut after = self.catalog.clone();
        after.replace_table(table.clone());
        let is_ungrouped = |catalog: &rockpool_catalog::Catalog, view: &Table| {
            let bound =
                Binder::new(catalog, self.runtime.session, self.runtime, self.source, &[]).bind_view_query(view);
            bound.is_err_and(|error| error.state == SqlState::GROUPING_ERROR)
        };
        let readers = self.catalog.views().filter(|(_, view)| view.dependencies().any(|id| id == table.id));
        let views: Vec<Table> = readers
            .map(|(view, _)| Table::clone(view))
            .filter(|view| is_ungrouped(&after, view) && !is_ungrouped(self.catalog, view))
            .collect();
        self.drop_dependent_views(&views, ("constraint", name), cascade)
    }

    /// Returns the views that read a column.
    fn views_of_column(&self, table: &Table, at: usize) -> Vec<Table> {
        let readers = self.catalog.views().filter(|(_, view)| view.reads_column(table.id, at));
        readers.map(|(view, _)| Table::clone(view)).collect()
    }

    pub(super) fn reject_type_change_under_view(&self, table: &Table, at: usize) -> Result<()> {
        self.reject_type_change_under_trigger(table, at)?;
        self.reject_type_change_under_routine(table, at)?;
        let Some(view) = self.views_of_column(table, at).into_iter().next() else { return Ok(()) };
        let (kind, column) = (view.kind_name(), &table.columns[at].name);
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot alter type of a column used by a view or rule")
            .with_detail(format!("rule _RETURN on {kind} {} depends on column \"{column}\"", view.name)))
    }

    /// Drops the views that read a column which is being dropped. Without `cascade`, fails if there are any.
    pub(super) fn drop_views_of_column(&mut self, table: &Table, at: usize, cascade: bool) -> Result<()> {
        let column = format!("{} of table {}", table.columns[at].name, table.name);
        self.drop_dependent_views(&self.views_of_column(table, at), ("column", &column), cascade)
    }

    fn drop_dependent_views(&mut self, views: &[Table], (noun, name): (&str, &str), cascade: bool) -> Result<()> {
        let Some(first) = views.first() else { return Ok(()) };
        if !cascade {
            let detail = format!("{} {} depends on {noun} {name}", first.kind_name(), first.name);
            return Err(super::drop::dependent_objects_error(noun, name, detail));
        }
        self.forbid_job();
        self.notice_cascade(views);
        self.drop_relations(views, &[], true)
    }
}

/// Makes PostgreSQL's checks for CONCURRENTLY. Here no refresh blocks readers, so the option changes nothing else.
fn check_concurrent_refresh(table: &Table, refresh: &Refresh) -> Result<()> {
    if table.view.as_ref().is_some_and(|view| !view.populated) {
        let message = "CONCURRENTLY cannot be used when the materialized view is not populated";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if !refresh.with_data {
        let message = "CONCURRENTLY and WITH NO DATA options cannot be used together";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    let are_plain = |columns: &[usize]| columns.iter().all(|at| !table.columns[*at].hidden);
    if table.indexes.iter().skip(1).any(|index| index.unique && are_plain(&index.columns) && index.predicate.is_none())
    {
        return Ok(());
    }
    let message = format!("cannot refresh materialized view \"{}.{}\" concurrently", table.schema, table.name);
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("Create a unique index without a WHERE clause on the materialized view."))
}
