//! Checks the body of a new routine.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use rockpool_binder::{Binder, Shape, bind_variable_type};
use rockpool_catalog::{CompiledBody, Routine, RoutineBody};
use rockpool_parser::name::{array_element, case_fold_ident, name_parts};
use rockpool_parser::{RoutineOption, Statement, StatementKind, SyntaxTree, parse, parse_one, tokenize};
use rockpool_plan::env::Runtime;
use rockpool_plpgsql::Sql;
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, Visit, Visitor};

use super::create::definition_error;
use super::pin::{parameters_of, pin_body, stores_pinned_bodies};
use crate::ddl::Ddl;
use crate::ddl::literals::{checks_bodies, pin_literals};
use crate::routines::{check_result_columns, compile};

/// Maximum length of a routine's body, which every node keeps in memory.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The names in a statement that may stand for catalog objects.
#[derive(Default)]
struct Mentions {
    /// Relations and functions.
    objects: Vec<ast::ObjectName>,
    types: Vec<ast::ObjectName>,
    ctes: Vec<String>,
}

impl Mentions {
    fn add_type(&mut self, ty: &ast::DataType) {
        if let ast::DataType::Custom(name, _) = array_element(ty).unwrap_or(ty) {
            self.types.push(name.clone());
        }
    }
}

impl Visitor for Mentions {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        self.ctes
            .extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| case_fold_ident(&cte.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &ast::ObjectName) -> ControlFlow<()> {
        self.objects.push(name.clone());
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        if let ast::TableFactor::Table { alias: Some(alias), .. }
        | ast::TableFactor::Function { alias: Some(alias), .. } = factor
        {
            alias.columns.iter().flat_map(|column| &column.data_type).for_each(|ty| self.add_type(ty));
        }
        if let ast::TableFactor::Function { name, .. } = factor {
            self.objects.push(name.clone());
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<()> {
        match expr {
            ast::Expr::Function(function) => self.objects.push(function.name.clone()),
            ast::Expr::Cast { data_type, .. } | ast::Expr::TypedString(ast::TypedString { data_type, .. }) => {
                self.add_type(data_type)
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Splits a bound statement's text at the names of the relations, routines and types that it uses, and at its literals.
fn pin_names(
    statement: &Statement,
    tree: &ast::Statement,
    mut binder: Binder<'_>,
    runtime: &Runtime<'_>,
) -> Result<Vec<(String, u32)>> {
    let literals = pin_literals(statement.source(), binder.take_session_literals(), runtime)?;
    let (mut mentions, source, path) = (Mentions::default(), statement.source(), binder.search_path());
    let (catalog, sites) = (binder.catalog, binder.routines.name_sites.clone());
    let (_, touched) = binder.finish();
    let _ = tree.visit(&mut mentions);
    let span =
        |name: &ast::ObjectName| Some(name.0.first()?.as_ident()?.span.start..name.0.last()?.as_ident()?.span.end);
    let relation = |name: &ast::ObjectName| {
        let parts = name_parts(name).ok().filter(|parts| !mentions.ctes.contains(&parts.join(".")))?;
        let id = catalog.resolve_relation(&parts, &path).ok()??.id();
        touched.iter().any(|it| Some((&it.schema[..], &it.name[..])) == catalog.name_by_id(id)).then_some(id)
    };
    let objects = mentions.objects.iter().filter_map(|name| {
        let span = span(name)?;
        sites.get(&source.char_position(span.start)?).copied().or_else(|| relation(name)).map(|id| (span, id))
    });
    let types = mentions
        .types
        .iter()
        .filter_map(|name| Some((span(name)?, catalog.resolve_type(&name_parts(name).ok()?, &path)?.oid())));
    let names = objects
        .chain(types)
        .map(|(span, id)| ((source.byte_offset(span.start), source.byte_offset(span.end)), (String::new(), id)));
    // Older nodes would append a name to the constant. An index is dropped without regard to routines.
    let is_followed = |id: &u32| {
        let is_index = catalog.name_by_id(*id).is_some()
            && catalog.table_by_id(*id).is_none()
            && catalog.sequence_by_id(*id).is_none();
        !is_index && runtime.session.cluster_version().is_none_or(|version| version >= 8)
    };
    let literals = literals
        .into_iter()
        .map(|it| ((it.range.start, it.range.end), (it.text, it.object.filter(is_followed).unwrap_or(0))));
    let (mut pieces, mut done) = (Vec::new(), 0);
    let mut edits = Vec::from_iter(BTreeMap::from_iter(names).into_iter().chain(literals));
    edits.sort_by_key(|(range, _)| *range);
    for ((start, end), piece) in edits {
        pieces.extend([(source.text().get(done..start).unwrap_or_default().to_owned(), 0), piece]);
        done = end;
    }
    pieces.push((source.text().get(done..).unwrap_or_default().to_owned(), 0));
    Ok(pieces)
}

fn without_trailing_comments(text: &str) -> Result<&str> {
    Ok(&text[..tokenize(text)?.last().map_or(0, |(_, range): &(_, Range<usize>)| range.end)])
}

/// Binds the statements of a SQL routine. Returns the text of each, split by [`pin_names`].
fn check_statements(
    routine: &Routine,
    statements: &[std::sync::Arc<Sql>],
    runtime: &Runtime<'_>,
) -> Result<Vec<Vec<(String, u32)>>> {
    let is_standard = matches!(routine.body, RoutineBody::Standard { .. });
    let inputs: Option<Vec<Type>> = routine.input_types().map(|ty| ty.concrete()).collect();
    let Some((types, inputs)) = inputs.and_then(|inputs| Some((routine.call_types(&inputs)?, inputs))) else {
        return if is_standard {
            Err(definition_error("a function with an unquoted body cannot be polymorphic"))
        } else {
            Ok(vec![])
        };
    };
    let (mut pinned, mut columns) = (Vec::new(), None);
    for sql in statements {
        let statement = parse_one(without_trailing_comments(&sql.text)?)?;
        let tree = match (statement.kind(), statement.tree()) {
            (StatementKind::Query { .. } | StatementKind::Dml, SyntaxTree::Sql(tree))
                if !matches!(tree, ast::Statement::Call(_)) =>
            {
                tree
            }
            _ if is_standard => return Err(SqlError::unsupported("this kind of statement in BEGIN ATOMIC")),
            // It may change what the rest means.
            _ => return Ok(vec![]),
        };
        let mut binder = Binder::new(runtime.catalog, runtime.session, runtime, statement.source(), &[]);
        binder.set_variables(parameters_of(sql, &inputs));
        if is_standard {
            binder.track_literals();
        }
        columns = binder
            .bind_rows_statement(tree)?
            .0
            .map(|columns| columns.into_iter().map(|it| (it.name, it.ty)).collect::<Vec<_>>());
        if is_standard && binder.routines.uses_operator_or_cast {
            return Err(SqlError::unsupported("a user-defined operator or cast in an unquoted function body"));
        }
        pinned.push(pin_names(&statement, tree, binder, runtime)?);
    }
    let result = Shape::of(&types.result);
    check_result_columns(columns.as_deref(), &Shape { fields: types.outputs.or(result.fields), ..result })
        .map(|()| pinned)
}

impl Ddl<'_> {
    pub(super) fn define_body(&self, routine: &mut Routine, options: &[RoutineOption]) -> Result<()> {
        routine.body = self.written_body(options)?;
        if routine.language() == "sql"
            && (routine.result.is_trigger() || routine.input_types().any(|it| it.as_sql() == Some(&Type::Record)))
        {
            return Err(definition_error("SQL functions can neither return type trigger nor take type record"));
        }
        if !checks_bodies(self.runtime) && !matches!(routine.body, RoutineBody::Standard { .. }) {
            return Ok(());
        }
        let statements = self.check_body(routine).map_err(|mut error| {
            error.position = None;
            error
        })?;
        if let RoutineBody::Standard { is_expression, pieces } = &mut routine.body {
            *pieces = statements.join(&(";\n ".to_owned(), 0));
            match pieces.first_mut() {
                Some((first, _)) if *is_expression => *first = first.trim_start_matches("SELECT ").to_owned(),
                Some(_) => pieces.push((";".to_owned(), 0)),
                None => {}
            }
            if stores_pinned_bodies(self.runtime) {
                *routine = pin_body(routine, self.runtime)?;
            }
        }
        Ok(())
    }

    fn written_body(&self, options: &[RoutineOption]) -> Result<RoutineBody> {
        let language = options
            .iter()
            .find_map(|it| if let RoutineOption::Language(name) = it { Some(name.as_str()) } else { None });
        let bodies: Vec<_> = options
            .iter()
            .filter_map(|option| match option {
                RoutineOption::Source(text) => Some((text.as_str(), None)),
                RoutineOption::StandardBody { span, is_expression } => Some((
                    self.source
                        .text()
                        .get(self.source.byte_offset(span.start)..self.source.byte_offset(span.end))?
                        .trim(),
                    Some(*is_expression),
                )),
                _ => None,
            })
            .collect();
        match (language, &bodies[..]) {
            (_, [(text, _)]) if text.len() > BODY_BYTES_MAX => Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("a routine's body may have {BODY_BYTES_MAX} bytes"),
            )),
            (None | Some("sql"), &[(text, Some(is_expression))]) => {
                Ok(RoutineBody::Standard { is_expression, pieces: vec![(text.to_owned(), 0)] })
            }
            (Some("sql"), [(text, None)]) => Ok(RoutineBody::Sql(text.to_string())),
            (Some("plpgsql"), [(text, None)]) => Ok(RoutineBody::Plpgsql(text.to_string())),
            (None | Some("sql" | "plpgsql"), _) => {
                Err(definition_error("a routine needs a language and one body in that language"))
            }
            (Some(name @ ("c" | "internal")), _) => Err(SqlError::unsupported(format!("LANGUAGE {name}"))),
            (Some(name), _) => {
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("language \"{name}\" does not exist")))
            }
        }
    }

    fn check_body(&self, routine: &Routine) -> Result<Vec<Vec<(String, u32)>>> {
        let (mut catalog, mut session) = (self.catalog.clone(), self.runtime.session.clone());
        if !matches!(routine.body, RoutineBody::Standard { .. }) {
            // A quoted body may call its own routine, and runs with its settings.
            catalog.routines.add(routine.clone());
            routine.options.settings.iter().try_for_each(|(name, value)| session.set_for_routine(name, value))?;
        }
        let runtime = Runtime::new(&catalog, &session, &[]);
        let program = match compile(routine, &catalog)? {
            CompiledBody::Sql(statements, _) => return check_statements(routine, statements, &runtime),
            CompiledBody::Plpgsql(program) => program,
        };
        program.types.iter().try_for_each(|ty| bind_variable_type(ty, &runtime).map(drop))?;
        for sql in &program.sql {
            runtime.count_row_and_check_cancel()?;
            parse(&sql.text)?;
        }
        Ok(vec![])
    }
}
