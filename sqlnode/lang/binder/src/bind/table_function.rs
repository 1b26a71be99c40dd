//! Binds function calls in FROM.

use rockpool_catalog::Relation;
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{Expr, FunctionCall, Intrinsic, Plan, Position};
use rockpool_types::func::{FunctionKind, ResolvedFunction, function_kind, record_outputs, resolve_function};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value};
use sqlparser::ast;

use super::call::{CallParts, with_stars_as_rows};
use super::record::Fields;
use super::{Binder, Scope, ScopeColumn, ScopeTable};

/// Maximum length of a column definition list, as in PostgreSQL.
const DEFINED_COLUMNS_MAX: usize = 1_600;

/// The functions with two outputs. Each output has a name, and an internal function that produces it.
const TWO_OUTPUT_FUNCTIONS: [(&str, [(&str, &str); 2]); 6] = [
    ("jsonb_each", [("key", "jsonb_object_keys"), ("value", "jsonb_object_values")]),
    ("jsonb_each_text", [("key", "jsonb_object_keys"), ("value", "jsonb_object_values_text")]),
    ("json_each", [("key", "json_object_keys"), ("value", "json_object_values")]),
    ("json_each_text", [("key", "json_object_keys"), ("value", "json_object_values_text")]),
    ("pg_options_to_table", [("option_name", "_pg_option_names"), ("option_value", "_pg_option_values")]),
    ("_pg_expandarray", [("x", "_pg_expandarray_x"), ("n", "_pg_expandarray_n")]),
];
/// The functions whose only output is named `value`.
const VALUE_FUNCTIONS: [&str; 4] =
    ["json_array_elements", "json_array_elements_text", "jsonb_array_elements", "jsonb_array_elements_text"];

const ACL_OUTPUTS: [(&str, &str); 4] = [
    ("grantor", "_pg_acl_grantors"),
    ("grantee", "_pg_acl_grantees"),
    ("privilege_type", "_pg_acl_privileges"),
    ("is_grantable", "_pg_acl_options"),
];

fn named_outputs(function: &str) -> Option<Vec<(&'static str, &'static str)>> {
    let two = TWO_OUTPUT_FUNCTIONS.iter().find(|(name, _)| *name == function).map(|(_, outputs)| outputs.to_vec());
    two.or_else(|| (function == "aclexplode").then(|| ACL_OUTPUTS.to_vec()))
}

/// Returns the fields of the records that a function returns in a select list.
pub(super) fn output_fields(function: &ResolvedFunction) -> Option<Fields> {
    if let Some(routine) = function.routine() {
        return routine.fields.clone();
    }
    if let Some(outputs) = record_outputs(function.name, &function.arguments) {
        return Some(outputs.into());
    }
    let field = |(name, maker): (&str, &str)| {
        Some((name.to_string(), resolve_function(maker, &function.arguments).ok()?.result))
    };
    named_outputs(function.name)?.into_iter().map(field).collect()
}

/// A function of the family `json[b]_to_record[set]` and `json[b]_populate_record[set]`.
struct JsonRecordFunction {
    json: Type,
    /// True if the first argument gives the row type and the defaults.
    populates: bool,
    /// True if the argument is an array of objects.
    is_set: bool,
}

impl JsonRecordFunction {
    fn by_name(name: &str) -> Option<Self> {
        let (json, rest) = match name.split_once('_')? {
            ("json", rest) => (Type::Json, rest),
            ("jsonb", rest) => (Type::Jsonb, rest),
            _ => return None,
        };
        let is_known = matches!(rest.strip_suffix("set").unwrap_or(rest), "to_record" | "populate_record");
        is_known.then(|| JsonRecordFunction {
            json,
            populates: rest.starts_with("populate"),
            is_set: rest.ends_with("set"),
        })
    }
}

/// Rejects a call outside FROM to a function that works only there.
pub(super) fn reject_outside_from(name: &str) -> Result<()> {
    JsonRecordFunction::by_name(name)
        .filter(|kind| !kind.populates)
        .map_or(Ok(()), |_| Err(SqlError::unsupported(format!("{name} outside FROM"))))
}

pub(super) fn plain_call(name: ast::ObjectName, list: ast::FunctionArgumentList) -> ast::Function {
    ast::Function {
        name,
        uses_odbc_syntax: false,
        parameters: ast::FunctionArguments::None,
        args: ast::FunctionArguments::List(list),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: vec![],
    }
}

impl Binder<'_> {
    pub(super) fn bind_function_factor(
        &mut self,
        name: &ast::ObjectName,
        list: ast::FunctionArgumentList,
        alias: Option<&ast::TableAlias>,
        ordinality: bool,
        left: Option<&Scope>,
    ) -> Result<(Plan, Scope, bool)> {
        if name_parts(name)? == [rockpool_parser::ROWS_FROM_MARKER] {
            return self.bind_rows_from(&list.args, alias, ordinality, left);
        }
        let pos: Position = self.name_position(name).into();
        let function = plain_call(name.clone(), list);
        let function = with_stars_as_rows(&function);
        let (plan, scope) = self.with_lateral(left, |binder| {
            let mut parts = binder.call_parts(&function, pos)?;
            if !parts.routines.is_empty() {
                return binder.bind_routine_in_from(&parts, alias, ordinality, pos);
            }
            let name = parts.name.clone();
            if let Some(table) = rockpool_plan::system::find_table_function(&name)
                && parts.args.is_empty()
                && !ordinality
            {
                let (plan, entry) = binder.bind_system_table(table);
                return Ok((plan, Scope { tables: vec![binder.apply_alias(entry, alias)?] }));
            }
            if let Some(kind) = JsonRecordFunction::by_name(&name)
                && !(kind.populates && parts.args.first().is_some_and(|base| binder.is_composite_base(base)))
            {
                return binder.bind_json_records(&kind, &parts, alias, ordinality, pos);
            }
            if let ("pg_partition_tree", [root], false) = (name.as_str(), parts.args.as_slice(), ordinality) {
                return binder.bind_partition_tree(root, alias);
            }
            if name == "unnest" && parts.args.len() > 1 {
                return binder.bind_unnest(parts.args.iter().copied(), alias, ordinality);
            }
            if named_outputs(&name).is_none() && function_kind(&name).is_none_or(|kind| kind == FunctionKind::Scalar) {
                let call = ast::Expr::Function(function.as_ref().clone());
                let value = binder.without_set_functions("functions in FROM", |binder| binder.bind_expr(&call))?;
                if value.ty() == Type::Record && JsonRecordFunction::by_name(&name).is_some() {
                    return Err(SqlError::unsupported("an anonymous base row in FROM").at(pos.get()));
                }
                return binder.bind_scalar_as_table(&name, value, alias, ordinality);
            }
            let Some(outputs) = named_outputs(&name) else {
                let call = binder.bind_function_call(&parts, pos)?;
                let output = VALUE_FUNCTIONS.contains(&name.as_str()).then_some("value");
                let output = output.or((name == "pg_partition_ancestors").then_some("relid"));
                return binder.bind_set_functions(&name, vec![(output, call)], alias, ordinality);
            };
            let mut calls = Vec::new();
            for (output, maker) in outputs {
                parts.name = maker.to_string();
                calls.push((Some(output), binder.bind_function_call(&parts, pos)?));
            }
            binder.bind_set_functions(&name, calls, alias, ordinality)
        })?;
        self.note_plan_collations(&plan);
        Ok((plan, scope, true))
    }

    pub(super) fn bind_unnest<'e>(
        &mut self,
        arrays: impl IntoIterator<Item = &'e ast::Expr>,
        alias: Option<&ast::TableAlias>,
        ordinality: bool,
    ) -> Result<(Plan, Scope)> {
        let mut calls = Vec::new();
        for array in arrays {
            let (array, pos) = (self.bind_expr(array)?, self.expr_position(array));
            calls.push((None, self.resolve_set_function("unnest", array, pos)?));
        }
        self.bind_set_functions("unnest", calls, alias, ordinality)
    }

    pub(super) fn resolve_set_function(&mut self, name: &str, arg: Expr, pos: Position) -> Result<FunctionCall> {
        let function = resolve_function(name, &[arg.ty()]).map_err(|error| error.at(pos.get()))?;
        let ty = function.arguments.first().cloned().unwrap_or_else(|| arg.ty());
        let args = vec![self.coerce(arg, &ty, CastContext::Implicit, pos)?];
        Ok(FunctionCall { function: function.into(), args, column: self.new_column_id() })
    }

    /// Binds calls that run in lockstep. Each comes with the name of its output, if that has one.
    pub(super) fn bind_set_functions(
        &mut self,
        name: &str,
        calls: Vec<(Option<&str>, FunctionCall)>,
        alias: Option<&ast::TableAlias>,
        ordinality: bool,
    ) -> Result<(Plan, Scope)> {
        let unnamed = output_name(name, alias.filter(|_| calls.len() == 1));
        let column = |(output, call): &(Option<&str>, FunctionCall)| {
            ScopeColumn::new(output.unwrap_or(&unnamed), call.column, call.function.result.clone())
        };
        let mut columns: Vec<ScopeColumn> = calls.iter().map(column).collect();
        let mut fields = Vec::new();
        for (at, (_, call)) in calls.iter().enumerate().rev() {
            let Some(outputs) = record_outputs(call.function.name, &call.function.arguments) else { continue };
            let expand = |(number, (name, ty)): (usize, (String, Type))| {
                let (id, record) = (self.new_column_id(), Expr::column(call.column, Type::Record));
                fields.push((id, Expr::intrinsic(Intrinsic::Field(number), vec![record], ty.clone())));
                ScopeColumn::new(&name, id, ty)
            };
            columns.splice(at..=at, outputs.into_iter().enumerate().map(expand));
        }
        let ordinality = ordinality.then(|| self.new_column_id());
        columns.extend(ordinality.map(|id| ScopeColumn::new("ordinality", id, Type::Int8)));
        let functions = calls.into_iter().map(|(_, call)| call).collect();
        let plan = Plan::Functions { functions, ordinality };
        self.note_plan_collations(&plan);
        self.function_scope(name, if fields.is_empty() { plan } else { plan.with_columns(fields) }, columns, alias)
    }

    fn bind_scalar_as_table(
        &mut self,
        name: &str,
        value: Expr,
        alias: Option<&ast::TableAlias>,
        ordinality: bool,
    ) -> Result<(Plan, Scope)> {
        let mut columns = vec![ScopeColumn::new(&output_name(name, alias), self.new_column_id(), value.ty())];
        let mut row = vec![value];
        if ordinality {
            columns.push(ScopeColumn::new("ordinality", self.new_column_id(), Type::Int8));
            row.push(Expr::Constant(Value::Int8(1), Type::Int8));
        }
        let plan = Plan::Rows { columns: columns.iter().map(|column| column.id).collect(), rows: vec![row] };
        self.function_scope(name, plan, columns, alias)
    }

    fn function_scope(
        &mut self,
        name: &str,
        plan: Plan,
        columns: Vec<ScopeColumn>,
        alias: Option<&ast::TableAlias>,
    ) -> Result<(Plan, Scope)> {
        let scalar =
            columns.iter().all(|column| column.ty.fields().is_none() && !self.record_fields.contains_key(&column.id));
        let relation = columns.first().filter(|column| column.ty.fields().is_some()).map(|column| column.ty.oid());
        let (plan, columns) =
            if scalar { (plan, columns) } else { self.expand_composite_outputs(name, plan, &columns)? };
        let entry = ScopeTable { name: Some(name.to_string()), columns, scalar, relation, ..ScopeTable::default() };
        Ok((plan, Scope { tables: vec![self.apply_alias(entry, alias)?] }))
    }

    /// True if a base row of `json_populate_record` is a value of a composite type. `NULL::table` is not bound as one,
    /// so that a view can follow renames of the table's columns.
    fn is_composite_base(&self, base: &ast::Expr) -> bool {
        match base {
            ast::Expr::Cast { expr, data_type, .. } if is_null(expr) => {
                let parts = rockpool_parser::name::written_type_name(data_type);
                let is_type = self.view_source(&rockpool_catalog::ViewSource::type_name(&parts)).is_some();
                is_type || (parts != ["record"] && !matches!(self.find_relation(&parts), Ok(Some(_))))
            }
            other => super::expr::row_fields(other).is_none(),
        }
    }

    /// Binds `json_to_record` and its family as a projection that converts one member of the object for each column.
    fn bind_json_records(
        &mut self,
        kind: &JsonRecordFunction,
        call: &CallParts<'_>,
        alias: Option<&ast::TableAlias>,
        ordinality: bool,
        pos: Position,
    ) -> Result<(Plan, Scope)> {
        let name = &call.name;
        let undefined = || {
            SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function {name} does not take such arguments"))
                .at(pos.get())
        };
        let (base, json) = match (call.args.as_slice(), kind.populates) {
            ([json], false) => (None, self.bind_expr(json)?),
            ([base, json], true) => (Some(*base), self.bind_expr(json)?),
            _ => return Err(undefined()),
        };
        if json.ty() != Type::Unknown && json.ty() != kind.json {
            return Err(undefined());
        }
        let (fields, alias) = self.json_record_fields(base, alias, pos)?;
        let json = self.coerce(json, &kind.json, CastContext::Implicit, pos)?;
        let number = (ordinality && kind.is_set).then(|| self.new_column_id());
        let (input, object) = if kind.is_set {
            let elements = self.resolve_set_function(&format!("{}_array_elements", kind.json), json, pos)?;
            let object = elements.column;
            (Plan::Functions { functions: vec![elements], ordinality: number }, object)
        } else {
            let object = self.new_column_id();
            (Plan::Rows { columns: vec![object], rows: vec![vec![json]] }, object)
        };
        let mut values = Vec::new();
        for (field, ty) in fields.iter() {
            let args = vec![
                Expr::column(object, kind.json.clone()),
                Expr::Constant(Value::text(field), Type::Text),
                Expr::null(ty.base()),
            ];
            let value = self.resolve_scalar_function("_json_field", args, pos)?;
            values.push((field.clone(), self.coerce(value, ty, CastContext::Assignment, pos)?));
        }
        if ordinality {
            let number = number.map_or(Expr::Constant(Value::Int8(1), Type::Int8), |id| Expr::column(id, Type::Int8));
            values.push(("ordinality".to_string(), number));
        }
        let columns: Vec<ScopeColumn> =
            values.iter().map(|(field, value)| ScopeColumn::new(field, self.new_column_id(), value.ty())).collect();
        let computed = columns.iter().zip(values).map(|(column, (_, value))| (column.id, value)).collect();
        let entry = ScopeTable { name: Some(name.clone()), columns, ..ScopeTable::default() };
        let scope = Scope { tables: vec![self.apply_alias(entry, alias.as_ref())?] };
        Ok((Plan::Project { input: Box::new(input), columns: computed }, scope))
    }

    /// Returns the columns of a record function, which come from a base row `NULL::table` or from the alias. Also
    /// returns what is left of the alias.
    pub(super) fn json_record_fields(
        &mut self,
        base: Option<&ast::Expr>,
        alias: Option<&ast::TableAlias>,
        pos: Position,
    ) -> Result<(Fields, Option<ast::TableAlias>)> {
        let row_type = match base {
            None => None,
            Some(ast::Expr::Cast { expr, data_type: ast::DataType::Custom(name, _), .. }) if is_null(expr) => {
                Some(name_parts(name)?).filter(|parts| *parts != ["record"])
            }
            Some(other) => return Err(self.unsupported_error("an anonymous base row in FROM", other)),
        };
        if let Some(parts) = row_type {
            let Some(Relation::Table(table) | Relation::View(table)) = self.find_relation(&parts)? else {
                return Err(SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("type \"{}\" does not exist", parts.join(".")),
                )
                .at(pos.get()));
            };
            self.runtime.mark_catalog_dependency();
            let columns = self.column_names(&table, &parts);
            self.record_view_source(&table, &parts, None);
            return Ok((
                columns.into_iter().map(|(at, name)| (name, table.columns[at].ty.clone())).collect(),
                alias.cloned(),
            ));
        }
        let definitions = alias.map_or(&[][..], |alias| &alias.columns);
        if definitions.len() > DEFINED_COLUMNS_MAX {
            let message = format!("column definition lists can have at most {DEFINED_COLUMNS_MAX} entries");
            return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message).at(pos.get()));
        }
        let mut fields: Vec<(String, Type)> = Vec::new();
        for definition in definitions {
            let (name, Some(ty)) = (case_fold_ident(&definition.name), &definition.data_type) else { break };
            if fields.iter().any(|(other, _)| *other == name) {
                return Err(SqlError::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column name \"{name}\" specified more than once"),
                ));
            }
            fields.push((name, self.bind_type(ty)?));
        }
        if fields.is_empty() || fields.len() < definitions.len() {
            let message = "a column definition list is required for functions returning \"record\"";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos.get()));
        }
        Ok((fields.into(), alias.map(|alias| ast::TableAlias { columns: vec![], ..alias.clone() })))
    }
}

/// Returns the column name of a function's only output, if that has no name of its own.
fn output_name(function: &str, alias: Option<&ast::TableAlias>) -> String {
    alias.map_or_else(|| function.to_string(), |alias| case_fold_ident(&alias.name))
}

fn is_null(ast: &ast::Expr) -> bool {
    matches!(ast, ast::Expr::Value(value) if value.value == ast::Value::Null)
}
