//! Aggregate functions. All ignore NULLs, except `count(*)` and those that collect their inputs into an array or JSON.

use num_bigint::BigInt;

use super::arguments::{
    bool_arg, bytes_arg, check_result_size, float_arg, int_arg, interval_arg, numeric_arg, overflow_error, text_arg,
};
use super::arithmetic::checked_float;
use super::convert::{to_json, to_json_key};
use super::entry::{Accumulator, Entry};
use crate::context::EvalContext;
use crate::datum::{ARRAY_DIMENSIONS_MAX, Array, Interval, Json, Numeric, Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// Accumulator for `count`: counts all rows, or the rows with a non-NULL argument.
#[derive(Clone)]
struct Count(i64);

impl Accumulator for Count {
    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        if arguments.first().is_none_or(|value| !value.is_null()) {
            self.0 += 1;
        }
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(Value::Int8(self.0))
    }
}

/// The running total of a sum, in a representation that suits the input type.
#[derive(Clone)]
enum RunningTotal {
    Integer(i128),
    Float(f64),
    Numeric(Numeric),
    Interval(Interval),
}

/// Accumulator for `sum` and `avg`.
#[derive(Clone)]
struct Sum {
    total: RunningTotal,
    count: i64,
    average: bool,
    result: Type,
}

impl Sum {
    fn new_accumulator(arguments: &[Type], result: &Type, average: bool) -> Box<dyn Accumulator> {
        let total = match arguments.first() {
            Some(Type::Int2 | Type::Int4 | Type::Int8) => RunningTotal::Integer(0),
            Some(Type::Float4 | Type::Float8) => RunningTotal::Float(0.0),
            Some(Type::Interval(_)) => RunningTotal::Interval(Interval::default()),
            _ => RunningTotal::Numeric(Numeric::zero()),
        };
        Box::new(Sum { total, count: 0, average, result: result.clone() })
    }
}

impl Accumulator for Sum {
    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        let value = &arguments[0];
        if value.is_null() {
            return Ok(());
        }
        self.count += 1;
        match &mut self.total {
            RunningTotal::Integer(total) => *total += i128::from(int_arg(value)),
            RunningTotal::Float(total) => {
                let (before, value) = (*total, float_arg(value));
                let sum = if self.result == Type::Float4 { f64::from((before + value) as f32) } else { before + value };
                *total = checked_float(sum, &[before, value], true)?;
            }
            RunningTotal::Numeric(total) => *total = total.add(&numeric_arg(value))?,
            RunningTotal::Interval(total) => {
                *total = super::datetime::interval_sum(total, &interval_arg(value))?;
            }
        }
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        if self.count == 0 {
            return Ok(Value::Null);
        }
        let whole = |total: i128| Numeric::new(BigInt::from(total), 0);
        Ok(match &self.total {
            RunningTotal::Integer(total) if self.average => {
                Value::Numeric(whole(*total)?.divide(&Numeric::from(self.count))?)
            }
            RunningTotal::Integer(total) if self.result == Type::Int8 => {
                Value::Int8(i64::try_from(*total).map_err(|_| overflow_error("bigint"))?)
            }
            RunningTotal::Integer(total) => Value::Numeric(whole(*total)?),
            RunningTotal::Float(total) if self.average => Value::Float8(total / self.count as f64),
            RunningTotal::Float(total) if self.result == Type::Float4 => Value::Float4(*total as f32),
            RunningTotal::Float(total) => Value::Float8(*total),
            RunningTotal::Numeric(total) if self.average => Value::Numeric(total.divide(&Numeric::from(self.count))?),
            RunningTotal::Numeric(total) => Value::Numeric(total.clone()),
            RunningTotal::Interval(total) if self.average => {
                Value::Interval(super::datetime::interval_quotient(total, self.count as f64)?)
            }
            RunningTotal::Interval(total) => Value::Interval(*total),
        })
    }
}

/// Accumulator for `min` and `max`.
#[derive(Clone)]
struct MinMax {
    best: Value,
    largest: bool,
}

impl Accumulator for MinMax {
    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        let value = &arguments[0];
        let better = self.best.is_null() || if self.largest { *value > self.best } else { *value < self.best };
        if !value.is_null() && better {
            self.best = value.clone();
        }
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(self.best.clone())
    }
}

/// Accumulator for `bool_and` and `bool_or`.
#[derive(Clone)]
struct BoolAgg {
    so_far: Option<bool>,
    any: bool,
}

impl Accumulator for BoolAgg {
    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        if !arguments[0].is_null() {
            let value = bool_arg(&arguments[0]);
            self.so_far = Some(match self.so_far {
                None => value,
                Some(before) if self.any => before || value,
                Some(before) => before && value,
            });
        }
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(self.so_far.map_or(Value::Null, Value::Bool))
    }
}

/// Accumulator for `bit_and`, `bit_or` and `bit_xor`.
#[derive(Clone)]
struct BitAgg {
    so_far: Option<Value>,
    join: fn(i64, i64) -> i64,
}

impl Accumulator for BitAgg {
    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        let value = &arguments[0];
        if !value.is_null() {
            let bits =
                self.so_far.as_ref().map_or(int_arg(value), |so_far| (self.join)(int_arg(so_far), int_arg(value)));
            // A bitwise result always fits the width of its inputs, so these casts are lossless.
            self.so_far = Some(match value {
                Value::Int2(_) => Value::Int2(bits as i16),
                Value::Int4(_) => Value::Int4(bits as i32),
                _ => Value::Int8(bits),
            });
        }
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(self.so_far.clone().unwrap_or(Value::Null))
    }
}

/// Accumulator for `string_agg` on text. Each value after the first is preceded by its own row's delimiter.
struct StringAgg(Option<String>);

impl Accumulator for StringAgg {
    fn keeps_rows(&self) -> bool {
        true
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        if arguments[0].is_null() {
            return Ok(());
        }
        match &mut self.0 {
            None => self.0 = Some(text_arg(&arguments[0]).to_string()),
            Some(so_far) => {
                so_far.push_str(text_arg(&arguments[1]));
                so_far.push_str(text_arg(&arguments[0]));
                check_result_size(so_far.len())?;
            }
        }
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(self.0.as_ref().map_or(Value::Null, Value::text))
    }
}

/// Accumulator for `string_agg` on bytea.
struct BytesAgg(Option<Vec<u8>>);

impl Accumulator for BytesAgg {
    fn keeps_rows(&self) -> bool {
        true
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        if arguments[0].is_null() {
            return Ok(());
        }
        match &mut self.0 {
            None => self.0 = Some(bytes_arg(&arguments[0]).to_vec()),
            Some(so_far) => {
                so_far.extend(bytes_arg(&arguments[1]));
                so_far.extend(bytes_arg(&arguments[0]));
                check_result_size(so_far.len())?;
            }
        }
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(self.0.as_ref().map_or(Value::Null, Value::bytes))
    }
}

/// Accumulator for `array_agg`, including NULLs. Array inputs produce an array with one more dimension.
struct ArrayAgg {
    values: Vec<Value>,
    element: Type,
    /// True if the inputs are themselves arrays.
    arrays: bool,
}

impl Accumulator for ArrayAgg {
    fn keeps_rows(&self) -> bool {
        true
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        check_result_size(self.values.len().saturating_mul(std::mem::size_of::<Value>()))?;
        self.values.push(arguments[0].clone());
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        if self.values.is_empty() {
            return Ok(Value::Null);
        }
        if self.arrays {
            stack_arrays(self.element.clone(), &self.values)
        } else {
            Ok(Value::array(self.element.clone(), self.values.clone()))
        }
    }
}

/// Stacks arrays of the same shape into an array with one more dimension.
pub fn stack_arrays(element: Type, values: &[Value]) -> Result<Value> {
    let error = |message: &str| Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    let mut dimensions = vec![(values.len(), 1)];
    let mut flat = Vec::new();
    for (i, value) in values.iter().enumerate() {
        let Value::Array(array) = value else {
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "cannot accumulate null arrays"));
        };
        if array.dimensions.is_empty() {
            return error("cannot accumulate empty arrays");
        }
        if i == 0 {
            dimensions.extend(&array.dimensions);
        } else if array.dimensions != dimensions[1..] {
            return error("cannot accumulate arrays of different dimensionality");
        }
        flat.extend(array.values.iter().cloned());
    }
    if values.is_empty() {
        return Ok(Value::array(element, flat));
    }
    if dimensions.len() > ARRAY_DIMENSIONS_MAX {
        let message = format!("number of array dimensions exceeds the maximum allowed ({ARRAY_DIMENSIONS_MAX})");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(Value::Array(std::sync::Arc::new(Array { element, dimensions, values: flat })))
}

/// Accumulator for `jsonb_agg`.
struct JsonArrayAgg {
    values: Vec<Json>,
    ty: Type,
    empty: bool,
}

impl Accumulator for JsonArrayAgg {
    fn keeps_rows(&self) -> bool {
        true
    }

    fn update(&mut self, arguments: &[Value], context: &EvalContext<'_>) -> Result<()> {
        self.empty = false;
        check_result_size(self.values.len().saturating_mul(std::mem::size_of::<Json>()))?;
        self.values.push(to_json(&arguments[0], &self.ty, context)?);
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(if self.empty { Value::Null } else { Value::json(Json::Array(self.values.clone())) })
    }
}

/// Accumulator for `jsonb_object_agg`.
struct JsonObjectAgg {
    pairs: Vec<(String, Json)>,
    types: Vec<Type>,
}

impl Accumulator for JsonObjectAgg {
    fn keeps_rows(&self) -> bool {
        true
    }

    fn update(&mut self, arguments: &[Value], context: &EvalContext<'_>) -> Result<()> {
        if arguments[0].is_null() {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "field name must not be null"));
        }
        check_result_size(self.pairs.len() * 64)?;
        let key = to_json_key(&arguments[0], &self.types[0], context)?;
        self.pairs.push((key, to_json(&arguments[1], &self.types[1], context)?));
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(if self.pairs.is_empty() { Value::Null } else { Value::json(Json::object(self.pairs.clone())) })
    }
}

/// Selects variance or standard deviation, and population (n) or sample (n - 1).
#[derive(Clone, Copy)]
struct VarianceKind {
    root: bool,
    population: bool,
}

/// Accumulator for the variance and standard deviation of exact numbers, using sums of values and squares.
#[derive(Clone)]
struct ExactVariance {
    which: VarianceKind,
    count: i64,
    sum: Numeric,
    squares: Numeric,
}

impl Accumulator for ExactVariance {
    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        if arguments[0].is_null() {
            return Ok(());
        }
        let value = numeric_arg(&arguments[0]);
        self.count += 1;
        self.squares = self.squares.add(&value.multiply(&value)?)?;
        self.sum = self.sum.add(&value)?;
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        let divisor = if self.which.population { self.count } else { self.count - 1 };
        if divisor <= 0 {
            return Ok(Value::Null);
        }
        let count = Numeric::from(self.count);
        let above = count.multiply(&self.squares)?.subtract(&self.sum.multiply(&self.sum)?)?;
        if above.signum() <= 0 && !above.is_nan() {
            return Ok(Value::Numeric(Numeric::zero()));
        }
        let variance = above.divide(&count.multiply(&Numeric::from(divisor))?)?;
        Ok(Value::Numeric(if self.which.root { variance.sqrt_to(variance.scale())? } else { variance }))
    }
}

/// Accumulator for the variance and standard deviation of floats. Uses the Youngs-Cramer algorithm to avoid
/// cancellation.
#[derive(Clone)]
struct FloatVariance {
    which: VarianceKind,
    count: f64,
    sum: f64,
    squares: f64,
}

impl Accumulator for FloatVariance {
    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn update(&mut self, arguments: &[Value], _: &EvalContext<'_>) -> Result<()> {
        if arguments[0].is_null() {
            return Ok(());
        }
        [self.count, self.sum, self.squares] =
            super::transition::add_float([self.count, self.sum, self.squares], float_arg(&arguments[0]))?;
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        let divisor = if self.which.population { self.count } else { self.count - 1.0 };
        if divisor <= 0.0 {
            return Ok(Value::Null);
        }
        let variance = self.squares / divisor;
        Ok(Value::Float8(if self.which.root { variance.sqrt() } else { variance }))
    }
}

fn variance_accumulator(arguments: &[Type], root: bool, population: bool) -> Box<dyn Accumulator> {
    let which = VarianceKind { root, population };
    match arguments.first() {
        Some(Type::Float4 | Type::Float8) => Box::new(FloatVariance { which, count: 0.0, sum: 0.0, squares: 0.0 }),
        _ => Box::new(ExactVariance { which, count: 0, sum: Numeric::zero(), squares: Numeric::zero() }),
    }
}

fn sum_accumulator(arguments: &[Type], result: &Type) -> Box<dyn Accumulator> {
    Sum::new_accumulator(arguments, result, false)
}

fn avg_accumulator(arguments: &[Type], result: &Type) -> Box<dyn Accumulator> {
    Sum::new_accumulator(arguments, result, true)
}

pub(super) fn min_accumulator(_: &[Type], _: &Type) -> Box<dyn Accumulator> {
    Box::new(MinMax { best: Value::Null, largest: false })
}

pub(super) fn max_accumulator(_: &[Type], _: &Type) -> Box<dyn Accumulator> {
    Box::new(MinMax { best: Value::Null, largest: true })
}

fn bool_and_accumulator(_: &[Type], _: &Type) -> Box<dyn Accumulator> {
    Box::new(BoolAgg { so_far: None, any: false })
}

fn bool_or_accumulator(_: &[Type], _: &Type) -> Box<dyn Accumulator> {
    Box::new(BoolAgg { so_far: None, any: true })
}

fn count_accumulator(_: &[Type], _: &Type) -> Box<dyn Accumulator> {
    Box::new(Count(0))
}

fn array_agg_accumulator(arguments: &[Type], _: &Type) -> Box<dyn Accumulator> {
    let element = arguments.first().map_or(Type::Text, |ty| ty.element().unwrap_or(ty).clone());
    let arrays = arguments.first().is_some_and(|ty| ty.element().is_some());
    Box::new(ArrayAgg { values: Vec::new(), element, arrays })
}

fn json_agg_accumulator(arguments: &[Type], _: &Type) -> Box<dyn Accumulator> {
    Box::new(JsonArrayAgg { values: Vec::new(), ty: arguments[0].clone(), empty: true })
}

fn json_object_agg_accumulator(arguments: &[Type], _: &Type) -> Box<dyn Accumulator> {
    Box::new(JsonObjectAgg { pairs: Vec::new(), types: arguments.to_vec() })
}

macro_rules! table {
    ($($name:literal $($arguments:literal -> $result:literal),+ = $body:expr;)*) => {
        &[$($(Entry::aggregate($name, $arguments, $result, $body)),+),*]
    };
}

pub(super) const FUNCTIONS: &[Entry] = table! {
    "count" "" -> "int8", "any" -> "int8" = count_accumulator;
    "sum" "int2" -> "int8", "int4" -> "int8", "int8" -> "numeric", "numeric" -> "numeric", "float4" -> "float4",
        "float8" -> "float8", "interval" -> "interval" = sum_accumulator;
    "avg" "int2" -> "numeric", "int4" -> "numeric", "int8" -> "numeric", "numeric" -> "numeric", "float4" -> "float8",
        "float8" -> "float8", "interval" -> "interval" = avg_accumulator;
    "min" "int2" -> "int2", "int4" -> "int4", "int8" -> "int8", "numeric" -> "numeric", "float4" -> "float4",
        "float8" -> "float8", "text" -> "text", "bpchar" -> "bpchar", "timestamptz" -> "timestamptz",
        "timestamp" -> "timestamp", "date" -> "date", "time" -> "time", "interval" -> "interval", "oid" -> "oid",
        "uuid" -> "uuid", "bytea" -> "bytea", "anyarray" -> "anyarray" = min_accumulator;
    "max" "int2" -> "int2", "int4" -> "int4", "int8" -> "int8", "numeric" -> "numeric", "float4" -> "float4",
        "float8" -> "float8", "text" -> "text", "bpchar" -> "bpchar", "timestamptz" -> "timestamptz",
        "timestamp" -> "timestamp", "date" -> "date", "time" -> "time", "interval" -> "interval", "oid" -> "oid",
        "uuid" -> "uuid", "bytea" -> "bytea", "anyarray" -> "anyarray" = max_accumulator;
    "bool_and" "bool" -> "bool" = bool_and_accumulator;
    "every" "bool" -> "bool" = bool_and_accumulator;
    "bool_or" "bool" -> "bool" = bool_or_accumulator;
    "bit_and" "int2" -> "int2", "int4" -> "int4", "int8" -> "int8" =
        |_, _| Box::new(BitAgg { so_far: None, join: |a, b| a & b });
    "bit_or" "int2" -> "int2", "int4" -> "int4", "int8" -> "int8" =
        |_, _| Box::new(BitAgg { so_far: None, join: |a, b| a | b });
    "bit_xor" "int2" -> "int2", "int4" -> "int4", "int8" -> "int8" =
        |_, _| Box::new(BitAgg { so_far: None, join: |a, b| a ^ b });
    "string_agg" "text text" -> "text" = |_, _| Box::new(StringAgg(None));
    "string_agg" "bytea bytea" -> "bytea" = |_, _| Box::new(BytesAgg(None));
    "array_agg" "anyelement" -> "anyarray", "anyarray" -> "anyarray" = array_agg_accumulator;
    "jsonb_agg" "any" -> "jsonb" = json_agg_accumulator;
    "jsonb_object_agg" "any any" -> "jsonb" = json_object_agg_accumulator;
    "variance" "int2" -> "numeric", "int4" -> "numeric", "int8" -> "numeric", "numeric" -> "numeric",
        "float4" -> "float8", "float8" -> "float8" = |types, _| variance_accumulator(types, false, false);
    "var_samp" "int2" -> "numeric", "int4" -> "numeric", "int8" -> "numeric", "numeric" -> "numeric",
        "float4" -> "float8", "float8" -> "float8" = |types, _| variance_accumulator(types, false, false);
    "var_pop" "int2" -> "numeric", "int4" -> "numeric", "int8" -> "numeric", "numeric" -> "numeric",
        "float4" -> "float8", "float8" -> "float8" = |types, _| variance_accumulator(types, false, true);
    "stddev" "int2" -> "numeric", "int4" -> "numeric", "int8" -> "numeric", "numeric" -> "numeric",
        "float4" -> "float8", "float8" -> "float8" = |types, _| variance_accumulator(types, true, false);
    "stddev_samp" "int2" -> "numeric", "int4" -> "numeric", "int8" -> "numeric", "numeric" -> "numeric",
        "float4" -> "float8", "float8" -> "float8" = |types, _| variance_accumulator(types, true, false);
    "stddev_pop" "int2" -> "numeric", "int4" -> "numeric", "int8" -> "numeric", "numeric" -> "numeric",
        "float4" -> "float8", "float8" -> "float8" = |types, _| variance_accumulator(types, true, true);
};

#[cfg(test)]
mod tests {
    use crate::datum::{CastContext, Type, Value, cast, encode_text};
    use crate::func::resolve_function;
    use crate::func::testing::with_context;

    fn run_aggregate(name: &str, ty: &Type, values: &[&str]) -> String {
        with_context(|context| {
            let found = resolve_function(name, std::slice::from_ref(ty)).unwrap();
            let mut state = found.accumulator().unwrap();
            for text in values {
                let value = if *text == "NULL" { Value::Null } else { Value::text(text) };
                let value = cast(&value, &Type::Unknown, ty, CastContext::Explicit, context).unwrap();
                let value = cast(&value, ty, &found.arguments[0], CastContext::Implicit, context).unwrap();
                state.update(&[value], context).unwrap();
            }
            let value = state.finish(context).unwrap();
            if value.is_null() { "NULL".to_string() } else { encode_text(&value, &found.result, &context.text()) }
        })
    }

    #[test]
    fn aggregates_match_postgresql() {
        assert_eq!(run_aggregate("sum", &Type::Int4, &["1", "NULL", "2147483647"]), "2147483648");
        assert_eq!(run_aggregate("sum", &Type::Int8, &["9223372036854775807", "1"]), "9223372036854775808");
        assert_eq!(run_aggregate("avg", &Type::Int4, &["1", "2"]), "1.5000000000000000");
        assert_eq!(run_aggregate("avg", &Type::Int4, &[]), "NULL");
        assert_eq!(run_aggregate("count", &Type::Int4, &["1", "NULL"]), "1");
        assert_eq!(run_aggregate("max", &Type::Text, &["a", "c", "b"]), "c");
        assert_eq!(run_aggregate("array_agg", &Type::Int4, &["1", "NULL"]), "{1,NULL}");
        assert_eq!(run_aggregate("jsonb_agg", &Type::Text, &["x", "NULL"]), "[\"x\", null]");
        assert_eq!(run_aggregate("stddev", &Type::Int4, &["1", "2", "3", "4"]), "1.2909944487358056");
        assert_eq!(run_aggregate("var_pop", &Type::Int4, &["1", "2", "3", "4"]), "1.2500000000000000");
        assert_eq!(run_aggregate("variance", &Type::Float8, &["1", "2"]), "0.5");
        assert_eq!(run_aggregate("bool_or", &Type::Bool, &["f", "NULL", "t"]), "t");
        assert_eq!(run_aggregate("sum", &Type::Interval(None), &["1 day", "02:00"]), "1 day 02:00:00");
    }
}
