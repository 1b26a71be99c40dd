//! The padding of `char(n)`. Values are stored without it, so a function that observes it is resolved with the
//! argument's length and adds the padding itself.

use super::registry::ResolvedFunction;
use crate::datum::Type;

/// Functions and operators that take text, but see the padding of a `char(n)` as their first argument.
const OBSERVING: [&str; 10] = ["bpcharsend", "~~", "!~~", "~~*", "!~~*", "~", "!~", "~*", "!~*", "octet_length"];
/// Functions that print the values of any type.
const PRINTING: [&str; 16] = [
    "concat",
    "concat_ws",
    "format",
    "array_to_string",
    "pg_column_size",
    "to_json",
    "to_jsonb",
    "array_to_json",
    "json_build_array",
    "jsonb_build_array",
    "json_build_object",
    "jsonb_build_object",
    "json_agg",
    "jsonb_agg",
    "json_object_agg",
    "jsonb_object_agg",
];
/// Functions whose result consists of the values in their only argument.
const PASSING: [&str; 4] = ["min", "max", "array_agg", "unnest"];

/// Gives a function's arguments and result the lengths of the given `char(n)` types, where these matter.
pub(super) fn keep_padding(mut function: ResolvedFunction, given: &[Type]) -> ResolvedFunction {
    for (at, ty) in given.iter().map(Type::without_domain).enumerate() {
        let padded @ Type::Char(Some(_)) = ty.element().unwrap_or(ty) else { continue };
        let is_uncast = function.arguments[at] == ty.base();
        let (name, first) = function.name.strip_prefix("_collated_").map_or((function.name, 0), |name| (name, 1));
        if at == first && OBSERVING.contains(&name) {
            function.since_version = function.since_version.max(6);
        } else if is_uncast && PASSING.contains(&function.name) {
            let is_array = function.result.element().is_some();
            function.result = if is_array { Type::array_of(padded.clone()) } else { padded.clone() };
        } else if !(is_uncast && PRINTING.contains(&function.name)) {
            continue;
        }
        function.arguments[at] = ty.clone();
    }
    function
}
