//! Binds window function calls and the WINDOW clause.

use rockpool_parser::name::case_fold_ident;
use rockpool_plan::{
    Expr, FrameBound, FrameExclusion, FrameUnits, Plan, Position, SortKey, Window, WindowBuiltin, WindowCall,
    WindowFrame, WindowFunction,
};
use rockpool_types::func::{FunctionKind, function_kind};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, can_cast, common_type};
use sqlparser::ast::{self, WindowFrameBound, WindowFrameUnits};

use super::call::CallParts;
use super::{Aggregates, Binder};

/// Maximum number of windows with different keys in one SELECT. Each uses stack space during execution.
const WINDOWS_MAX: usize = 32;
/// The parser passes a frame's EXCLUDE clause as one of these names at the start of PARTITION BY.
const EXCLUSION_MARKERS: [(&str, FrameExclusion); 3] = [
    ("\0current row", FrameExclusion::CurrentRow),
    ("\0group", FrameExclusion::Group),
    ("\0ties", FrameExclusion::Ties),
];

/// The window function calls found so far, or the name of the clause that forbids them.
pub(super) enum WindowCalls {
    Allowed(Windows),
    Refused(&'static str),
}

/// The windows of one SELECT.
#[derive(Default)]
pub(super) struct Windows {
    named: std::collections::BTreeMap<String, WindowDefinition>,
    pub(super) used: Vec<Window>,
}

#[derive(Clone, Default)]
struct WindowDefinition {
    partition: Vec<Expr>,
    order: Vec<SortKey>,
    frame: Option<WindowFrame>,
}

fn windowing_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::WINDOWING_ERROR, message.into())
}

impl Binder<'_> {
    /// Binds a WINDOW clause, and allows window functions from here on.
    pub(super) fn bind_named_windows(&mut self, definitions: &[ast::NamedWindowDefinition]) -> Result<()> {
        let mut windows = Windows::default();
        for ast::NamedWindowDefinition(ident, definition) in definitions {
            let (name, pos) = (case_fold_ident(ident), self.ident_position(ident));
            if windows.named.contains_key(&name) {
                return Err(windowing_error(format!("window \"{name}\" is already defined")).at(pos));
            }
            let ast::NamedWindowExpr::WindowSpec(spec) = definition else {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "a window definition needs parentheses").at(pos));
            };
            let definition = self.bind_window_definition(spec, &windows).map_err(|error| error.at(pos))?;
            windows.named.insert(name, definition);
        }
        self.windows = WindowCalls::Allowed(windows);
        Ok(())
    }

    pub(super) fn bind_window_call(
        &mut self,
        call: &CallParts<'_>,
        over: &ast::WindowType,
        pos: Position,
    ) -> Result<Expr> {
        let refused =
            |clause: &str| Err(windowing_error(format!("window functions are not allowed in {clause}")).at(pos.get()));
        match self.aggregates {
            Aggregates::Refused("") => {
                let message = "aggregate function calls cannot contain window function calls";
                return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(pos.get()));
            }
            Aggregates::Refused(clause) => return refused(clause),
            Aggregates::Allowed(_) => {}
        }
        let mut windows =
            match std::mem::replace(&mut self.windows, WindowCalls::Refused("the arguments of window functions")) {
                WindowCalls::Allowed(windows) => windows,
                WindowCalls::Refused(clause) => {
                    self.windows = WindowCalls::Refused(clause);
                    return refused(clause);
                }
            };
        let bound = self
            .without_set_functions("window functions", |binder| binder.add_window_call(call, over, &mut windows, pos));
        self.windows = WindowCalls::Allowed(windows);
        bound.map_err(|error| error.at(pos.get()))
    }

    fn add_window_call(
        &mut self,
        call: &CallParts<'_>,
        over: &ast::WindowType,
        windows: &mut Windows,
        pos: Position,
    ) -> Result<Expr> {
        let (function, ty) = self.bind_window_function(call, pos)?;
        let WindowDefinition { partition, order, frame } = match over {
            ast::WindowType::NamedWindow(name) => self.copy_named_window(name, windows)?,
            ast::WindowType::WindowSpec(spec) => self.bind_window_definition(spec, windows)?,
        };
        let call = WindowCall { function, frame: frame.unwrap_or_default() };
        let mut window = Window { partition, order, calls: vec![] };
        let known = windows.used.iter_mut().find(|known| has_same_keys(known, &window));
        // Equal calls share a column, so that ORDER BY can repeat a call from the list of a SELECT DISTINCT.
        if let Some((id, _)) = known.iter().flat_map(|known| &known.calls).find(|(_, other)| is_same_call(other, &call))
        {
            return Ok(Expr::column(*id, ty));
        }
        let id = self.new_column_id();
        self.note_collation(id, call.exprs());
        self.remember_fields(
            id,
            call.exprs().first().filter(|_| ty == Type::Record).and_then(|value| self.fields_of(value)),
        );
        match known {
            Some(known) => known.calls.push((id, call)),
            None => {
                window.calls.push((id, call));
                windows.used.push(window);
            }
        }
        if windows.used.len() > WINDOWS_MAX {
            let message = format!("a SELECT may have at most {WINDOWS_MAX} windows with different keys");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        Ok(Expr::column(id, ty))
    }

    fn bind_window_function(&mut self, call: &CallParts<'_>, pos: Position) -> Result<(WindowFunction, Type)> {
        let name = &call.name;
        if call.distinct || !call.order.is_empty() {
            return Err(SqlError::unsupported("DISTINCT or ORDER BY in the arguments of a window function"));
        }
        if let Some(builtin) = WindowBuiltin::by_name(name) {
            if call.filter.is_some() {
                return Err(SqlError::unsupported("FILTER for a window function that is not an aggregate"));
            }
            let args = call.args.iter().map(|arg| self.bind_expr(arg)).collect::<Result<Vec<_>>>()?;
            let types: Vec<Type> = args.iter().map(Expr::ty).collect();
            let Some((wanted, result)) = builtin_signature(builtin, &types) else {
                let types: Vec<String> = types.iter().map(ToString::to_string).collect();
                let message = format!("function {name}({}) does not exist", types.join(", "));
                return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
            };
            let args = args.into_iter().zip(&wanted).map(|(arg, ty)| self.coerce(arg, ty, CastContext::Implicit, pos));
            return Ok((WindowFunction::Builtin(builtin, args.collect::<Result<_>>()?), result));
        }
        super::ordered_set::reject_missing_clause(call)?;
        if function_kind(name).is_some_and(|kind| kind != FunctionKind::Aggregate) {
            let message = format!("OVER specified, but {name} is not a window function nor an aggregate function");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let aggregate = self.bind_aggregate_call(call, pos)?;
        let ty = aggregate.function.result.clone();
        Ok((WindowFunction::Aggregate(aggregate), ty))
    }

    fn copy_named_window(&self, ident: &ast::Ident, windows: &Windows) -> Result<WindowDefinition> {
        let name = case_fold_ident(ident);
        let Some(definition) = windows.named.get(&name) else {
            let message = format!("window \"{name}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(self.ident_position(ident)));
        };
        let keys = definition.partition.iter().chain(definition.order.iter().map(|key| &key.expr));
        let frame =
            definition.frame.iter().flat_map(|frame| frame.start.offset().into_iter().chain(frame.end.offset()));
        keys.chain(frame).try_for_each(|expr| self.charge_expr_memory(expr))?;
        Ok(definition.clone())
    }

    fn bind_window_definition(&mut self, spec: &ast::WindowSpec, windows: &Windows) -> Result<WindowDefinition> {
        let exclusion = match spec.partition_by.first() {
            Some(ast::Expr::Identifier(first)) => EXCLUSION_MARKERS.iter().find(|(marker, _)| first.value == *marker),
            _ => None,
        };
        let exclusion = exclusion.map(|(_, exclusion)| *exclusion);
        let partition = &spec.partition_by[usize::from(exclusion.is_some())..];
        let mut definition = WindowDefinition::default();
        if let Some(ident) = &spec.window_name {
            definition = self.copy_named_window(ident, windows)?;
            let name = case_fold_ident(ident);
            if !partition.is_empty() {
                return Err(windowing_error(format!("cannot override PARTITION BY clause of window \"{name}\"")));
            }
            if !spec.order_by.is_empty() && !definition.order.is_empty() {
                return Err(windowing_error(format!("cannot override ORDER BY clause of window \"{name}\"")));
            }
            if definition.frame.is_some() {
                return Err(windowing_error(format!("cannot copy window \"{name}\" because it has a frame clause")));
            }
        }
        self.without_set_functions("window definitions", |binder| {
            for key in partition {
                definition.partition.push(binder.bind_grouping_key(key)?);
            }
            for key in &spec.order_by {
                let expr = binder.bind_defaulting_to_text(&key.expr)?;
                definition.order.push(binder.sort_key(expr, key)?);
            }
            definition.frame = match (&spec.window_frame, exclusion) {
                (Some(frame), _) => Some(binder.bind_frame(frame, exclusion, &definition.order)?),
                (None, Some(_)) => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "EXCLUDE needs a frame clause")),
                (None, None) => None,
            };
            Ok(definition)
        })
    }

    fn bind_frame(
        &mut self,
        frame: &ast::WindowFrame,
        exclusion: Option<FrameExclusion>,
        order: &[SortKey],
    ) -> Result<WindowFrame> {
        use WindowFrameBound::{CurrentRow, Following, Preceding};
        let (start, end) = (&frame.start_bound, frame.end_bound.as_ref().unwrap_or(&CurrentRow));
        match (start, end) {
            (Following(None), _) => return Err(windowing_error("frame start cannot be UNBOUNDED FOLLOWING")),
            (_, Preceding(None)) => return Err(windowing_error("frame end cannot be UNBOUNDED PRECEDING")),
            (CurrentRow, Preceding(_)) => {
                return Err(windowing_error("frame starting from current row cannot have preceding rows"));
            }
            (Following(_), Preceding(_) | CurrentRow) => {
                return Err(windowing_error("frame starting from following row cannot have preceding rows"));
            }
            _ => {}
        }
        let units = match frame.units {
            WindowFrameUnits::Rows => FrameUnits::Rows,
            WindowFrameUnits::Range => FrameUnits::Range,
            WindowFrameUnits::Groups if order.is_empty() => {
                return Err(windowing_error("GROUPS mode requires an ORDER BY clause"));
            }
            WindowFrameUnits::Groups => FrameUnits::Groups,
        };
        let has_offset = [start, end].iter().any(|bound| matches!(bound, Preceding(Some(_)) | Following(Some(_))));
        let (range_key, offset_type) = match (units, order) {
            (FrameUnits::Range, [key]) if has_offset => {
                let (key_type, offset_type) = range_types(key.expr.ty().without_domain())?;
                (
                    Some(self.coerce(key.expr.clone(), &key_type, CastContext::Implicit, Position::default())?),
                    offset_type,
                )
            }
            (FrameUnits::Range, _) if has_offset => {
                return Err(windowing_error(
                    "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column",
                ));
            }
            _ => (None, Type::Int8),
        };
        let (start, end) =
            (self.bind_frame_bound(start, units, &offset_type)?, self.bind_frame_bound(end, units, &offset_type)?);
        Ok(WindowFrame { units, start, end, exclusion: exclusion.unwrap_or(FrameExclusion::NoOthers), range_key })
    }

    fn bind_frame_bound(&mut self, bound: &WindowFrameBound, units: FrameUnits, ty: &Type) -> Result<FrameBound> {
        let (ast, preceding) = match bound {
            WindowFrameBound::CurrentRow => return Ok(FrameBound::CurrentRow),
            WindowFrameBound::Preceding(None) | WindowFrameBound::Following(None) => return Ok(FrameBound::Unbounded),
            WindowFrameBound::Preceding(Some(offset)) => (offset.as_ref(), true),
            WindowFrameBound::Following(Some(offset)) => (offset.as_ref(), false),
        };
        // `sqlparser` takes every quoted offset for an interval.
        let ast = match ast {
            ast::Expr::Interval(interval) if interval.leading_field.is_none() && !matches!(ty, Type::Interval(_)) => {
                &interval.value
            }
            other => other,
        };
        let outer = std::mem::replace(&mut self.aggregates, Aggregates::Refused("a window frame"));
        let offset = self.bind_expr(ast);
        self.aggregates = outer;
        let (offset, pos) = (offset?, self.expr_position(ast));
        if self
            .scopes
            .last()
            .is_some_and(|scope| offset.referenced_columns().iter().any(|id| scope.contains_column(*id)))
        {
            let message = "the offset of a window frame must not contain variables";
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(pos.get()));
        }
        let given = offset.ty();
        let converts = |context| given == Type::Unknown || can_cast(&given, ty, context);
        if units == FrameUnits::Range && !converts(CastContext::Implicit) {
            return Err(
                SqlError::unsupported(format!("RANGE with an offset of type {given} for this column")).at(pos.get())
            );
        }
        if !converts(CastContext::Assignment) {
            let message = format!("the offset of a window frame must be type bigint, not type {given}");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(pos.get()));
        }
        Ok(FrameBound::Offset { offset: self.coerce(offset, ty, CastContext::Assignment, pos)?, preceding })
    }
}

/// Returns the types in which a RANGE frame takes its sort key and its offsets.
fn range_types(key: &Type) -> Result<(Type, Type)> {
    Ok(match key.base() {
        Type::Int2 | Type::Int4 | Type::Int8 => (Type::Int8, Type::Int8),
        Type::Float4 | Type::Float8 => (Type::Float8, Type::Float8),
        Type::Numeric(_) => (Type::Numeric(None), Type::Numeric(None)),
        Type::Date => (Type::Timestamp(None), Type::Interval(None)),
        ty @ (Type::Timestamp(_) | Type::Timestamptz(_) | Type::Time(_) | Type::Interval(_)) => {
            (ty, Type::Interval(None))
        }
        other => return Err(SqlError::unsupported(format!("RANGE with an offset for a column of type {other}"))),
    })
}

/// Returns the parameter types and the result type of a window function, if it takes such arguments.
fn builtin_signature(builtin: WindowBuiltin, given: &[Type]) -> Option<(Vec<Type>, Type)> {
    use WindowBuiltin::{FirstValue, Lag, LastValue, Lead, NthValue, Ntile, Rank, RowNumber};
    let is_integer = |ty: &Type| *ty == Type::Unknown || can_cast(ty, &Type::Int4, CastContext::Implicit);
    // Values of `char(n)` get their padding from the type, so it keeps its length.
    let without_modifier = |ty: Type| if matches!(ty, Type::Char(_)) { ty } else { ty.base() };
    let value_type = |types: &[Type]| common_type(types, "lag").ok().map(without_modifier);
    let (value, count) = match (builtin, given) {
        (RowNumber, []) => return Some((vec![], Type::Int8)),
        (Rank(ranking), []) => return Some((vec![], ranking.result_type())),
        (Ntile, [buckets]) if is_integer(buckets) => (Type::Int4, 1),
        (Lag | Lead | FirstValue | LastValue, [_]) => (value_type(given)?, 1),
        (Lag | Lead | NthValue, [_, number]) if is_integer(number) => (value_type(&given[..1])?, 2),
        (Lag | Lead, [value, number, default]) if is_integer(number) => {
            (value_type(&[value.clone(), default.clone()])?, 3)
        }
        _ => return None,
    };
    Some(([value.clone(), Type::Int4, value.clone()][..count].to_vec(), value))
}

fn are_all_equal(a: &[&Expr], b: &[&Expr]) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.is_structurally_equal(b))
}

fn window_keys(window: &Window) -> Vec<&Expr> {
    window.partition.iter().chain(window.order.iter().map(|key| &key.expr)).collect()
}

fn has_same_keys(a: &Window, b: &Window) -> bool {
    let direction = |key: &SortKey| (key.descending, key.nulls_first);
    a.order.iter().map(direction).eq(b.order.iter().map(direction)) && are_all_equal(&window_keys(a), &window_keys(b))
}

fn is_same_call(a: &WindowCall, b: &WindowCall) -> bool {
    let form = |call: &WindowCall| {
        let name = match &call.function {
            WindowFunction::Builtin(builtin, _) => builtin.name(),
            WindowFunction::Aggregate(aggregate) => aggregate.function.name,
        };
        let filtered = matches!(&call.function, WindowFunction::Aggregate(aggregate) if aggregate.filter.is_some());
        let bound = |bound: &FrameBound| {
            (std::mem::discriminant(bound), matches!(bound, FrameBound::Offset { preceding: true, .. }))
        };
        (name, filtered, call.frame.units, call.frame.exclusion, bound(&call.frame.start), bound(&call.frame.end))
    };
    form(a) == form(b) && are_all_equal(&a.exprs(), &b.exprs()) && !a.exprs().iter().any(|expr| expr.is_volatile())
}

/// Stacks the windows on a plan. As in PostgreSQL, the rows end up in the order of the keys that were written first.
pub(super) fn add_window_nodes(plan: Plan, windows: Vec<Window>) -> Plan {
    let all: Vec<&Expr> = windows.iter().flat_map(window_keys).collect();
    let number = |key: &Expr| all.iter().position(|other| other.is_structurally_equal(key));
    let ranks: Vec<Vec<_>> =
        windows.iter().map(|window| window_keys(window).into_iter().map(number).collect()).collect();
    let mut ranked: Vec<_> = ranks.into_iter().zip(windows).collect();
    ranked.sort_by(|a, b| b.0.cmp(&a.0));
    ranked.into_iter().fold(plan, |plan, (_, window)| Plan::Window { input: Box::new(plan), window: Box::new(window) })
}
