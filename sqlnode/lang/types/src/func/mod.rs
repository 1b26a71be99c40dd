//! Built-in functions and operators, in one registry that the binder searches and the executor calls.
//!
//! ```text
//!   resolve_function("upper", [text])  ->  ResolvedFunction { arguments: [text], result: text, kind, .. }
//!   resolve_operator("+", int4, int8)  ->  ResolvedFunction { arguments: [int8, int8], .. }
//! ```
//!
//! The binder casts each argument to `arguments[i]`, an implicit cast that resolution guarantees to exist. Depending on
//! the function's kind, the executor then calls [`ResolvedFunction::call`] per row,
//! [`ResolvedFunction::accumulator`] or [`ResolvedFunction::rows`]. Functions use no clock, file or RNG directly; all
//! external state comes from [`EvalContext`](crate::EvalContext).
//!
//! `LIKE` is the operator `~~`, `ILIKE` `~~*`, `NOT LIKE` `!~~`, `NOT ILIKE` `!~~*`; `EXTRACT(x FROM y)` is
//! `extract('x', y)`; `AT TIME ZONE` is `timezone(zone, time)`; `POSITION(a IN b)` is `position(b, a)`.

mod acl;
mod aggregate;
mod arguments;
mod arithmetic;
mod array;
mod array_assign;
mod backends;
mod bits;
mod bytes;
mod catalog;
mod collation;
mod compare;
mod convert;
mod datetime;
mod datetime_fields;
mod decimal;
mod degrees;
mod entry;
mod enums;
mod format;
mod hash;
mod information;
mod json;
mod json_assign;
mod json_output;
mod json_path;
mod json_text;
mod letters;
mod locks;
mod log_position;
mod mac_address;
mod math;
mod money;
mod network;
mod notifications;
mod number_template;
mod outputs;
mod padding;
mod pattern;
mod periods;
mod point;
mod privilege;
mod random;
mod range;
mod regex;
mod registry;
mod regression;
mod resolve;
mod routine;
mod series;
mod string;
mod support;
mod system;
#[cfg(test)]
pub(crate) mod testing;
mod text_search;
mod time_template;
mod to_number;
mod to_timestamp;
mod transition;
mod unicode;
mod zoned_time;

pub use aggregate::stack_arrays;
pub use collation::{COLLATION_VERSION, check_locale};
pub use entry::{Accumulator, FunctionKind, Rows, Volatility};
pub use hash::hash_value;
pub use outputs::record_outputs;
pub use registry::{ResolvedFunction, Signature, all_functions, function_exists, function_kind, operator_exists};
pub use resolve::{find_resolved, resolve_function, resolve_operator};
pub use routine::{RecordFields, RoutineCall, UserAggregate, UserRoutine};
pub use text_search::inspect::TEXT_SEARCH_PARSER_OID;

#[doc(hidden)]
pub use crate::aliases::func::*;
