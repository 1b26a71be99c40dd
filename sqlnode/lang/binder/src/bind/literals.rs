//! Finds the literals of a definition that another session could read differently, and the types that they get.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use rockpool_plan::{ColumnId, Expr, Plan};
use rockpool_types::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;

use super::Binder;

/// The text and types of each such literal. An operand that is compared several times can have several types.
pub type SessionLiterals = BTreeMap<Location, (Arc<str>, BTreeSet<Type>)>;

#[derive(Default)]
pub(super) struct Literals {
    /// A constant has no position, so it is recognized by the address of its text, which the entry keeps in use.
    written: BTreeMap<usize, (Arc<str>, Location)>,
    typed: SessionLiterals,
}

fn depends_on_session(text: &str, ty: &Type) -> bool {
    rockpool_budget::checkpoint();
    match ty.without_domain() {
        Type::Timestamptz(_) | Type::Timestamp(_) | Type::Date | Type::Time(_) | Type::Timetz(_) => true,
        Type::Regclass | Type::Regtype | Type::Regproc | Type::Regprocedure => true,
        // IntervalStyle decides only how far a minus sign reaches.
        Type::Interval(_) => text.contains('-'),
        ty => {
            let fields = ty.fields().into_iter().flat_map(|fields| fields.types());
            fields.chain(ty.element()).chain(ty.range_subtype()).any(|part| depends_on_session(text, part))
        }
    }
}

fn literal_locations(expr: &ast::Expr) -> Vec<Location> {
    let mut found = Vec::new();
    let _ = ast::visit_expressions(expr, |part| {
        if let ast::Expr::Value(value) | ast::Expr::TypedString(ast::TypedString { value, .. }) = part {
            found.push(value.span.start);
        }
        ControlFlow::<()>::Continue(())
    });
    found
}

impl Binder<'_> {
    /// Starts collecting for [`take_session_literals`](Self::take_session_literals).
    pub fn track_literals(&mut self) {
        self.literals = Some(Literals::default());
    }

    pub fn take_session_literals(&mut self) -> SessionLiterals {
        self.literals.take().unwrap_or_default().typed
    }

    fn own_literals(&mut self) -> Option<&mut Literals> {
        self.literals.as_mut().filter(|_| !self.views.is_expanding())
    }

    pub(super) fn note_literal(&mut self, bound: &Expr, at: Location) {
        if let (Some(literals), Expr::Constant(Value::Text(text), Type::Unknown)) = (self.own_literals(), bound) {
            literals.written.insert(text.as_ptr().addr(), (Arc::clone(text), at));
        }
    }

    pub(super) fn note_literal_type(&mut self, expr: &Expr, ty: &Type) {
        if let (Some(literals), Expr::Constant(Value::Text(text), Type::Unknown)) = (&mut self.literals, expr)
            && let Some((_, at)) = literals.written.get(&text.as_ptr().addr())
            && depends_on_session(text, ty)
        {
            let (_, types) = literals.typed.entry(*at).or_insert_with(|| (Arc::clone(text), BTreeSet::new()));
            types.insert(ty.without_domain().clone());
        }
    }

    /// Notes the type of the literals in a column that an operand of a set operation has left untyped.
    pub(super) fn note_column_type(&mut self, plan: &Plan, column: ColumnId, ty: &Type) {
        let place = |columns: &[ColumnId]| columns.iter().position(|id| *id == column);
        match plan {
            _ if self.literals.is_none() => {}
            Plan::Project { input, columns } => match columns.iter().find(|(id, _)| *id == column) {
                Some((_, Expr::Column { id, .. })) => self.note_column_type(input, *id, ty),
                Some((_, value)) => self.note_literal_type(value, ty),
                None => {}
            },
            Plan::Rows { columns, rows } if let Some(at) = place(columns) => {
                rows.iter().for_each(|row| self.note_literal_type(&row[at], ty))
            }
            Plan::SetOperation { left, right, columns, .. } if let Some(at) = place(columns) => {
                for side in [left, right] {
                    self.note_column_type(side, side.output_columns()[at], ty);
                }
            }
            _ => plan.inputs().into_iter().for_each(|input| self.note_column_type(input, column, ty)),
        }
    }

    /// Notes the literals of an expression that is not bound, because it repeats one that was.
    pub(super) fn note_repeated_literals(&mut self, original: &ast::Expr, copy: &ast::Expr) {
        let Some(Literals { typed, .. }) = self.own_literals() else { return };
        for (from, to) in literal_locations(original).into_iter().zip(literal_locations(copy)) {
            typed.extend(typed.get(&from).cloned().map(|literal| (to, literal)));
        }
    }
}
