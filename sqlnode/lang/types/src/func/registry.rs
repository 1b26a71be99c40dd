//! The registry of built-in functions and operators, and the result of a lookup.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::entry::{
    Accumulator, Call, Entry, Function, FunctionKind, Implementation, Parameter, Rows, Volatility, parse_parameter_type,
};
use super::letters::Letters;
use super::text_search::{headline, inspect, queries, rank, vectors};
use super::{
    aggregate, arithmetic, array, array_assign, backends, bits, bytes, catalog, compare, convert, datetime,
    datetime_fields, degrees, format, json, json_output, json_path, json_text, locks, math, network, number_template,
    pattern, periods, privilege, regression, series, string, system, time_template, to_number, zoned_time,
};
use crate::context::EvalContext;
use crate::datum::{Type, Value};
use crate::error::{Result, SqlError};

type Table = BTreeMap<&'static str, Vec<Function>>;

/// Builds a table from the overloads that every node has, and those that came with cluster versions 6 and 7.
fn build_table(tables: &[&[Entry]], since_version_6: &[&[Entry]], since_version_7: &[&[Entry]]) -> Table {
    let mut table = Table::new();
    for (tables, since_version) in [(tables, 0), (since_version_6, 6), (since_version_7, 7)] {
        for entry in tables.iter().copied().flatten() {
            table.entry(entry.name).or_default().push(Function { since_version, ..Function::from_declaration(entry) });
        }
    }
    table
}

/// All overloads of the built-in functions, by name.
pub(super) static FUNCTIONS: LazyLock<Table> = LazyLock::new(|| {
    let mut table = build_table(
        &[
            aggregate::FUNCTIONS,
            array::FUNCTIONS,
            array_assign::FUNCTIONS,
            backends::FUNCTIONS,
            convert::FUNCTIONS,
            datetime::FUNCTIONS,
            datetime_fields::FUNCTIONS,
            format::FUNCTIONS,
            json::FUNCTIONS,
            json_output::FUNCTIONS,
            json_text::FUNCTIONS,
            locks::FUNCTIONS,
            math::FUNCTIONS,
            to_number::FUNCTIONS,
            number_template::FUNCTIONS,
            pattern::FUNCTIONS,
            privilege::FUNCTIONS,
            series::FUNCTIONS,
            string::FUNCTIONS,
            system::FUNCTIONS,
            time_template::FUNCTIONS,
            super::to_timestamp::FUNCTIONS,
        ],
        &[
            bits::VERSION_6_FUNCTIONS,
            bytes::VERSION_6_FUNCTIONS,
            catalog::VERSION_6_FUNCTIONS,
            degrees::VERSION_6_FUNCTIONS,
            json::VERSION_6_FUNCTIONS,
            json_output::VERSION_6_FUNCTIONS,
            json_text::VERSION_6_FUNCTIONS,
            math::VERSION_6_FUNCTIONS,
            network::VERSION_6_FUNCTIONS,
            pattern::VERSION_6_FUNCTIONS,
            periods::VERSION_6_FUNCTIONS,
            regression::VERSION_6_FUNCTIONS,
            string::VERSION_6_FUNCTIONS,
            zoned_time::VERSION_6_FUNCTIONS,
        ],
        &[
            system::UPDATABILITY_FUNCTIONS,
            super::acl::VERSION_7_FUNCTIONS,
            super::routine::VERSION_7_FUNCTIONS,
            super::enums::VERSION_7_FUNCTIONS,
            super::notifications::VERSION_7_FUNCTIONS,
            super::range::VERSION_7_FUNCTIONS,
            super::json_assign::FUNCTIONS,
            json_text::POPULATE_FUNCTIONS,
            super::collation::VERSION_7_FUNCTIONS,
            headline::VERSION_7_FUNCTIONS,
            inspect::VERSION_7_FUNCTIONS,
            json_path::VERSION_7_FUNCTIONS,
            queries::VERSION_7_FUNCTIONS,
            rank::VERSION_7_FUNCTIONS,
            vectors::VERSION_7_FUNCTIONS,
            super::information::VERSION_7_FUNCTIONS,
            super::unicode::VERSION_7_FUNCTIONS,
            regression::VERSION_7_FUNCTIONS,
            super::random::VERSION_7_FUNCTIONS,
            super::transition::VERSION_7_FUNCTIONS,
            pattern::VERSION_7_FUNCTIONS,
            super::log_position::VERSION_7_FUNCTIONS,
            super::mac_address::VERSION_7_FUNCTIONS,
            super::money::VERSION_7_FUNCTIONS,
            super::point::VERSION_7_FUNCTIONS,
            zoned_time::VERSION_7_FUNCTIONS,
        ],
    );
    let collated = table.values().chain(OPERATORS.values()).flatten().filter_map(super::collation::with_locale);
    let renamed = other_names().filter_map(|(line, version)| under_other_name(line, version, &table));
    let derived: Vec<Function> = collated.chain(renamed).chain(super::support::functions()).collect();
    for function in derived {
        table.entry(function.name).or_default().push(function);
    }
    table
});

/// Returns the lines of the file `other_names`, each with the cluster version that added it.
fn other_names() -> impl Iterator<Item = (&'static str, u8)> {
    let sections = include_str!("other_names").split("\n\n").zip(6..);
    sections.flat_map(|(section, version)| section.lines().skip(1).map(move |line| (line, version)))
}

/// Copies the function or operator that a line of [`other_names`] refers to.
fn under_other_name(line: &'static str, version: u8, functions: &Table) -> Option<Function> {
    let mut words = line.split(' ');
    let (name, original) = (words.next()?, words.next()?);
    let parameters: Vec<Parameter> = words.map(parse_parameter_type).collect();
    let overloads = functions.get(original).or_else(|| OPERATORS.get(original))?;
    let original = overloads.iter().find(|function| function.parameters == parameters)?;
    Some(Function { name, since_version: original.since_version.max(version), ..original.clone() })
}

/// Operators by name; prefix operators have one argument.
pub(super) static OPERATORS: LazyLock<Table> = LazyLock::new(|| {
    let [int2, int4, int8, others] = arithmetic::OPERATORS;
    let mut table = build_table(
        &[
            int2,
            int4,
            int8,
            others,
            array::OPERATORS,
            datetime::OPERATORS,
            json::OPERATORS,
            json_text::OPERATORS,
            math::OPERATORS,
            pattern::OPERATORS,
            string::OPERATORS,
        ],
        &[bits::VERSION_6_OPERATORS, network::VERSION_6_OPERATORS, zoned_time::VERSION_6_OPERATORS],
        &[
            json_path::VERSION_7_OPERATORS,
            queries::VERSION_7_OPERATORS,
            vectors::VERSION_7_OPERATORS,
            super::range::VERSION_7_OPERATORS,
            pattern::VERSION_7_OPERATORS,
            super::log_position::VERSION_7_OPERATORS,
            super::mac_address::VERSION_7_OPERATORS,
            super::money::VERSION_7_OPERATORS,
            super::point::VERSION_7_OPERATORS,
        ],
    );
    for function in compare::comparison_operators() {
        table.entry(function.name).or_default().push(function);
    }
    table
});

/// Any function may copy an argument. One that needs more memory than that makes room for it itself.
#[inline]
fn check_before_call(arguments: &[Value], context: &EvalContext<'_>) -> Result<()> {
    context.check_cancel()?;
    for argument in arguments {
        rockpool_budget::make_room(argument.copy_bytes());
    }
    Ok(())
}

/// A function or operator overload, resolved for specific argument types.
#[derive(Clone, Debug)]
pub struct ResolvedFunction {
    /// The function's name or the operator's symbol.
    pub name: &'static str,
    /// The type that each argument must be cast to.
    pub arguments: Vec<Type>,
    /// The result type. For [`FunctionKind::Set`], the type of each row.
    pub result: Type,
    pub kind: FunctionKind,
    pub volatility: Volatility,
    /// True if any NULL argument makes the result NULL. [`ResolvedFunction::call`] applies this itself.
    pub strict: bool,
    pub(super) body: Implementation,
    pub(super) routine: Option<std::sync::Arc<super::UserRoutine>>,
    pub(super) since_version: u8,
}

impl ResolvedFunction {
    /// Returns whether nodes below cluster version 6 lack this overload, so that no stored expression may call it.
    pub fn needs_version_6(&self) -> bool {
        self.since_version >= 6
    }

    /// Like [`needs_version_6`](Self::needs_version_6), for cluster version 7.
    pub fn needs_version_7(&self) -> bool {
        self.since_version >= 7
    }

    fn call_context<'a>(&'a self, context: &'a EvalContext<'a>) -> Call<'a> {
        Call { context, types: &self.arguments, result: &self.result, letters: Letters::Simple }
    }

    fn collated_context<'a>(&'a self, locale: &Value, context: &'a EvalContext<'a>) -> Call<'a> {
        Call {
            types: &self.arguments[1..],
            letters: Letters::of_locale(locale.as_str().unwrap_or_default()),
            ..self.call_context(context)
        }
    }

    /// Calls a scalar function with arguments that are already of the types in `arguments`.
    pub fn call(&self, arguments: &[Value], context: &EvalContext<'_>) -> Result<Value> {
        if self.strict && arguments.iter().any(Value::is_null) {
            return Ok(Value::Null);
        }
        match self.body {
            _ if self.routine.is_some() => Ok(self.call_routine(arguments, context)?.pop().unwrap_or(Value::Null)),
            Implementation::Scalar(body) => {
                check_before_call(arguments, context)?;
                body(arguments, &self.call_context(context))?.bounded()
            }
            Implementation::CollatedScalar(body) => {
                check_before_call(arguments, context)?;
                body(&arguments[1..], &self.collated_context(&arguments[0], context))?.bounded()
            }
            _ => Err(SqlError::internal(format!("{} is not a scalar function", self.name))),
        }
    }

    /// Like [`call`](Self::call), but an assignment to a subscript changes its first argument in place if that is not shared.
    /// The caller checks the size of the result, once for a series of calls.
    #[doc(hidden)]
    pub fn call_in_place(&self, arguments: &mut [Value], context: &EvalContext<'_>) -> Result<Value> {
        let assign = match (self.name, &self.routine) {
            ("array_assign", None) => array_assign::assign_element,
            ("array_assign_slice", None) => array_assign::assign_slice,
            ("_jsonb_assign", None) => super::json_assign::assign,
            _ => return self.call(arguments, context),
        };
        assign(std::mem::replace(&mut arguments[0], Value::Null), arguments, &self.call_context(context))
    }

    /// Creates an aggregate's accumulator for a new group.
    pub fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        if let Some(aggregate) = self.routine().and_then(|routine| routine.aggregate.as_ref()) {
            return Ok(aggregate.accumulator());
        }
        match self.body {
            Implementation::Aggregate(body) => Ok(body(&self.arguments, &self.result)),
            _ => Err(SqlError::internal(format!("{} is not an aggregate", self.name))),
        }
    }

    /// Calls a set-returning function.
    pub fn rows(&self, arguments: &[Value], context: &EvalContext<'_>) -> Result<Rows> {
        if self.strict && arguments.iter().any(Value::is_null) {
            return Ok(Box::new(std::iter::empty()));
        }
        match self.body {
            _ if self.routine.is_some() && self.kind == FunctionKind::Set => {
                Ok(Box::new(self.call_routine(arguments, context)?.into_iter().map(Ok)))
            }
            Implementation::Set(body) => body(arguments, &self.call_context(context)),
            Implementation::CollatedSet(body) => body(&arguments[1..], &self.collated_context(&arguments[0], context)),
            Implementation::Scalar(_) | Implementation::CollatedScalar(_) => {
                Ok(Box::new(std::iter::once(Ok(self.call(arguments, context)?))))
            }
            Implementation::Aggregate(_) => {
                Err(SqlError::internal(format!("{} is not a set-returning function", self.name)))
            }
        }
    }
}

/// True if any function has this (lower-case, unqualified) name.
pub fn function_exists(name: &str) -> bool {
    FUNCTIONS.contains_key(name)
}

/// Returns whether the named function is scalar, aggregate or set-returning.
pub fn function_kind(name: &str) -> Option<FunctionKind> {
    FUNCTIONS.get(name)?.first().map(|function| kind_of(&function.body))
}

pub(super) fn kind_of(body: &Implementation) -> FunctionKind {
    match body {
        Implementation::Scalar(_) | Implementation::CollatedScalar(_) => FunctionKind::Scalar,
        Implementation::Aggregate(_) => FunctionKind::Aggregate,
        Implementation::Set(_) | Implementation::CollatedSet(_) => FunctionKind::Set,
    }
}

/// A function's signature as listed in `pg_proc`, with types given by their catalog names.
pub struct Signature {
    pub name: &'static str,
    pub kind: FunctionKind,
    /// The argument type names.
    pub arguments: Vec<String>,
    /// The type name of the result, or of each row for a set-returning function.
    pub result: String,
    /// True if the last argument is variadic.
    pub variadic: bool,
    /// The volatility code: `i` (immutable), `s` (stable) or `v` (volatile).
    pub volatility: char,
    /// True if any NULL argument makes the result NULL.
    pub strict: bool,
}

/// Returns the signatures of all built-in functions.
pub fn all_functions() -> impl Iterator<Item = Signature> {
    let name = |parameter: &Parameter| match parameter {
        Parameter::Exactly(ty) => ty.internal_name(),
        Parameter::AnyElement => "anyelement".to_string(),
        Parameter::AnyArray => "anyarray".to_string(),
        Parameter::Any => "any".to_string(),
        Parameter::AnyEnum => "anyenum".to_string(),
        Parameter::AnyRange => "anyrange".to_string(),
        Parameter::AnyMultirange => "anymultirange".to_string(),
        Parameter::AnyNonArray => "anynonarray".to_string(),
    };
    FUNCTIONS.values().flatten().map(move |function| Signature {
        name: function.name,
        kind: kind_of(&function.body),
        arguments: function.parameters.iter().chain(&function.variadic).map(name).collect(),
        result: name(&function.result),
        variadic: function.variadic.is_some(),
        volatility: match function.volatility {
            Volatility::Immutable => 'i',
            Volatility::Stable => 's',
            Volatility::Volatile => 'v',
        },
        strict: function.strict,
    })
}

/// True if there is an operator of this name.
pub fn operator_exists(name: &str) -> bool {
    OPERATORS.contains_key(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datum::{CastContext, cast};
    use crate::func::resolve::{find_resolved, resolve_function, resolve_operator};
    use crate::func::testing::with_context;

    #[test]
    fn function_declarations_use_known_types() {
        assert!(FUNCTIONS.len() > 150, "{}", FUNCTIONS.len());
        assert!(OPERATORS.len() > 30, "{}", OPERATORS.len());
        for (line, version) in other_names() {
            assert!(under_other_name(line, version, &FUNCTIONS).is_some(), "{line}");
        }
    }

    /// Returns literals for a type's boundary values.
    fn boundary_literals(ty: &Type) -> &'static [&'static str] {
        match ty {
            Type::Bool => &["t", "f"],
            Type::Int2 => &["-32768", "32767", "0", "-1"],
            Type::Int4 => &["-2147483648", "2147483647", "0", "-1", "3"],
            Type::Int8 => &["-9223372036854775808", "9223372036854775807", "0", "-1", "3"],
            Type::Float4 | Type::Float8 => &["NaN", "Infinity", "-Infinity", "-0", "1e37", "-1e-37", "2.5"],
            Type::Numeric(_) => &["NaN", "Infinity", "-Infinity", "0.00", "-1.5", "1e300", "1e-300", "123456789"],
            Type::Bytea => &["", "\\x00ff"],
            Type::Inet | Type::Cidr => &["0.0.0.0/0", "255.255.255.255", "::/0", "ffff::/16", "::ffff:ffff"],
            Type::Bit(_) | Type::Varbit(_) => &["", "1", "xffffffff0"],
            Type::Timetz(_) => &["00:00+15:59", "24:00-15:59"],
            Type::Jsonpath => &["$", "strict $.**[last].keyvalue()", "-$[*] % 0 == $x"],
            Type::Tsvector => &["", "a é:1A,16383 year:2"],
            Type::Tsquery => &["", "!a", "a:* <16384> !é | year:A"],
            Type::Regconfig | Type::Regdictionary => &["0", "simple"],
            Type::Uuid => &["00000000-0000-0000-0000-000000000000"],
            Type::Timestamptz(_) | Type::Timestamp(_) => {
                &["infinity", "-infinity", "4713-01-01 BC", "294276-12-31 23:59:59", "2024-02-29 12:34:56.789"]
            }
            Type::Date => &["infinity", "-infinity", "4713-01-01 BC", "294276-12-31", "2024-02-29"],
            Type::Time(_) => &["00:00", "24:00", "12:34:56.789"],
            Type::Interval(_) => &["0", "-178000000 years", "178000000 years 2147483647 days", "-1 day 5.5 seconds"],
            Type::Jsonb | Type::Json => &["null", "[]", "{}", "[1,[2,null],\"x\"]", "{\"a\":{\"b\":1}}", "-1.5"],
            ty if ty.is_oid() => &["0", "23", "4294967295"],
            Type::Array(element) => match **element {
                Type::Text | Type::Name => &["{}", "{a,NULL}", "{{a},{b}}"],
                Type::Int2 | Type::Int4 => &["{}", "{1,NULL}", "[-5:-4]={1,2}", "{{1},{2}}"],
                _ => &["{}"],
            },
            Type::Int2vector | Type::Oidvector => &["", "1 2"],
            Type::Record | Type::Void | Type::NodeTree => &[],
            Type::Derived(derived) if derived.name == "int4range" => &["empty", "(,)", "[-2147483648,2147483647)"],
            Type::Derived(derived) if derived.name == "int4multirange" => &["{}", "{(,0),[1,)}"],
            Type::Derived(derived) => match derived.name.as_str() {
                "macaddr" | "macaddr8" => &["ff:ff:ff:ff:ff:ff"],
                "money" => &["0", "-92233720368547758.08", "92233720368547758.07"],
                "pg_lsn" => &["0/0", "FFFFFFFF/FFFFFFFF"],
                "point" => &["0,0", "NaN,1e308"],
                _ => &[],
            },
            _ => &[
                "",
                "é",
                "a%\\",
                "2024-01-01",
                "year",
                "[[:alpha:]]*(x)?",
                "hex",
                "FM999.0S",
                "\"Q.x",
                "Europe/Berlin",
                "1",
            ],
        }
    }

    /// Returns a type's boundary values, and NULL.
    fn boundary_values(ty: &Type, context: &EvalContext<'_>) -> Vec<Value> {
        let read = |text: &&str| cast(&Value::text(text), &Type::Unknown, ty, CastContext::Explicit, context);
        boundary_literals(ty)
            .iter()
            .map(|text| read(text).unwrap_or_else(|e| panic!("{ty} {text}: {e}")))
            .chain([Value::Null])
            .collect()
    }

    fn call_with_boundary_values(found: &ResolvedFunction, context: &EvalContext<'_>) -> usize {
        let pools: Vec<Vec<Value>> = found.arguments.iter().map(|ty| boundary_values(ty, context)).collect();
        let all: usize = pools.iter().map(Vec::len).product();
        // Try all combinations of boundary arguments if there are few, and otherwise a sample. The sample's prime
        // stride shares no factor with any argument's number of values.
        let count = all.min(5_000);
        for index in 0..count {
            let mut number = index * 7_919 % all;
            let arguments: Vec<Value> = pools
                .iter()
                .map(|pool| {
                    let value = pool[number % pool.len()].clone();
                    number /= pool.len();
                    value
                })
                .collect();
            match found.kind {
                FunctionKind::Scalar => {
                    let _ = found.call(&arguments, context);
                }
                FunctionKind::Set => {
                    let _ = found.rows(&arguments, context).map(|rows| rows.take(20).count());
                }
                FunctionKind::Aggregate => {
                    let mut state = found.accumulator().unwrap();
                    let _ = state.update(&arguments, context).and_then(|()| state.update(&arguments, context));
                    let _ = state.finish(context);
                }
            }
        }
        count
    }

    /// Resolves every function and operator overload with suitable argument types.
    fn resolve_all_overloads() -> Vec<ResolvedFunction> {
        let stand_in = |parameter: &Parameter| match parameter {
            Parameter::Exactly(ty) => ty.clone(),
            Parameter::AnyArray => Type::array_of(Type::Int4),
            Parameter::AnyEnum => {
                Type::derive((20_000, 20_001), "public", "e", crate::TypeKind::Enum(crate::EnumLabels::new([])))
            }
            Parameter::AnyRange => Type::by_name("int4range").unwrap(),
            Parameter::AnyMultirange => Type::by_name("int4multirange").unwrap(),
            _ => Type::Int4,
        };
        let mut all = Vec::new();
        for (table, operators) in [(&*FUNCTIONS, false), (&*OPERATORS, true)] {
            for function in table.values().flatten() {
                let arguments: Vec<Type> = function.parameters.iter().chain(&function.variadic).map(stand_in).collect();
                let found = match arguments.as_slice() {
                    [right] if operators => resolve_operator(function.name, None, right),
                    [left, right] if operators => resolve_operator(function.name, Some(left), right),
                    _ => resolve_function(function.name, &arguments),
                };
                all.push(found.unwrap_or_else(|error| panic!("{error}")));
            }
        }
        all
    }

    #[test]
    fn find_resolved_returns_the_same_overload() {
        for found in resolve_all_overloads() {
            let again = find_resolved(found.name, &found.arguments);
            assert_eq!(format!("{again:?}"), format!("{:?}", Some(found)));
        }
    }

    #[test]
    fn no_function_panics_on_boundary_values() {
        let calls = with_context(|context| {
            let (mut calls, mut panicked) = (0, Vec::new());
            for found in resolve_all_overloads() {
                let run = std::panic::AssertUnwindSafe(|| call_with_boundary_values(&found, context));
                match std::panic::catch_unwind(run) {
                    Ok(count) => calls += count,
                    Err(_) => panicked.push(format!("{}({:?})", found.name, found.arguments)),
                }
            }
            assert!(panicked.is_empty(), "{}", panicked.join("\n"));
            calls
        });
        assert!(calls > 10_000, "{calls}");
    }
}
