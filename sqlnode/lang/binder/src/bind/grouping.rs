//! Binds GROUP BY, with grouping sets and `GROUPING()`.

use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{AggregateCall, ColumnId, Expr, GroupingSets, Position};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr};

use super::select::{SelectListItem, column_ordinal};
use super::{Aggregates, Binder, Scope};

const GROUPING_SETS_MAX: usize = 4_096;
const CUBE_ELEMENTS_MAX: usize = 12;
/// The result of `GROUPING()` has one bit for each argument.
const GROUPING_ARGUMENTS_MAX: usize = 31;

/// The grouping expressions and aggregates, which are the only values visible after GROUP BY.
pub(super) struct Grouping {
    pub(super) groups: Vec<(ColumnId, Expr)>,
    pub(super) aggregates: Vec<(ColumnId, AggregateCall)>,
    pub(super) sets: Option<GroupingSets>,
    /// The placeholder column and the value of each `GROUPING()` call.
    calls: Vec<(ColumnId, Expr)>,
}

/// Grouping sets, each as positions in [`Grouping::groups`].
type Sets = Vec<Vec<usize>>;

/// What the items of a GROUP BY clause are bound against, and the grouping expressions found so far.
struct GroupBy<'g> {
    items: &'g [SelectListItem],
    /// The result columns of window functions.
    windows: &'g [ColumnId],
    grouping: Grouping,
}

impl Grouping {
    fn is_in_every_set(&self, column: ColumnId) -> bool {
        let at = self.groups.iter().position(|(group, _)| *group == column);
        at.is_some_and(|at| !self.sets.iter().flat_map(|sets| &sets.omitted).any(|omitted| omitted.contains(&at)))
    }
}

impl Binder<'_> {
    pub(super) fn bind_group_by(
        &mut self,
        group_by: &GroupByExpr,
        items: &[SelectListItem],
        aggregates: Vec<(ColumnId, AggregateCall)>,
        windows: &[ColumnId],
    ) -> Result<Grouping> {
        let exprs = match group_by {
            GroupByExpr::Expressions(exprs, modifiers) if modifiers.is_empty() => exprs,
            _ => return Err(SqlError::unsupported("this form of GROUP BY")),
        };
        let mut clause =
            GroupBy { items, windows, grouping: Grouping { groups: vec![], aggregates, sets: None, calls: vec![] } };
        let mut sets: Sets = vec![vec![]];
        let is_distinct =
            matches!(exprs.first(), Some(ast::Expr::Identifier(it)) if it.value == rockpool_parser::DISTINCT_MARKER);
        for ast in &exprs[usize::from(is_distinct)..] {
            let factor = self.bind_grouping_element(ast, &mut clause)?;
            let count = sets.len() * factor.len();
            self.charge_sets(count, if count > 1 { clause.grouping.groups.len() + 1 } else { 0 })?;
            sets = sets.iter().flat_map(|set| factor.iter().map(move |more| union(set, more))).collect();
        }
        let mut seen = std::collections::BTreeSet::new();
        sets.retain(|set| !is_distinct || seen.insert(set.clone()));
        let mut grouping = clause.grouping;
        if sets.len() > 1 {
            self.charge_sets(sets.len(), grouping.groups.len())?;
            let omitted =
                |set: &Vec<usize>| (0..grouping.groups.len()).filter(|at| set.binary_search(at).is_err()).collect();
            grouping.sets =
                Some(GroupingSets { omitted: sets.iter().map(omitted).collect(), column: self.new_column_id() });
        }
        for (id, args) in std::mem::take(&mut self.grouping_calls) {
            self.charge_sets(sets.len(), size_of::<Value>() / size_of::<usize>())?;
            grouping.calls.push((id, grouping_value(&args, &grouping)?));
        }
        Ok(grouping)
    }

    /// Checks the number of grouping sets, and charges `width` words of memory for each.
    fn charge_sets(&self, count: usize, width: usize) -> Result<()> {
        if count > GROUPING_SETS_MAX {
            let message = format!("too many grouping sets present (maximum {GROUPING_SETS_MAX})");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.runtime.charge_memory_bytes(count * width * size_of::<usize>())
    }

    /// Returns the grouping sets that one element of GROUP BY or GROUPING SETS stands for.
    fn bind_grouping_element(&mut self, ast: &ast::Expr, clause: &mut GroupBy<'_>) -> Result<Sets> {
        let (is_cube, lists): (bool, Vec<&[ast::Expr]>) = match (ast, nested_rollup_or_cube(ast)) {
            (_, Some(nested)) => nested,
            (ast::Expr::Rollup(lists), _) => (false, lists.iter().map(Vec::as_slice).collect()),
            (ast::Expr::Cube(lists), _) => (true, lists.iter().map(Vec::as_slice).collect()),
            (ast::Expr::GroupingSets(lists), _) => {
                let mut sets = Sets::new();
                for list in lists {
                    match list.as_slice() {
                        [element] => sets.extend(self.bind_grouping_element(element, clause)?),
                        list => sets.push(self.bind_grouping_list(list, clause)?),
                    }
                    self.charge_sets(sets.len(), 0)?;
                }
                return Ok(sets);
            }
            _ => return Ok(vec![self.bind_grouping_list(std::slice::from_ref(ast), clause)?]),
        };
        if is_cube && lists.len() > CUBE_ELEMENTS_MAX {
            return Err(SqlError::new(
                SqlState::TOO_MANY_COLUMNS,
                format!("CUBE is limited to {CUBE_ELEMENTS_MAX} elements"),
            ));
        }
        let mut sets: Sets = vec![vec![]];
        for list in lists {
            let more = self.bind_grouping_list(list, clause)?;
            let extended = if is_cube { &sets[..] } else { &sets[sets.len() - 1..] };
            self.charge_sets(extended.len(), clause.grouping.groups.len())?;
            let extended: Sets = extended.iter().map(|set| union(set, &more)).collect();
            sets.extend(extended);
            self.charge_sets(sets.len(), 0)?;
        }
        sets.reverse();
        Ok(sets)
    }

    /// Binds grouping expressions, and returns their positions. Parentheses around several of them have no effect.
    fn bind_grouping_list(&mut self, list: &[ast::Expr], clause: &mut GroupBy<'_>) -> Result<Vec<usize>> {
        let mut positions = Vec::new();
        for ast in list {
            match ast {
                ast::Expr::Tuple(inner) => positions.extend(self.bind_grouping_list(inner, clause)?),
                _ => positions.push(self.add_grouping_expr(ast, clause)?),
            }
        }
        Ok(union(&positions, &[]))
    }

    fn add_grouping_expr(&mut self, ast: &ast::Expr, clause: &mut GroupBy<'_>) -> Result<usize> {
        let (expr, pos) = (self.bind_group_by_item(ast, clause.items)?, self.expr_position(ast).get());
        let (reads, Grouping { groups, aggregates, .. }) = (expr.referenced_columns(), &mut clause.grouping);
        let mut computed = aggregates.iter().map(|(id, _)| id).chain(self.grouping_calls.iter().map(|(id, _)| id));
        if computed.any(|id| reads.contains(id)) {
            return Err(
                SqlError::new(SqlState::GROUPING_ERROR, "aggregate functions are not allowed in GROUP BY").at(pos)
            );
        }
        if clause.windows.iter().any(|id| reads.contains(id)) {
            return Err(
                SqlError::new(SqlState::WINDOWING_ERROR, "window functions are not allowed in GROUP BY").at(pos)
            );
        }
        let expr = expr.uncollated().clone();
        if let Some(at) = groups.iter().position(|(_, other)| other.is_structurally_equal(&expr)) {
            return Ok(at);
        }
        let id = match &expr {
            Expr::Column { id, .. } if self.scopes.last().is_some_and(|scope| scope.contains_column(*id)) => *id,
            _ => self.new_column_id(),
        };
        self.remember_fields(id, self.fields_of(&expr));
        groups.push((id, expr));
        Ok(groups.len() - 1)
    }

    /// Binds a GROUP BY item. Unlike in ORDER BY, input columns take precedence over output names.
    fn bind_group_by_item(&mut self, ast: &ast::Expr, items: &[SelectListItem]) -> Result<Expr> {
        if let Some(position) = column_ordinal(ast) {
            return match position.checked_sub(1).and_then(|at| items.get(at)) {
                Some(item) => Ok(item.expr.clone()),
                None => {
                    let message = format!("GROUP BY position {position} is not in select list");
                    Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(self.expr_position(ast).get()))
                }
            };
        }
        if let ast::Expr::Identifier(ident) = super::select::unnested(ast) {
            let name = case_fold_ident(ident);
            let input = self.scopes.last().map(|scope| scope.find_column(&name)).transpose();
            if let (Ok(None | Some(None)), Some(item)) = (&input, items.iter().find(|item| item.name == name)) {
                if items.iter().any(|other| {
                    other.name == name && !other.expr.is_structurally_equal(&item.expr) && !std::ptr::eq(other, item)
                }) {
                    return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("GROUP BY \"{name}\" is ambiguous")));
                }
                return Ok(item.expr.clone());
            }
        }
        self.find_written_item(items, ast).map_or_else(|| self.bind_grouping_key(ast), |at| Ok(items[at].expr.clone()))
    }

    /// Binds an expression by which rows are grouped or partitioned.
    pub(super) fn bind_grouping_key(&mut self, ast: &ast::Expr) -> Result<Expr> {
        let expr = self.bind_defaulting_to_text(ast)?;
        let ty = expr.ty();
        rockpool_types::func::resolve_operator("=", Some(&ty), &ty).map_err(|_| {
            let message = format!("could not identify an equality operator for type {ty}");
            SqlError::new(SqlState::UNDEFINED_FUNCTION, message).at(self.expr_position(ast).get())
        })?;
        Ok(expr)
    }

    /// Binds `GROUPING(a, b)` as a placeholder column, since GROUP BY is bound after the select list.
    pub(super) fn bind_grouping_call(&mut self, args: &[&ast::Expr], pos: Position) -> Result<Expr> {
        if let Aggregates::Refused(_) = self.aggregates {
            return Err(
                SqlError::new(SqlState::GROUPING_ERROR, "grouping operations are not allowed here").at(pos.get())
            );
        }
        if args.is_empty() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \")\"").at(pos.get()));
        }
        if args.len() > GROUPING_ARGUMENTS_MAX {
            let message = format!("GROUPING must have at most {GROUPING_ARGUMENTS_MAX} arguments");
            return Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, message).at(pos.get()));
        }
        let args: Vec<Expr> =
            self.within_aggregate(|binder| args.iter().map(|arg| binder.bind_defaulting_to_text(arg)).collect())?;
        let reads: Vec<ColumnId> = args.iter().flat_map(Expr::referenced_columns).collect();
        if !reads.is_empty()
            && !self.scopes.last().is_some_and(|scope| reads.iter().any(|id| scope.contains_column(*id)))
        {
            return Err(SqlError::unsupported("GROUPING of an outer query's columns").at(pos.get()));
        }
        let same = |other: &[Expr]| {
            other.len() == args.len() && other.iter().zip(&args).all(|(a, b)| a.is_structurally_equal(b))
        };
        if let Some((id, _)) = self.grouping_calls.iter().find(|(_, other)| same(other)) {
            return Ok(Expr::column(*id, Type::Int4));
        }
        let id = self.new_column_id();
        self.grouping_calls.push((id, args));
        Ok(Expr::column(id, Type::Int4))
    }

    /// Rewrites an expression to read grouped values. Fails on a column that is neither grouped nor aggregated.
    pub(super) fn rewrite_for_grouping(&mut self, expr: &mut Expr, grouping: &mut Grouping) -> Result<()> {
        if let Some((id, group)) = grouping.groups.iter().find(|(_, group)| group.is_structurally_equal(expr)) {
            *expr = Expr::column(*id, group.ty());
            return Ok(());
        }
        if let Expr::Column { id, ty, position, .. } = expr {
            if let Some((_, value)) = grouping.calls.iter().find(|(call, _)| call == id) {
                *expr = value.clone();
                return Ok(());
            }
            if grouping.aggregates.iter().any(|(aggregate, _)| aggregate == id) {
                return Ok(());
            }
            let Some(scope) = self.scopes.last() else { return Ok(()) };
            let owner = scope.table_of_column(*id).filter(|owner| owner.name.is_some());
            let input = owner.is_some() || scope.tables.iter().any(|t| t.columns.iter().any(|c| c.id == *id));
            if !input {
                return Ok(());
            }
            // Grouping by a table's primary key functionally determines its other columns.
            if let Some(owner) = owner
                && !owner.key.is_empty()
                && owner.key.iter().all(|key| grouping.is_in_every_set(*key))
            {
                grouping.groups.push((*id, Expr::column(*id, ty.clone())));
                return Ok(());
            }
            return Err(ungrouped_column_error(scope, *id, *position));
        }
        if let Expr::Subquery(subquery) = expr {
            // A correlated subquery may only read grouping columns, which keep their ids.
            let mut reads = Vec::new();
            subquery.plan.walk_exprs(&mut |part| {
                if let Expr::Column { id, ty, position, .. } = part {
                    reads.push((*id, ty.clone(), *position));
                }
            });
            for (id, ty, position) in reads {
                let mut column = Expr::Column { id, ty, slot: Default::default(), position };
                self.rewrite_for_grouping(&mut column, grouping)?;
            }
        }
        for child in expr.children_mut() {
            self.rewrite_for_grouping(child, grouping)?;
        }
        Ok(())
    }
}

/// Returns the positions in either list, sorted and without duplicates.
fn union(a: &[usize], b: &[usize]) -> Vec<usize> {
    let mut both = [a, b].concat();
    both.sort_unstable();
    both.dedup();
    both
}

/// Recognizes ROLLUP or CUBE inside GROUPING SETS, which parses as a call. Returns true for CUBE, and the elements.
fn nested_rollup_or_cube(ast: &ast::Expr) -> Option<(bool, Vec<&[ast::Expr]>)> {
    let ast::Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. }) = ast else { return None };
    let is_cube = match name_parts(name).ok()?.as_slice() {
        [name] if name == "cube" || name == "rollup" => name == "cube",
        _ => return None,
    };
    let elements = list.args.iter().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(element)) => Some(std::slice::from_ref(element)),
        _ => None,
    });
    Some((is_cube, elements.collect::<Option<_>>()?))
}

/// Returns the value of `GROUPING(args)`: a bit for each argument, set if the row's grouping set leaves it out.
fn grouping_value(args: &[Expr], grouping: &Grouping) -> Result<Expr> {
    let position =
        |arg: &Expr| grouping.groups.iter().position(|(_, group)| group.is_structurally_equal(arg.uncollated()));
    let Some(positions) = args.iter().map(position).collect::<Option<Vec<usize>>>() else {
        let message = "arguments to GROUPING must be grouping expressions of the associated query level";
        return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
    };
    let Some(sets) = &grouping.sets else { return Ok(Expr::Constant(Value::Int4(0), Type::Int4)) };
    let bits = |omitted: &Vec<usize>| {
        Value::Int4(positions.iter().fold(0, |bits, at| bits << 1 | i32::from(omitted.contains(at))))
    };
    let by_set =
        Expr::Constant(Value::array(Type::Int4, sets.omitted.iter().map(bits).collect()), Type::array_of(Type::Int4));
    Ok(Expr::Subscript {
        array: Box::new(by_set),
        indexes: vec![Expr::column(sets.column, Type::Int4)],
        ty: Type::Int4,
    })
}

fn ungrouped_column_error(scope: &Scope, id: ColumnId, position: Position) -> SqlError {
    let owner = scope.table_of_column(id);
    let name = owner.and_then(|table| table.columns.iter().find(|column| column.id == id)).map_or("?", |c| &c.name);
    let qualified = match owner.and_then(|table| table.name.as_deref()) {
        Some(table) => format!("{table}.{name}"),
        None => name.to_string(),
    };
    let message =
        format!("column \"{qualified}\" must appear in the GROUP BY clause or be used in an aggregate function");
    SqlError::new(SqlState::GROUPING_ERROR, message).at(position.get())
}
