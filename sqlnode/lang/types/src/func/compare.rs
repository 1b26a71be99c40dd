//! Comparison operators, generated from one list for every ordered type.

use std::cmp::Ordering;

use super::entry::{Call, Function, Implementation, Parameter, ScalarFn, Volatility};
use crate::datum::{BaseType, Type, Value};
use crate::error::Result;

const OPERATORS: [(&str, ScalarFn); 7] = [
    ("=", |a, _| compare_values(a, Ordering::is_eq)),
    ("<>", |a, _| compare_values(a, Ordering::is_ne)),
    ("!=", |a, _| compare_values(a, Ordering::is_ne)),
    ("<", |a, _| compare_values(a, Ordering::is_lt)),
    ("<=", |a, _| compare_values(a, Ordering::is_le)),
    (">", |a, _| compare_values(a, Ordering::is_gt)),
    (">=", |a, _| compare_values(a, Ordering::is_ge)),
];

fn compare_values(arguments: &[Value], test: fn(Ordering) -> bool) -> Result<Value> {
    let order = match (&arguments[0], &arguments[1]) {
        (Value::Float4(a), b @ Value::Float8(_)) => Value::Float8(f64::from(*a)).cmp(b),
        (a @ Value::Float8(_), Value::Float4(b)) => a.cmp(&Value::Float8(f64::from(*b))),
        (a, b) => a.cmp(b),
    };
    Ok(Value::Bool(test(order)))
}

/// Compares records field by field. The first differing field decides. If a NULL comes before that field, the result of
/// `<`, `<=`, `>` or `>=` is NULL.
fn compare_records(arguments: &[Value], test: fn(Ordering) -> bool) -> Result<Value> {
    let (Value::Record(left), Value::Record(right)) = (&arguments[0], &arguments[1]) else { return Ok(Value::Null) };
    let equality = test(Ordering::Equal) != test(Ordering::Less) && test(Ordering::Less) == test(Ordering::Greater);
    let mut unknown = false;
    for ((_, a), (_, b)) in left.iter().zip(right.iter()) {
        if a.is_null() || b.is_null() {
            if !equality {
                return Ok(Value::Null);
            }
            unknown = true;
            continue;
        }
        let order = a.cmp(b);
        if order != Ordering::Equal {
            return Ok(Value::Bool(test(order)));
        }
    }
    Ok(if unknown { Value::Null } else { Value::Bool(test(left.len().cmp(&right.len()))) })
}

fn record_equal(a: &[Value], _: &Call<'_>) -> Result<Value> {
    compare_records(a, Ordering::is_eq)
}

fn record_not_equal(a: &[Value], _: &Call<'_>) -> Result<Value> {
    compare_records(a, Ordering::is_ne)
}

const RECORD_OPERATORS: [(&str, ScalarFn); 7] = [
    ("=", record_equal),
    ("<>", record_not_equal),
    ("!=", record_not_equal),
    ("<", |a, _| compare_records(a, Ordering::is_lt)),
    ("<=", |a, _| compare_records(a, Ordering::is_le)),
    (">", |a, _| compare_records(a, Ordering::is_gt)),
    (">=", |a, _| compare_records(a, Ordering::is_ge)),
];

/// Builds the comparison operators of every ordered type.
pub(super) fn comparison_operators() -> Vec<Function> {
    // A type that casts implicitly to another with the same representation needs no operators of its own.
    let shared = |ty: &Type| {
        matches!(ty, Type::Unknown | Type::Void | Type::Varchar(_) | Type::Json | Type::Record | Type::Cidr)
    };
    let own = |ty: &Type| !shared(ty) && *ty != Type::Jsonpath && (!ty.is_oid() || *ty == Type::Oid);
    let mut functions = Vec::new();
    let mut add = |left: Parameter, right: Parameter, table: &[(&'static str, ScalarFn)]| {
        for (name, body) in table {
            functions.push(Function {
                name,
                parameters: vec![left.clone(), right.clone()],
                variadic: None,
                result: Parameter::Exactly(Type::Bool),
                volatility: Volatility::Immutable,
                strict: true,
                body: Implementation::Scalar(*body),
                since_version: match &left {
                    Parameter::Exactly(ty) if ty.needs_version_7() => 7,
                    Parameter::Exactly(ty) if ty.needs_version_6() => 6,
                    _ => 0,
                },
            });
        }
    };
    let is_ordered = |base: BaseType| !matches!(base, BaseType::Point | BaseType::Regrole);
    for ty in Type::all().filter(own).filter(|ty| ty.kind().is_none() || ty.base_type().is_some_and(is_ordered)) {
        add(Parameter::Exactly(ty.clone()), Parameter::Exactly(ty), &OPERATORS);
    }
    add(Parameter::Exactly(Type::Float4), Parameter::Exactly(Type::Float8), &OPERATORS);
    add(Parameter::Exactly(Type::Float8), Parameter::Exactly(Type::Float4), &OPERATORS);
    // Add operators between `name` and `text`. Without them, long text would be truncated to a `name` before the
    // comparison.
    add(Parameter::Exactly(Type::Name), Parameter::Exactly(Type::Text), &OPERATORS);
    add(Parameter::Exactly(Type::Text), Parameter::Exactly(Type::Name), &OPERATORS);
    for any in [Parameter::AnyArray, Parameter::AnyEnum, Parameter::AnyRange, Parameter::AnyMultirange] {
        add(any.clone(), any, &OPERATORS);
    }
    add(Parameter::Exactly(Type::Record), Parameter::Exactly(Type::Record), &RECORD_OPERATORS);
    functions
}
