//! The operators and functions of ranges and multiranges. Both are handled as sorted lists of disjoint ranges.

use super::arguments::text_arg;
use super::entry::{Accumulator, Call, Entry, Rows};
use crate::context::EvalContext;
use crate::datum::range::{Bound, Range, normalize, ranges_of, value_of_ranges};
use crate::datum::{Type, TypeKind, Value};
use crate::error::{Result, SqlError, SqlState};

fn operands(a: &[Value], call: &Call<'_>) -> [Vec<Range>; 2] {
    [0, 1].map(|at| ranges_of(&a[at], &call.types[at]))
}

/// Returns the ranges of all arguments together.
fn union(a: &[Value], call: &Call<'_>) -> Vec<Range> {
    normalize(a.iter().zip(call.types).flat_map(|(value, ty)| ranges_of(value, ty)).collect())
}

fn intersection(mut left: &[Range], mut right: &[Range]) -> Vec<Range> {
    let mut shared = Vec::new();
    while let ([a, ..], [b, ..]) = (left, right) {
        shared.extend(Range::between((&b.lower).max(&a.lower), (&a.upper).min(&b.upper)));
        if a.upper <= b.upper { left = &left[1..] } else { right = &right[1..] }
    }
    shared
}

fn difference(left: &[Range], right: &[Range]) -> Vec<Range> {
    let starts = [&Bound::BelowAll].into_iter().chain(right.iter().map(|range| &range.upper));
    let ends = right.iter().map(|range| &range.lower).chain([&Bound::AboveAll]);
    let gaps: Vec<Range> = starts.zip(ends).filter_map(|(start, end)| Range::between(start, end)).collect();
    intersection(left, &gaps)
}

/// Returns the smallest range that contains all of these.
fn hull(ranges: &[Range]) -> Option<Range> {
    Range::between(&ranges.first()?.lower, &ranges.last()?.upper)
}

fn result(ranges: &[Range], operation: &str, call: &Call<'_>) -> Result<Value> {
    if ranges.len() > 1 && matches!(call.result.kind(), Some(TypeKind::Range(_))) {
        return Err(SqlError::new(
            SqlState::DATA_EXCEPTION,
            format!("result of range {operation} would not be contiguous"),
        ));
    }
    Ok(value_of_ranges(ranges, call.result))
}

fn subtract(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [left, right] = operands(a, call);
    result(&difference(&left, &right), "difference", call)
}

fn intersect(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [left, right] = operands(a, call);
    Ok(value_of_ranges(&intersection(&left, &right), call.result))
}

fn test(a: &[Value], call: &Call<'_>, holds: fn(&[Range], &[Range]) -> bool) -> Result<Value> {
    let [left, right] = operands(a, call);
    Ok(Value::Bool(holds(&left, &right)))
}

fn contains(a: &[Value], call: &Call<'_>) -> Result<Value> {
    test(a, call, |outer, inner| difference(inner, outer).is_empty())
}

fn is_contained(a: &[Value], call: &Call<'_>) -> Result<Value> {
    test(a, call, |inner, outer| difference(inner, outer).is_empty())
}

/// Compares the outermost bounds of both operands. The result is false if one is empty.
fn position(a: &[Value], call: &Call<'_>, holds: fn(Range, Range) -> bool) -> Result<Value> {
    let [left, right] = operands(a, call);
    Ok(Value::Bool(hull(&left).zip(hull(&right)).is_some_and(|(left, right)| holds(left, right))))
}

fn bound(a: &[Value], call: &Call<'_>, pick: fn(Range) -> Bound) -> Result<Value> {
    Ok(hull(&union(a, call)).map_or(Value::Null, |range| pick(range).value().clone()))
}

fn property(a: &[Value], call: &Call<'_>, holds: fn(&Range) -> bool) -> Result<Value> {
    Ok(Value::Bool(hull(&union(a, call)).as_ref().is_some_and(holds)))
}

fn merge(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(value_of_ranges(hull(&union(a, call)).as_slice(), call.result))
}

fn make_range(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a.get(2).is_some_and(Value::is_null) {
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, "range constructor flags argument must not be null"));
    }
    let &[open @ (b'[' | b'('), close @ (b']' | b')')] = a.get(2).map_or("[)", text_arg).as_bytes() else {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid range bound flags")
            .with_hint("Use \"[]\", \"[)\", \"(]\" or \"()\"."));
    };
    let range = Range::new(Bound::lower(a[0].clone(), open == b'['), Bound::upper(a[1].clone(), close == b']'))?;
    Ok(value_of_ranges(range.as_slice(), call.result))
}

fn make_multirange(a: &[Value], call: &Call<'_>) -> Result<Value> {
    match a {
        [Value::Null] => Ok(Value::Null),
        _ if a.iter().any(Value::is_null) => {
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "multirange values cannot contain null members"))
        }
        _ => Ok(value_of_ranges(&union(a, call), call.result)),
    }
}

fn unnest(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let ty = call.result.clone();
    Ok(Box::new(union(a, call).into_iter().map(move |range| Ok(value_of_ranges(&[range], &ty)))))
}

/// Accumulator for `range_agg` and `range_intersect_agg`.
struct RangeAgg {
    intersects: bool,
    so_far: Option<Vec<Range>>,
    input: Type,
    result: Type,
}

impl Accumulator for RangeAgg {
    fn keeps_rows(&self) -> bool {
        matches!(self.result.kind(), Some(TypeKind::Multirange(_)))
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        let ranges = ranges_of(&arguments[0], &self.input);
        match &mut self.so_far {
            _ if arguments[0].is_null() => {}
            Some(so_far) if self.intersects => *so_far = intersection(so_far, &ranges),
            so_far => so_far.get_or_insert_default().extend(ranges),
        }
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        self.so_far = self.so_far.take().map(normalize);
        self.so_far.as_ref().map_or(Value::Null, |ranges| value_of_ranges(ranges, &self.result)).bounded()
    }
}

fn accumulator<const INTERSECTS: bool>(arguments: &[Type], result: &Type) -> Box<dyn Accumulator> {
    Box::new(RangeAgg { intersects: INTERSECTS, so_far: None, input: arguments[0].clone(), result: result.clone() })
}

macro_rules! functions {
    (each of $($any:literal)*; constructors $($prefix:literal of $subtype:literal),*) => {
        &[
            $(
                Entry::scalar("lower", $any, "anyelement", |a, call| bound(a, call, |range| range.lower)),
                Entry::scalar("upper", $any, "anyelement", |a, call| bound(a, call, |range| range.upper)),
                Entry::scalar("isempty", $any, "bool", |a, call| Ok(Value::Bool(union(a, call).is_empty()))),
                Entry::scalar("lower_inc", $any, "bool", |a, call| property(a, call, Range::includes_lower)),
                Entry::scalar("upper_inc", $any, "bool", |a, call| property(a, call, Range::includes_upper)),
                Entry::scalar("lower_inf", $any, "bool", |a, call| property(a, call, |it| it.lower == Bound::BelowAll)),
                Entry::scalar("upper_inf", $any, "bool", |a, call| property(a, call, |it| it.upper == Bound::AboveAll)),
                Entry::aggregate("range_agg", $any, "anymultirange", accumulator::<false>),
                Entry::aggregate("range_intersect_agg", $any, $any, accumulator::<true>),
            )*
            $(
                constructor(concat!($prefix, "range"), concat!($subtype, " ", $subtype), make_range),
                constructor(concat!($prefix, "range"), concat!($subtype, " ", $subtype, " text"), make_range),
                constructor(concat!($prefix, "multirange"), "", make_multirange),
                constructor(concat!($prefix, "multirange"), concat!("variadic ", $prefix, "range"), make_multirange),
            )*
            Entry::scalar("multirange", "anyrange", "anymultirange", make_multirange),
            Entry::scalar("range_merge", "anyrange anyrange", "anyrange", merge),
            Entry::scalar("range_merge", "anymultirange", "anyrange", merge),
            Entry::set_returning("unnest", "anymultirange", "anyrange", unnest),
        ]
    };
}

const fn constructor(ty: &'static str, arguments: &'static str, body: super::entry::ScalarFn) -> Entry {
    Entry::scalar(ty, arguments, ty, body).non_strict()
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = functions! {
    each of "anyrange" "anymultirange";
    constructors "int4" of "int4", "int8" of "int8", "num" of "numeric", "ts" of "timestamp", "tstz" of "timestamptz",
        "date" of "date"
};

macro_rules! operators {
    (each of $($any:literal)*; pairs $($pair:literal)*) => {
        &[
            $(
                Entry::scalar("+", concat!($any, " ", $any), $any, |a, call| result(&union(a, call), "union", call)),
                Entry::scalar("-", concat!($any, " ", $any), $any, subtract),
                Entry::scalar("*", concat!($any, " ", $any), $any, intersect),
                Entry::scalar("@>", concat!($any, " anyelement"), "bool", contains),
                Entry::scalar("<@", concat!("anyelement ", $any), "bool", is_contained),
            )*
            $(
                Entry::scalar("@>", $pair, "bool", contains),
                Entry::scalar("<@", $pair, "bool", is_contained),
                Entry::scalar("&&", $pair, "bool", |a, call| test(a, call, |a, b| !intersection(a, b).is_empty())),
                Entry::scalar("<<", $pair, "bool", |a, call| position(a, call, |a, b| a.upper <= b.lower)),
                Entry::scalar(">>", $pair, "bool", |a, call| position(a, call, |a, b| a.lower >= b.upper)),
                Entry::scalar("&<", $pair, "bool", |a, call| position(a, call, |a, b| a.upper <= b.upper)),
                Entry::scalar("&>", $pair, "bool", |a, call| position(a, call, |a, b| a.lower >= b.lower)),
                Entry::scalar("-|-", $pair, "bool", |a, call| {
                    position(a, call, |a, b| a.upper == b.lower || b.upper == a.lower)
                }),
            )*
        ]
    };
}

pub(super) const VERSION_7_OPERATORS: &[Entry] = operators! {
    each of "anyrange" "anymultirange";
    pairs "anyrange anyrange" "anyrange anymultirange" "anymultirange anyrange" "anymultirange anymultirange"
};
