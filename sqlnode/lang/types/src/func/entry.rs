//! Declarations of built-in functions and operators, and their calling convention.
//!
//! Each function module exports a table of [`Entry`]. Argument and result types use PostgreSQL's names (`"text int4"`),
//! including the pseudo-types `anyelement`, `anyarray` and `any`. The last argument may be prefixed with `variadic`.

use super::letters::Letters;
use crate::context::EvalContext;
use crate::datum::{Type, Value};
use crate::error::Result;

/// A function's volatility, which determines when its result may be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volatility {
    /// The result depends only on the arguments, so the planner may constant-fold the call.
    Immutable,
    /// The result for given arguments is constant within a statement.
    Stable,
    /// The result may differ on each call.
    Volatile,
}

/// Whether a function is scalar, aggregate or set-returning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionKind {
    /// One value per call: [`ResolvedFunction::call`](super::ResolvedFunction::call).
    Scalar,
    /// One value per group: [`ResolvedFunction::accumulator`](super::ResolvedFunction::accumulator).
    Aggregate,
    /// Rows per call: [`ResolvedFunction::rows`](super::ResolvedFunction::rows).
    Set,
}

/// The implementation of a scalar function.
pub(super) type ScalarFn = fn(&[Value], &Call<'_>) -> Result<Value>;
/// Creates an aggregate's accumulator for one group.
pub(super) type AggregateFn = fn(&[Type], &Type) -> Box<dyn Accumulator>;
/// The implementation of a set-returning function.
pub(super) type SetFn = fn(&[Value], &Call<'_>) -> Result<Rows>;

/// The lazily produced rows of a set-returning function.
pub type Rows = Box<dyn Iterator<Item = Result<Value>>>;

/// The context of a function call: the evaluation context, and the resolved argument and result types.
pub(super) struct Call<'a> {
    pub(super) context: &'a EvalContext<'a>,
    pub(super) types: &'a [Type],
    pub(super) result: &'a Type,
    pub(super) letters: Letters,
}

/// The implementation of a built-in function.
#[derive(Clone, Copy, Debug)]
pub(super) enum Implementation {
    Scalar(ScalarFn),
    Aggregate(AggregateFn),
    Set(SetFn),
    /// The first argument is a locale, which the function receives as [`Call::letters`].
    CollatedScalar(ScalarFn),
    CollatedSet(SetFn),
}

/// The static declaration of one function or operator overload.
pub(super) struct Entry {
    pub(super) name: &'static str,
    pub(super) arguments: &'static str,
    pub(super) result: &'static str,
    pub(super) volatility: Volatility,
    pub(super) strict: bool,
    pub(super) body: Implementation,
}

impl Entry {
    /// Declares an immutable, strict scalar function, which returns NULL for any NULL argument.
    pub(super) const fn scalar(
        name: &'static str,
        arguments: &'static str,
        result: &'static str,
        body: ScalarFn,
    ) -> Entry {
        Entry {
            name,
            arguments,
            result,
            volatility: Volatility::Immutable,
            strict: true,
            body: Implementation::Scalar(body),
        }
    }

    /// Declares an aggregate function.
    pub(super) const fn aggregate(
        name: &'static str,
        arguments: &'static str,
        result: &'static str,
        body: AggregateFn,
    ) -> Entry {
        Entry {
            name,
            arguments,
            result,
            volatility: Volatility::Immutable,
            strict: false,
            body: Implementation::Aggregate(body),
        }
    }

    /// Declares a set-returning function.
    pub(super) const fn set_returning(
        name: &'static str,
        arguments: &'static str,
        result: &'static str,
        body: SetFn,
    ) -> Entry {
        Entry {
            name,
            arguments,
            result,
            volatility: Volatility::Immutable,
            strict: true,
            body: Implementation::Set(body),
        }
    }

    /// Marks the function as STABLE: its result is constant only within a statement.
    pub(super) const fn stable(mut self) -> Entry {
        self.volatility = Volatility::Stable;
        self
    }

    /// Marks the function as VOLATILE: its result may differ on each call.
    pub(super) const fn volatile(mut self) -> Entry {
        self.volatility = Volatility::Volatile;
        self
    }

    /// Marks the function as non-strict, so that it is also called with NULL arguments.
    pub(super) const fn non_strict(mut self) -> Entry {
        self.strict = false;
        self
    }
}

/// The type of a parameter.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Parameter {
    Exactly(Type),
    /// `anyelement`: any type, but the same for all such parameters of a call.
    AnyElement,
    /// `anyarray`: an array of the type of `anyelement`.
    AnyArray,
    /// `any`: any type, independent of the other parameters.
    Any,
    /// `anynonarray`: any type but an array.
    AnyNonArray,
    /// `anyenum`: the type of `anyelement`, which must be an enum.
    AnyEnum,
    /// `anyrange`: the range type over `anyelement`.
    AnyRange,
    /// `anymultirange`: the multirange type over `anyelement`.
    AnyMultirange,
}

/// A function declaration with its type names parsed.
#[derive(Clone)]
pub(super) struct Function {
    pub(super) name: &'static str,
    pub(super) parameters: Vec<Parameter>,
    /// The type of the variadic last parameter, which takes one or more arguments.
    pub(super) variadic: Option<Parameter>,
    pub(super) result: Parameter,
    pub(super) volatility: Volatility,
    pub(super) strict: bool,
    pub(super) body: Implementation,
    /// The cluster version from which every node has this overload, or 0 if all do.
    pub(super) since_version: u8,
}

impl Function {
    pub(super) fn from_declaration(entry: &Entry) -> Function {
        let mut parameters: Vec<Parameter> = Vec::new();
        let mut variadic = None;
        let mut words = entry.arguments.split_whitespace();
        while let Some(word) = words.next() {
            if word == "variadic" {
                variadic = words.next().map(parse_parameter_type);
            } else {
                parameters.push(parse_parameter_type(word));
            }
        }
        Function {
            name: entry.name,
            parameters,
            variadic,
            result: parse_parameter_type(entry.result),
            volatility: entry.volatility,
            strict: entry.strict,
            body: entry.body,
            since_version: 0,
        }
    }
}

pub(super) fn parse_parameter_type(word: &str) -> Parameter {
    match word {
        "anyelement" => Parameter::AnyElement,
        "anyarray" => Parameter::AnyArray,
        "any" => Parameter::Any,
        "anyenum" => Parameter::AnyEnum,
        "anyrange" => Parameter::AnyRange,
        "anymultirange" => Parameter::AnyMultirange,
        "anynonarray" => Parameter::AnyNonArray,
        "\"char\"" => Parameter::Exactly(Type::CharByte),
        word => Parameter::Exactly(
            Type::by_name(word).expect("function declarations name only known types, which a test checks"),
        ),
    }
}

/// An aggregate's state for one group.
pub trait Accumulator {
    /// Accumulates one row's arguments. The aggregate itself handles NULLs.
    fn update(&mut self, arguments: &[Value], context: &EvalContext<'_>) -> Result<()>;
    /// Returns whether the accumulator retains its inputs, so that their memory must be accounted for.
    fn keeps_rows(&self) -> bool {
        false
    }
    /// Returns a copy of the state, if it has a fixed size and the order of the rows does not matter.
    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        None
    }
    /// Returns the aggregate of the rows accumulated so far. More rows may follow, as in a window.
    fn finish(&mut self, context: &EvalContext<'_>) -> Result<Value>;
}
