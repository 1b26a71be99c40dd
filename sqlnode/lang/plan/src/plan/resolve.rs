//! Slot resolution, the last step before execution: maps each column id to a position in a row.
//!
//! An expression can read its operator's row and the rows of enclosing queries: a correlated subquery's outer row, or a
//! lateral join's left row. Each is a *frame*, and a column resolves to the nearest frame that has it.

use rockpool_types::{Result, SqlError};

use super::{Access, ColumnId, Expr, Intrinsic, Join, LimitBounds, Plan, Recursion, Slot, Strategy, SubqueryKind};

/// The column layouts of the enclosing rows, outermost first.
type Frames = Vec<Vec<ColumnId>>;

/// Allocates ids for cached results, unique across all plans and expressions of a statement.
#[derive(Debug, Default)]
pub struct CacheIdAllocator(usize);

impl CacheIdAllocator {
    fn next_id(&mut self) -> usize {
        self.0 += 1;
        self.0
    }
}

struct Resolver<'a> {
    frames: Frames,
    once: &'a mut CacheIdAllocator,
    /// Index of the outermost enclosing row (frame) that the current subquery references, ignoring rows within the
    /// subquery itself.
    reached: usize,
}

/// Resolves all column slots in an uncorrelated plan, and in expressions on its output rows.
pub fn resolve_column_slots(plan: &mut Plan, exprs: &mut [&mut Expr], once: &mut CacheIdAllocator) -> Result<()> {
    let mut resolver = Resolver { frames: vec![], once, reached: usize::MAX };
    resolver.resolve_plan(plan)?;
    let layout = plan.output_columns();
    exprs.iter_mut().try_for_each(|expr| resolver.resolve_expr(expr, &layout))
}

/// Resolves the column slots of expressions on rows with the given layout.
pub fn resolve_exprs(exprs: &mut [&mut Expr], columns: &[ColumnId], once: &mut CacheIdAllocator) -> Result<()> {
    resolve_column_slots(&mut Plan::no_rows(columns.to_vec()), exprs, once)
}

impl Resolver<'_> {
    fn resolve_expr(&mut self, expr: &mut Expr, row: &[ColumnId]) -> Result<()> {
        rockpool_budget::checkpoint();
        if let Expr::Column { id, slot, .. } = expr {
            *slot = self.find_slot(*id, row)?;
        }
        if let Expr::Intrinsic { op, .. } = expr
            && let Intrinsic::Cached(number) = op.as_mut()
        {
            *number = self.once.next_id();
        }
        for child in expr.children_mut() {
            self.resolve_expr(child, row)?;
        }
        if let Expr::Subquery(subquery) = expr {
            let outside = std::mem::replace(&mut self.reached, usize::MAX);
            self.frames.push(row.to_vec());
            let result = self.resolve_plan(&mut subquery.plan);
            self.frames.pop();
            result?;
            if let SubqueryKind::Quantified { comparison, .. } = &mut subquery.kind {
                // The comparison of an ANY or ALL subquery reads only `Element` placeholders, so it needs no row
                // layout.
                self.resolve_expr(comparison, &[])?;
            }
            // `(SELECT f())` is the usual way to call a volatile routine only once.
            if self.reached == usize::MAX
                && (!subquery.plan.has_volatile_part(false) || subquery.plan.changes_settings())
            {
                subquery.once = Some(self.once.next_id());
            }
            if let Some(memo) = &mut subquery.memo {
                memo.number = self.once.next_id();
                memo.columns.iter_mut().try_for_each(|column| self.resolve_expr(column, row))?;
            }
            // If the subquery references a row further out than the enclosing query's own, the enclosing query is
            // correlated too.
            let beyond = if self.reached < self.frames.len() { self.reached } else { usize::MAX };
            self.reached = outside.min(beyond);
        }
        Ok(())
    }

    fn find_slot(&mut self, id: ColumnId, row: &[ColumnId]) -> Result<Slot> {
        let place = |layout: &[ColumnId]| layout.iter().position(|column| *column == id);
        let slot = |depth: usize, index: usize| match (u16::try_from(depth), u16::try_from(index)) {
            (Ok(depth), Ok(index)) => Ok(Slot { depth, index }),
            _ => Err(SqlError::new(rockpool_types::SqlState::TOO_MANY_COLUMNS, "a row has too many columns")),
        };
        if let Some(index) = place(row) {
            return slot(0, index);
        }
        for (out, layout) in self.frames.iter().rev().enumerate() {
            if let Some(index) = place(layout) {
                self.reached = self.reached.min(self.frames.len() - 1 - out);
                return slot(out + 1, index);
            }
        }
        Err(SqlError::internal(format!("column {} is not in any visible row", id.0)))
    }

    fn resolve_expr_list<'a>(&mut self, exprs: impl IntoIterator<Item = &'a mut Expr>, row: &[ColumnId]) -> Result<()> {
        exprs.into_iter().try_for_each(|expr| self.resolve_expr(expr, row))
    }

    fn resolve_limit_bounds(&mut self, bounds: &mut LimitBounds) -> Result<()> {
        self.resolve_expr_list(bounds.limit.iter_mut().chain(&mut bounds.offset), &[])
    }

    fn resolve_plan(&mut self, plan: &mut Plan) -> Result<()> {
        rockpool_budget::checkpoint();
        match plan {
            Plan::Rows { rows, .. } => self.resolve_expr_list(rows.iter_mut().flatten(), &[]),
            Plan::Scan(scan) => {
                let layout: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
                self.resolve_expr_list(Access::exprs_mut(&mut scan.access), &[])?;
                self.resolve_expr_list(scan.pruning.path.exprs_mut(), &[])?;
                self.resolve_expr_list(&mut scan.conditions, &layout)
            }
            Plan::System { .. } => Ok(()),
            Plan::Functions { functions, .. } => {
                self.resolve_expr_list(functions.iter_mut().flat_map(|call| &mut call.args), &[])
            }
            Plan::Filter { input, conditions } => {
                self.resolve_plan(input)?;
                self.resolve_expr_list(conditions, &input.output_columns())
            }
            Plan::Project { input, columns } => {
                self.resolve_plan(input)?;
                self.resolve_expr_list(columns.iter_mut().map(|(_, expr)| expr), &input.output_columns())
            }
            Plan::Join(join) => self.resolve_join(join),
            Plan::Materialize(kept) => {
                kept.number = self.once.next_id();
                self.resolve_plan(&mut kept.input)?;
                let layout = kept.input.output_columns();
                self.resolve_expr_list(&mut kept.keys, &layout)?;
                self.resolve_expr_list(&mut kept.probes, &[])?;
                self.resolve_expr_list(&mut kept.conditions, &layout)
            }
            Plan::Aggregate { input, groups, aggregates, .. } => {
                self.resolve_plan(input)?;
                let layout = input.output_columns();
                self.resolve_expr_list(groups.iter_mut().map(|(_, expr)| expr), &layout)?;
                for (_, call) in aggregates {
                    let order = call.order.iter_mut().map(|key| &mut key.expr);
                    self.resolve_expr_list(call.args.iter_mut().chain(&mut call.filter).chain(order), &layout)?;
                }
                Ok(())
            }
            Plan::Window { input, window } => {
                self.resolve_plan(input)?;
                self.resolve_expr_list(window.exprs_mut(), &input.output_columns())
            }
            Plan::Lock { input, tables, .. } => {
                self.resolve_plan(input)?;
                self.resolve_expr_list(tables.iter_mut().flat_map(|table| &mut table.key), &input.output_columns())
            }
            Plan::Distinct { input, keys } => {
                self.resolve_plan(input)?;
                self.resolve_expr_list(keys, &input.output_columns())
            }
            Plan::Sort { input, keys, top } => {
                self.resolve_plan(input)?;
                self.resolve_expr_list(keys.iter_mut().map(|key| &mut key.expr), &input.output_columns())?;
                top.as_mut().map_or(Ok(()), |bounds| self.resolve_limit_bounds(bounds))
            }
            Plan::Limit { input, bounds } => {
                self.resolve_plan(input)?;
                self.resolve_limit_bounds(bounds)
            }
            Plan::SetOperation { left, right, .. } => {
                self.resolve_plan(left)?;
                self.resolve_plan(right)
            }
            // Both terms of a correlated recursive CTE see the same outer rows as its reference.
            Plan::Recursive { recursion, .. } if recursion.correlated => {
                let Recursion { base, step, .. } = std::sync::Arc::make_mut(recursion);
                self.resolve_plan(base)?;
                self.resolve_plan(step)
            }
            // Uncorrelated CTEs have already been resolved separately.
            Plan::With { .. } | Plan::Recursive { .. } | Plan::Work { .. } => Ok(()),
        }
    }

    fn resolve_join(&mut self, join: &mut Join) -> Result<()> {
        self.resolve_plan(&mut join.left)?;
        let left = join.left.output_columns();
        let right = join.right.output_columns();
        match &mut join.strategy {
            Strategy::Nested => self.resolve_plan(&mut join.right)?,
            Strategy::Lateral => {
                let before = self.reached;
                self.frames.push(left.clone());
                let result = self.resolve_plan(&mut join.right);
                self.frames.pop();
                result?;
                // A reference to a lateral join's left row does not make the enclosing query correlated.
                if self.reached >= self.frames.len() {
                    self.reached = before;
                }
            }
            Strategy::Hash { left_keys, right_keys } => {
                self.resolve_plan(&mut join.right)?;
                self.resolve_expr_list(left_keys, &left)?;
                self.resolve_expr_list(right_keys, &right)?;
            }
        }
        let row: Vec<ColumnId> = left.into_iter().chain(right).collect();
        self.resolve_expr_list(&mut join.on, &row)
    }
}
