//! Binds the SEARCH and CYCLE clauses of a recursive query, which add columns to both of its terms.
//!
//! The recursive term is bound without those columns. They are then carried from its working table to its output.

use rockpool_parser::name::case_fold_ident;
use rockpool_parser::{Cycle, Search, Traversal};
use rockpool_plan::{ColumnId, Expr, Intrinsic, OutputColumn, Plan, Position, Recursion};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value, common_type};
use sqlparser::ast::Ident;

use super::Binder;
use super::expr::not;

const NOWHERE: Position = Position(0);

/// A column that a clause adds.
struct Added<'t> {
    name: &'t Ident,
    /// The column in the working table.
    previous: ColumnId,
    /// Its value in the non-recursive and in the recursive term.
    values: [Expr; 2],
}

/// The query's own columns: each name with its value in both terms.
struct OwnColumns(Vec<(String, [Expr; 2])>);

impl OwnColumns {
    fn select(&self, wanted: &[Ident]) -> Result<[Vec<Expr>; 2]> {
        let names: Vec<String> = wanted.iter().map(case_fold_ident).collect();
        let (mut in_base, mut in_step) = (Vec::new(), Vec::new());
        for (at, name) in names.iter().enumerate() {
            rockpool_budget::checkpoint();
            if names[..at].contains(name) {
                return Err(SqlError::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{name}\" specified more than once"),
                ));
            }
            let missing = || SqlError::new(SqlState::SYNTAX_ERROR, format!("the WITH query has no column \"{name}\""));
            let (_, [base, step]) = self.0.iter().find(|(own, _)| own == name).ok_or_else(missing)?;
            in_base.push(base.clone());
            in_step.push(step.clone());
        }
        Ok([in_base, in_step])
    }
}

/// Adds columns to a working table and to the output of the operators above it. Returns false if there is none.
fn carry_up(plan: &mut Plan, work: usize, added: &[ColumnId]) -> Result<bool> {
    let mut found = false;
    for input in plan.inputs_mut() {
        found |= carry_up(input, work, added)?;
    }
    let values = || added.iter().map(|id| Expr::column(*id, Type::Unknown));
    match plan {
        Plan::Work { number, columns } if *number == work => {
            columns.extend(added);
            return Ok(true);
        }
        _ if !found => {}
        Plan::Project { columns, .. } => columns.extend(added.iter().copied().zip(values())),
        Plan::Filter { .. } | Plan::Join(_) | Plan::Sort { .. } | Plan::Limit { .. } | Plan::Window { .. } => {}
        _ => {
            return Err(SqlError::unsupported(
                "SEARCH or CYCLE with grouping, DISTINCT or a set operation in the recursive term",
            ));
        }
    }
    Ok(found)
}

impl Binder<'_> {
    pub(super) fn add_traversal(
        &mut self,
        clauses: &Traversal,
        mut recursion: Recursion,
        columns: &mut Vec<OutputColumn>,
        aliases: &[String],
    ) -> Result<Recursion> {
        let ids = [recursion.base.output_columns(), recursion.step.output_columns()];
        let own = columns.iter().enumerate().map(|(at, column)| {
            (
                aliases.get(at).unwrap_or(&column.name).clone(),
                ids.each_ref().map(|ids| Expr::column(ids[at], column.ty.clone())),
            )
        });
        let (own, mut added, mut conditions) = (OwnColumns(own.collect()), Vec::new(), Vec::new());
        if let Some(search) = &clauses.search {
            added.push(self.search_column(search, own.select(&search.by)?)?);
        }
        if let Some(cycle) = &clauses.cycle {
            conditions.push(self.add_cycle_columns(cycle, own.select(&cycle.by)?, &mut added)?);
        }
        let mut names: Vec<String> = own.0.iter().map(|(name, _)| name.clone()).collect();
        for column in &added {
            let name = case_fold_ident(column.name);
            if names.contains(&name) {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("the WITH query already has a column \"{name}\""),
                ));
            }
            names.push(name.clone());
            columns.push(OutputColumn { name, id: self.new_column_id(), ty: column.values[0].ty(), source: None });
        }
        carry_up(
            &mut recursion.step,
            recursion.number,
            &added.iter().map(|column| column.previous).collect::<Vec<_>>(),
        )?;
        let mut project = |input: Plan, term: usize| {
            let values = own.0.iter().map(|(_, values)| values).chain(added.iter().map(|column| &column.values));
            Plan::Project {
                input: Box::new(input),
                columns: values.map(|it| (self.new_column_id(), it[term].clone())).collect(),
            }
        };
        Ok(Recursion {
            base: project(recursion.base, 0),
            step: project(recursion.step.with_filter(conditions), 1),
            ..recursion
        })
    }

    fn search_column<'t>(&mut self, search: &'t Search, [mut base, mut step]: [Vec<Expr>; 2]) -> Result<Added<'t>> {
        if search.depth_first {
            return self.path_column(&search.sequence, [base, step]);
        }
        let (previous, number) = (self.new_column_id(), |number| Expr::Constant(Value::Int8(number), Type::Int8));
        let depth = Expr::intrinsic(Intrinsic::Field(0), vec![Expr::column(previous, Type::Record)], Type::Int8);
        base.insert(0, number(0));
        step.insert(0, self.resolve_binary_operator("+", (depth, NOWHERE), (number(1), NOWHERE))?);
        Ok(Added { name: &search.sequence, previous, values: [base, step].map(|fields| Expr::Record(fields, None)) })
    }

    /// Returns the column with the array of the rows that led to each row.
    fn path_column<'t>(&mut self, name: &'t Ident, fields: [Vec<Expr>; 2]) -> Result<Added<'t>> {
        let (previous, ty) = (self.new_column_id(), Type::array_of(Type::Record));
        let [first, next] = fields.map(|fields| Expr::Record(fields, None));
        let longer =
            self.resolve_scalar_function("array_append", vec![Expr::column(previous, ty.clone()), next], NOWHERE)?;
        Ok(Added { name, previous, values: [Expr::Array(vec![first], ty), longer] })
    }

    /// Adds the mark and the path. Returns the condition that stops the recursion after a marked row.
    fn add_cycle_columns<'t>(
        &mut self,
        cycle: &'t Cycle,
        fields: [Vec<Expr>; 2],
        added: &mut Vec<Added<'t>>,
    ) -> Result<Expr> {
        let (marked, unmarked) = (self.bind_expr(&cycle.values[0])?, self.bind_expr(&cycle.values[1])?);
        let ty = common_type(&[marked.ty(), unmarked.ty()], "CYCLE")?;
        let marked = self.coerce(marked, &ty, CastContext::Implicit, NOWHERE)?;
        let unmarked = self.coerce(unmarked, &ty, CastContext::Implicit, NOWHERE)?;
        let row = Expr::Record(fields[1].clone(), None);
        let (path, previous) = (self.path_column(&cycle.path, fields)?, self.new_column_id());
        let place = self.resolve_scalar_function(
            "array_position",
            vec![Expr::column(path.previous, path.values[0].ty()), row],
            NOWHERE,
        )?;
        let branches = vec![(not(Expr::IsNull(Box::new(place))), marked.clone())];
        let mark = Expr::Case { branches, otherwise: Box::new(unmarked.clone()), ty: ty.clone() };
        added.extend([Added { name: &cycle.mark, previous, values: [unmarked, mark] }, path]);
        self.resolve_binary_operator("<>", (Expr::column(previous, ty), NOWHERE), (marked, NOWHERE))
    }
}
