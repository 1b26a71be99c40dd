//! Derives the collation of expressions, and applies it to what depends on the order or case of text.
//!
//! All collations are deterministic, so equality, grouping and hashing never depend on one.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_catalog::{Catalog, Collation, DEFAULT_COLLATION_OID, FIRST_USER_OID, Table, TableColumn};
use rockpool_parser::name::name_parts;
use rockpool_plan::{
    AggregateCall, COLLATE_FUNCTION, COLLATED_PREFIX, ColumnId, CompareOp, Expr, FunctionCall, Intrinsic, OutputColumn,
    Plan, Position, SortKey,
};
use rockpool_types::func::{ResolvedFunction, resolve_function};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value};
use sqlparser::ast;

use super::Binder;

/// An expression's collation, with where it comes from. A later variant overrides an earlier one.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Derivation {
    #[default]
    Default,
    Implicit(u32),
    /// Implicit collations differ, or belong to the fields of a row.
    Indeterminate,
    Explicit(u32),
    Mismatch(u32, u32),
}

#[derive(Default)]
pub struct Collations {
    /// False until the catalog or the statement has a collation. Nothing is derived until then.
    is_used: bool,
    columns: BTreeMap<ColumnId, Derivation>,
    /// The collations that the statement's own text names, except the built-in ones that order by bytes.
    pub named: BTreeMap<Vec<String>, u32>,
}

impl Collations {
    pub(super) fn new(catalog: &Catalog) -> Self {
        Collations { is_used: catalog.has_collated_columns, ..Collations::default() }
    }
}

/// Returns the type of the scalars in a value, and whether the value is an array.
fn scalar_type(ty: &Type) -> (&Type, bool) {
    let element = ty.without_domain().element();
    (element.unwrap_or(ty).without_domain(), element.is_some())
}

fn is_collatable(ty: &Type) -> bool {
    scalar_type(ty).0.is_text()
}

fn check_collatable(ty: &Type) -> Result<()> {
    if is_collatable(ty) {
        return Ok(());
    }
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, format!("collations are not supported by type {ty}")))
}

fn is_row(ty: &Type) -> bool {
    let (ty, _) = scalar_type(ty);
    *ty == Type::Record || ty.fields().is_some()
}

fn is_ordering(symbol: &str) -> bool {
    CompareOp::parse(symbol).is_some_and(|op| !matches!(op, CompareOp::Eq | CompareOp::NotEq))
}

fn with_collate(id: u32, value: Expr, position: Position) -> Result<Expr> {
    let mut function = resolve_function(COLLATE_FUNCTION, &[Type::Oid, value.ty()])?;
    function.result = value.ty();
    Ok(Expr::Call { function: function.into(), args: vec![Expr::Constant(Value::Oid(id), Type::Oid), value], position })
}

fn tag_constant(tag: &str) -> Expr {
    Expr::Constant(Value::text(tag), Type::Text)
}

/// Calls a function's counterpart for locales. `ty` is the type of all arguments.
fn collated_call(name: &str, tag: &str, ty: &Type, args: Vec<Expr>) -> Result<Expr> {
    let types: Vec<Type> = [Type::Text].into_iter().chain(args.iter().map(|_| ty.clone())).collect();
    let function = resolve_function(&format!("{COLLATED_PREFIX}{name}"), &types)?.into();
    Ok(Expr::Call {
        function,
        args: [tag_constant(tag)].into_iter().chain(args).collect(),
        position: Position::default(),
    })
}

fn order_key(value: Expr, tag: Option<&str>) -> Result<Expr> {
    let Some(tag) = tag else { return Ok(value) };
    let ty = if scalar_type(&value.ty()).1 { Type::array_of(Type::Text) } else { Type::Text };
    collated_call("key", tag, &ty, vec![value])
}

impl<'a> Binder<'a> {
    /// Looks up a collation for values of a type. Below cluster version 7, one that orders by bytes has no effect.
    pub fn find_collation(&self, name: &ast::ObjectName, ty: &Type) -> Result<Option<&'a Collation>> {
        let (parts, position) = (name_parts(name)?, self.name_position(name));
        let found = match self.views.pinned().filter(|_| !self.views.is_partly_pinned()) {
            Some(view) => match view.collations.get(&parts).and_then(|id| self.catalog.collation(*id)) {
                Some(collation) => collation,
                None => self.catalog.resolve_collation(&parts, &[rockpool_types::PG_CATALOG.to_owned()])?,
            },
            None => self.catalog.resolve_collation(&parts, &self.search_path()).map_err(|error| error.at(position))?,
        };
        if found.id >= FIRST_USER_OID {
            self.runtime.mark_catalog_dependency();
        }
        check_collatable(ty).map_err(|error| error.at(position))?;
        Ok((found.language_tag().is_some() || self.session.require_version(7, "a collation").is_ok()).then_some(found))
    }

    /// Returns what the catalog stores for the COLLATE clause of a column.
    pub fn column_collation(&self, name: &ast::ObjectName, ty: &Type) -> Result<Option<u32>> {
        Ok(self.find_collation(name, ty)?.map(|it| it.id).filter(|id| *id != DEFAULT_COLLATION_OID))
    }

    pub(super) fn bind_collate(&mut self, operand: &ast::Expr, name: &ast::ObjectName) -> Result<Expr> {
        let mut value = self.bind_expr(operand)?;
        let found = self.find_collation(name, &value.ty())?;
        value.remove_collate();
        let Some(collation) = found else { return Ok(value) };
        if self.views.expanding.is_none() && (collation.id >= FIRST_USER_OID || collation.language_tag().is_some()) {
            self.collations.named.insert(name_parts(name)?, collation.id);
        }
        self.collations.is_used = true;
        with_collate(collation.id, value, self.expr_position(operand))
    }

    /// Gives a type to the untyped operand of a COLLATE clause.
    pub(super) fn coerce_collated(
        &mut self,
        id: u32,
        mut clause: Expr,
        to: &Type,
        context: CastContext,
        position: Position,
    ) -> Result<Expr> {
        clause.remove_collate();
        let value = self.coerce(clause, to, context, position)?;
        if is_collatable(to) { with_collate(id, value, position) } else { Ok(value) }
    }

    fn language_tag(&self, id: u32) -> Option<String> {
        self.catalog.collation(id)?.language_tag()
    }

    /// Collations that order by bytes do not conflict with each other.
    fn combine(&self, one: Derivation, other: Derivation) -> Derivation {
        let differ = |a: u32, b: u32| a != b && self.language_tag(a).or(self.language_tag(b)).is_some();
        match (one, other) {
            (Derivation::Implicit(a), Derivation::Implicit(b)) if differ(a, b) => Derivation::Indeterminate,
            (Derivation::Explicit(a), Derivation::Explicit(b)) if differ(a, b) => Derivation::Mismatch(a, b),
            _ => one.max(other),
        }
    }

    fn derive_all<'e>(&self, operands: impl IntoIterator<Item = &'e Expr>) -> Derivation {
        let operands = operands.into_iter().take_while(|_| self.collations.is_used);
        operands.fold(Derivation::Default, |all, operand| self.combine(all, self.derive(operand)))
    }

    fn derive_column(&self, id: &ColumnId) -> Derivation {
        self.collations.columns.get(id).copied().unwrap_or_default()
    }

    /// Returns the collation of each field, if the type is that of a table's rows.
    fn field_collations(&self, ty: &Type) -> impl Iterator<Item = Option<u32>> + use<'a> {
        let table = self.catalog.table_by_id(ty.without_domain().oid());
        table.into_iter().flat_map(|table| table.visible_columns()).map(|(_, column)| column.collation)
    }

    fn derive(&self, expr: &Expr) -> Derivation {
        let ty = expr.ty();
        match expr {
            _ if !is_collatable(&ty) && !is_row(&ty) => Derivation::Default,
            _ if self.field_collations(scalar_type(&ty).0).flatten().any(|id| self.language_tag(id).is_some()) => {
                Derivation::Indeterminate
            }
            Expr::Intrinsic { op, args, .. }
                if let (Intrinsic::Field(at), [row]) = (&**op, &args[..])
                    && row.ty() != Type::Record =>
            {
                self.field_collations(&row.ty()).nth(*at).flatten().map_or(Derivation::Default, Derivation::Implicit)
            }
            Expr::Column { id, .. } => self.derive_column(id),
            Expr::Subquery(query) => {
                query.plan.output_columns().first().map(|id| self.derive_column(id)).unwrap_or_default()
            }
            Expr::Cast { expr, .. } if is_row(&expr.ty()) && !is_row(&ty) => Derivation::Default,
            Expr::Record(fields, _) if fields.iter().any(|field| self.has_locale(field)) => Derivation::Indeterminate,
            Expr::Record(..) => Derivation::Default,
            _ => expr.explicit_collation().map_or_else(|| self.derive_all(expr.children()), Derivation::Explicit),
        }
    }

    fn determined(&self, derivation: Derivation) -> Result<Option<u32>> {
        match derivation {
            Derivation::Default => Ok(None),
            Derivation::Implicit(id) | Derivation::Explicit(id) => Ok(Some(id)),
            Derivation::Indeterminate => {
                Err(SqlError::new(SqlState::INDETERMINATE_COLLATION, "could not determine which collation to use")
                    .with_hint("Add a COLLATE clause. Order rows by their fields."))
            }
            Derivation::Mismatch(a, b) => {
                let [a, b] = [a, b].map(|id| self.catalog.collation(id).map_or("", |it| it.name.as_str()));
                let message = format!("collation mismatch between explicit collations \"{a}\" and \"{b}\"");
                Err(SqlError::new(SqlState::COLLATION_MISMATCH, message))
            }
        }
    }

    /// Returns the language tag that applies to an operation, or `None` for the order of bytes.
    fn locale_of<'e>(&self, operands: impl IntoIterator<Item = &'e Expr>) -> Result<Option<String>> {
        Ok(self.determined(self.derive_all(operands))?.and_then(|id| self.language_tag(id)))
    }

    /// Returns true unless an expression is certainly ordered by bytes.
    pub fn has_locale(&self, expr: &Expr) -> bool {
        self.locale_of([expr]) != Ok(None)
    }

    /// Returns the columns of a table or view that is made from a query.
    pub fn table_columns(&self, outputs: &[OutputColumn]) -> Result<Vec<TableColumn>> {
        let column = |it: &OutputColumn| {
            let collation = if is_collatable(&it.ty) { self.determined(self.derive_column(&it.id))? } else { None };
            Ok(TableColumn { collation, ..TableColumn::new(it.name.clone(), it.ty.clone()) })
        };
        outputs.iter().map(column).collect()
    }

    fn note_derivation(&mut self, column: ColumnId, derivation: Derivation) {
        match derivation {
            Derivation::Default | Derivation::Explicit(DEFAULT_COLLATION_OID) => {
                self.collations.columns.remove(&column)
            }
            Derivation::Explicit(id) => self.collations.columns.insert(column, Derivation::Implicit(id)),
            other => self.collations.columns.insert(column, other),
        };
    }

    /// Notes the collation of a column that is computed from these expressions.
    pub(super) fn note_collation<'e>(&mut self, column: ColumnId, operands: impl IntoIterator<Item = &'e Expr>) {
        self.note_derivation(column, self.derive_all(operands));
    }

    pub(super) fn note_table_collations(&mut self, table: &Table, ids: impl IntoIterator<Item = ColumnId>) {
        for (column, id) in table.columns.iter().zip(ids) {
            self.collations.is_used |= column.collation.is_some();
            self.note_derivation(id, column.collation.map_or(Derivation::Default, Derivation::Implicit));
        }
    }

    /// Returns a new id for a column, with the same collation.
    pub(super) fn copy_column_id(&mut self, original: ColumnId) -> ColumnId {
        let id = self.new_column_id();
        self.note_derivation(id, self.derive_column(&original));
        id
    }

    /// Notes the collations of the columns that a plan and its inputs compute.
    pub(super) fn note_plan_collations(&mut self, plan: &Plan) {
        if !self.collations.is_used {
            return;
        }
        plan.inputs().into_iter().for_each(|input| self.note_plan_collations(input));
        match plan {
            Plan::Project { columns, .. } | Plan::Aggregate { groups: columns, .. } => {
                columns.iter().for_each(|(id, value)| self.note_collation(*id, [value]))
            }
            Plan::Rows { columns, rows } => {
                for (at, id) in columns.iter().enumerate() {
                    self.note_collation(*id, rows.iter().map(|row| &row[at]));
                }
            }
            Plan::Functions { functions, .. } => {
                functions.iter().for_each(|call| self.note_collation(call.column, &call.args))
            }
            Plan::SetOperation { left, right, columns, .. } => {
                for ((id, left), right) in columns.iter().zip(left.output_columns()).zip(right.output_columns()) {
                    self.note_derivation(*id, self.combine(self.derive_column(&left), self.derive_column(&right)));
                }
            }
            _ => {}
        }
    }

    /// Returns the expression by which a value sorts.
    pub(super) fn collated_sort_key(&self, value: Expr) -> Result<Expr> {
        let tag = self.locale_of([&value])?;
        order_key(value, tag.as_deref())
    }

    /// Applies the collation of `operands`, or else that of the operation's own operands, to an operation that has one.
    pub(super) fn apply_collation(&self, mut operation: Expr, operands: Option<[&Expr; 2]>) -> Result<Expr> {
        let name = match &operation {
            _ if !self.collations.is_used => return Ok(operation),
            Expr::Compare { op, .. } => op.symbol(),
            Expr::Call { function, .. } => match function.name {
                "text_lt" => "<",
                "text_le" => "<=",
                "text_gt" => ">",
                "text_ge" => ">=",
                other => other,
            },
            Expr::Extreme(is_greatest, ..) => {
                if *is_greatest {
                    "greatest"
                } else {
                    "least"
                }
            }
            _ => return Ok(operation),
        };
        let derivation = self.derive_all(operands.map_or_else(|| operation.children(), Vec::from));
        if let Expr::Call { function, args, .. } = &mut operation {
            self.apply_letters(derivation, function, args)?;
        }
        let is_affected = is_ordering(name) || matches!(operation, Expr::Extreme(..));
        if !is_affected && !matches!(derivation, Derivation::Mismatch(..)) {
            return Ok(operation);
        }
        let collation = self.determined(derivation)?.and_then(|id| self.catalog.collation(id));
        let Some(tag) = collation.and_then(Collation::language_tag) else {
            return Ok(operation);
        };
        match (CompareOp::parse(name), operation.children().as_slice()) {
            (Some(op), &[left, right]) => {
                let [left, right] = [left, right].map(|side| order_key(side.clone(), Some(&tag)).map(Box::new));
                Ok(Expr::Compare { op, left: left?, right: right? })
            }
            (_, args) => collated_call(name, &tag, &operation.ty(), args.iter().copied().cloned().collect()),
        }
    }

    /// Replaces a function that depends on letters or their case with its counterpart for the collation.
    fn apply_letters(
        &self,
        derivation: Derivation,
        function: &mut Arc<ResolvedFunction>,
        args: &mut Vec<Expr>,
    ) -> Result<()> {
        if derivation == Derivation::Default || function.routine().is_some() {
            return Ok(());
        }
        let types = [&[Type::Text], &function.arguments[..]].concat();
        if let Ok(collated) = resolve_function(&format!("{COLLATED_PREFIX}{}", function.name), &types)
            && let Some(locale) =
                self.determined(derivation)?.and_then(|id| self.catalog.collation(id)?.letter_locale())
        {
            *function = collated.into();
            args.insert(0, tag_constant(&locale));
        }
        Ok(())
    }

    pub(super) fn collate_row_source(&self, mut call: FunctionCall) -> Result<FunctionCall> {
        self.apply_letters(self.derive_all(&call.args), &mut call.function, &mut call.args).map(|()| call)
    }

    pub(super) fn collate_aggregate(&self, mut call: AggregateCall) -> Result<AggregateCall> {
        if let ("min" | "max", [value]) = (call.function.name, call.args.as_slice())
            && let Some(tag) = self.locale_of([value])?
        {
            let mut function =
                resolve_function(&format!("{COLLATED_PREFIX}{}", call.function.name), &[Type::Text, value.ty()])?;
            function.result = call.function.result.clone();
            call.function = Arc::new(function);
            call.args.insert(0, tag_constant(&tag));
        } else if let Some(value) =
            call.args.first().filter(|_| call.distinct && call.order.is_empty() && call.function.name != "count")
            && let Ok(Some(tag)) = self.locale_of([value])
        {
            // DISTINCT sorts an aggregate's input.
            call.order.push(SortKey {
                expr: order_key(value.clone(), Some(&tag))?,
                descending: false,
                nulls_first: false,
            });
        }
        Ok(call)
    }

    /// Refuses to order a row and the rows of a subquery, if a field has a locale.
    pub(super) fn reject_collated_rows(&self, symbol: &str, row: &Expr, rows: &Plan) -> Result<()> {
        if is_ordering(symbol) && rows.exprs().into_iter().chain([row]).any(|row| self.has_locale(row)) {
            return Err(SqlError::unsupported("ordering a row and a subquery by a locale's collation"));
        }
        Ok(())
    }

    /// Binds `COLLATION FOR (value)`.
    pub(super) fn bind_collation_for(&self, value: &Expr) -> Result<Expr> {
        check_collatable(&value.ty())?;
        self.runtime.mark_catalog_dependency();
        let name = match self.derive(value) {
            Derivation::Indeterminate => None,
            Derivation::Default if value.ty() == Type::Unknown => None,
            Derivation::Default if value.ty() == Type::Name => Some("\"C\"".to_owned()),
            other => {
                let id = self.determined(other)?.unwrap_or(DEFAULT_COLLATION_OID);
                self.runtime.with_eval_context(|context| context.catalog.collation_name(id))
            }
        };
        Ok(Expr::Constant(name.map_or(Value::Null, Value::text), Type::Text))
    }
}
