//! Binds the variables of a routine, which reach its statements as parameters.

use std::sync::Arc;

use rockpool_catalog::{Table, Trigger};
use rockpool_plan::{ColumnId, Expr, Intrinsic, Plan, Position};
use rockpool_plpgsql::{Name, NameConflict};
use rockpool_types::func::RecordFields;
use rockpool_types::{Result, SqlError, SqlState, Type, Value};
use sqlparser::ast;

use crate::bind::{Binder, Scope, ScopeColumn, ScopeTable};

/// All that a plan depends on of a variable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    pub ty: Type,
    /// The fields of a row, if they are known.
    pub fields: Option<RecordFields>,
    /// The name of a transition table. The value is then an array of rows.
    pub table: Option<Arc<str>>,
}

/// A statement's variables. The position of a name is also that of its shape, and the number of its parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Variables {
    pub names: Vec<Name>,
    pub shapes: Vec<Shape>,
    pub conflict: NameConflict,
    /// The `RETURN` or `BEGIN ATOMIC` body that the statement is part of.
    pub body: Option<super::SharedBody>,
}

impl Shape {
    pub fn of(ty: &Type) -> Shape {
        let fields =
            ty.fields().map(|fields| fields.names().iter().cloned().zip(fields.types().iter().cloned()).collect());
        Shape { ty: ty.clone(), fields, table: None }
    }

    /// Like [`Shape::of`], but takes the fields of a `record` from its value.
    pub fn of_value(ty: &Type, value: &Value) -> Shape {
        let (Type::Record, Value::Record(record)) = (ty, value) else { return Shape::of(ty) };
        let name = |at: usize| {
            record.names.as_ref().and_then(|names| names.get(at).cloned()).unwrap_or_else(|| format!("f{}", at + 1))
        };
        Shape {
            fields: Some(record.iter().enumerate().map(|(at, (ty, _))| (name(at), ty.clone())).collect()),
            ..Shape::of(ty)
        }
    }

    /// Returns the position of a variable's field, and all its fields.
    pub fn field(&self, variable: &str, name: &str) -> Result<(usize, RecordFields)> {
        let Some(fields) = self.fields.clone() else {
            return Err(match self.ty {
                Type::Record => SqlError::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    format!("record \"{variable}\" is not assigned yet"),
                ),
                _ => SqlError::new(SqlState::SYNTAX_ERROR, format!("\"{variable}.{name}\" is not a known variable")),
            });
        };
        match fields.iter().position(|(field, _)| field == name) {
            Some(at) => Ok((at, fields)),
            None => {
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, format!("record \"{variable}\" has no field \"{name}\"")))
            }
        }
    }
}

fn field_of(number: usize, row: &Type, at: usize, ty: &Type) -> Expr {
    Expr::intrinsic(Intrinsic::Field(at), vec![Expr::Param(number, row.clone())], ty.clone())
}

impl Variables {
    fn position(&self, parts: &[String]) -> Option<usize> {
        self.names.iter().position(|name| name.parts == parts)
    }

    /// Binds the name of a variable or of one of its fields.
    pub(in crate::bind) fn bind(&self, parts: &[String]) -> Option<Result<Expr>> {
        if let Some(number) = self.position(parts) {
            return Some(Ok(Expr::Param(number, self.shapes[number].ty.clone())));
        }
        let (field, row) = parts.split_last()?;
        let (number, shape) = self.position(row).map(|number| (number, &self.shapes[number]))?;
        (shape.fields.is_some() || shape.ty == Type::Record).then(|| {
            shape.field(&row.join("."), field).map(|(at, fields)| field_of(number, &shape.ty, at, &fields[at].1))
        })
    }

    /// Decides between a variable and what the name means otherwise.
    pub(in crate::bind) fn choose(&self, parts: &[String], column: Result<Expr>) -> Result<Expr> {
        let is_missing =
            |error: &SqlError| [SqlState::UNDEFINED_COLUMN, SqlState::UNDEFINED_TABLE].contains(&error.state);
        match (self.bind(parts), self.conflict) {
            (Some(variable), _) if column.as_ref().is_err_and(is_missing) => variable,
            (Some(Ok(variable)), NameConflict::UseVariable) => Ok(variable),
            (Some(Ok(_)), NameConflict::Error) => Err(SqlError::new(
                SqlState::AMBIGUOUS_COLUMN,
                format!("column reference \"{}\" is ambiguous", parts.join(".")),
            )
            .with_detail("It is the name of both a PL/pgSQL variable and a column.")),
            _ => column,
        }
    }
}

impl Binder<'_> {
    pub fn set_variables(&mut self, variables: Variables) {
        self.views.body = variables.body.clone().map(|body| body.0);
        for (number, (name, shape)) in variables.names.iter().zip(&variables.shapes).enumerate() {
            let Some(fields) = &shape.fields else { continue };
            let known = self.known_field_count(&shape.ty).unwrap_or(fields.len());
            let column = |(at, (field, ty)): (usize, &(String, Type))| ScopeColumn {
                value: Some(Arc::new(field_of(number, &shape.ty, at, ty))),
                ..ScopeColumn::new(field, self.new_column_id(), ty.clone())
            };
            let row = ScopeTable {
                columns: fields.iter().take(known).enumerate().map(column).collect(),
                ..ScopeTable::default()
            };
            self.routines.rows.insert(name.parts.clone(), row);
        }
        self.routines.variables = Some(variables);
    }

    /// The text of a view or a policy sees no variables.
    pub(in crate::bind) fn variables(&self) -> Option<&Variables> {
        self.routines.variables.as_ref().filter(|_| self.views.expanding.is_none())
    }

    /// Returns what `name.*` stands for, if the name is that of a row variable.
    pub(in crate::bind) fn row_variable(&self, parts: &[String]) -> Option<&ScopeTable> {
        let variables = self.variables()?;
        self.note_type_use(&variables.shapes[variables.position(parts)?].ty, None);
        self.routines.rows.get(parts)
    }

    pub(in crate::bind) fn bind_transition_table(
        &mut self,
        parts: &[String],
        alias: Option<&ast::TableAlias>,
    ) -> Result<Option<(Plan, Scope)>> {
        let ([name], Some(variables)) = (parts, self.variables()) else { return Ok(None) };
        let Some(number) = variables.shapes.iter().position(|shape| shape.table.as_deref() == Some(name)) else {
            return Ok(None);
        };
        let rows = Expr::Param(number, Type::array_of(variables.shapes[number].ty.clone()));
        let call = self.resolve_set_function("unnest", rows, Position::default())?;
        self.bind_set_functions(name, vec![(None, call)], alias, false).map(Some)
    }

    /// Binds a WHEN clause over [`Trigger::condition_input`].
    pub fn bind_trigger_condition(&mut self, condition: &ast::Expr, table: &Table) -> Result<Expr> {
        fn to_columns(expr: &mut Expr, positions: &[usize]) {
            let (row, column) = match &*expr {
                Expr::Param(row, _) => (*row, None),
                Expr::Intrinsic { op, args, .. }
                    if let (Intrinsic::Field(at), [Expr::Param(row, _)]) = (&**op, &args[..]) =>
                {
                    (*row, Some(positions[*at]))
                }
                _ => return expr.children_mut().into_iter().for_each(|child| to_columns(child, positions)),
            };
            *expr = Expr::column(ColumnId::at_position(Trigger::condition_position(column, row == 1)), expr.ty());
        }
        let names = ["old", "new"]
            .into_iter()
            .zip(0..)
            .map(|(name, slot)| Name { parts: vec![name.to_owned()], slot })
            .collect();
        self.set_variables(Variables {
            names,
            shapes: vec![Shape::of(&self.catalog.trigger_row_type(table)); 2],
            ..Variables::default()
        });
        let mut bound = self.bind_stored_expr(condition, None, &Type::Bool)?;
        if bound.has_subquery() {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in trigger WHEN condition",
            ));
        }
        to_columns(&mut bound, &table.visible_columns().map(|(at, _)| at).collect::<Vec<_>>());
        Ok(bound)
    }
}
