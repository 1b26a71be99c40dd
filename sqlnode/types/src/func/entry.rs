//! One function or operator, as its module declares it and as it is called.
//!
//! Each module of functions exports a table of [`Entry`]; arguments and results are written as PostgreSQL writes them
//! (`"text int4"`), with the pseudo-types `anyelement`, `anyarray`, `any` and a leading `variadic` for the last one.

use crate::context::EvalContext;
use crate::datum::{Type, Value};
use crate::error::Result;

/// How far a result may be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volatility {
    /// Same arguments, same answer, for ever: may be folded while planning.
    Immutable,
    /// Same answer within a statement.
    Stable,
    /// May differ at each call.
    Volatile,
}

/// What a function yields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// One value per call: [`Resolved::call`](super::Resolved::call).
    Scalar,
    /// One value per group: [`Resolved::accumulator`](super::Resolved::accumulator).
    Aggregate,
    /// Rows per call: [`Resolved::rows`](super::Resolved::rows).
    Set,
}

/// What runs a scalar function.
pub(super) type ScalarFn = fn(&[Value], &Call<'_>) -> Result<Value>;
/// What starts a group of an aggregate.
pub(super) type AggregateFn = fn(&[Type], &Type) -> Box<dyn Accumulator>;
/// What runs a set-returning function.
pub(super) type SetFn = fn(&[Value], &Call<'_>) -> Result<Rows>;

/// The rows of a set-returning function, made as they are asked for.
pub type Rows = Box<dyn Iterator<Item = Result<Value>>>;

/// What a running function may look at besides its arguments.
pub(super) struct Call<'a> {
    pub(super) context: &'a EvalContext<'a>,
    pub(super) types: &'a [Type],
    pub(super) result: &'a Type,
}

/// The code of a function.
#[derive(Clone, Copy, Debug)]
pub(super) enum Body {
    Scalar(ScalarFn),
    Aggregate(AggregateFn),
    Set(SetFn),
}

/// A row of a table of functions.
pub(super) struct Entry {
    pub(super) name: &'static str,
    pub(super) arguments: &'static str,
    pub(super) result: &'static str,
    pub(super) volatility: Volatility,
    pub(super) strict: bool,
    pub(super) body: Body,
}

impl Entry {
    /// An immutable scalar function of which NULL makes NULL: the usual case.
    pub(super) const fn scalar(
        name: &'static str,
        arguments: &'static str,
        result: &'static str,
        body: ScalarFn,
    ) -> Entry {
        Entry { name, arguments, result, volatility: Volatility::Immutable, strict: true, body: Body::Scalar(body) }
    }

    /// An aggregate.
    pub(super) const fn aggregate(
        name: &'static str,
        arguments: &'static str,
        result: &'static str,
        body: AggregateFn,
    ) -> Entry {
        Entry { name, arguments, result, volatility: Volatility::Immutable, strict: false, body: Body::Aggregate(body) }
    }

    /// A set-returning function.
    pub(super) const fn set(name: &'static str, arguments: &'static str, result: &'static str, body: SetFn) -> Entry {
        Entry { name, arguments, result, volatility: Volatility::Immutable, strict: true, body: Body::Set(body) }
    }

    /// The same with an answer that holds for one statement only.
    pub(super) const fn stable(mut self) -> Entry {
        self.volatility = Volatility::Stable;
        self
    }

    /// The same with an answer that changes from call to call.
    pub(super) const fn volatile(mut self) -> Entry {
        self.volatility = Volatility::Volatile;
        self
    }

    /// The same, called with NULLs too.
    pub(super) const fn with_nulls(mut self) -> Entry {
        self.strict = false;
        self
    }
}

/// The type of a parameter.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Parameter {
    Exactly(Type),
    /// `anyelement`: one type for all of them.
    AnyElement,
    /// `anyarray`: an array of the type of `anyelement`.
    AnyArray,
    /// `any`: each its own type.
    Any,
    /// `anynonarray`: any type but an array.
    AnyNonArray,
}

/// An entry with its types read.
pub(super) struct Function {
    pub(super) name: &'static str,
    pub(super) parameters: Vec<Parameter>,
    /// The last parameter may be given any number of times, once or more; `None` if there is no such.
    pub(super) variadic: Option<Parameter>,
    pub(super) result: Parameter,
    pub(super) volatility: Volatility,
    pub(super) strict: bool,
    pub(super) body: Body,
}

impl Function {
    pub(super) fn read(entry: &Entry) -> Function {
        let mut parameters: Vec<Parameter> = Vec::new();
        let mut variadic = None;
        let mut words = entry.arguments.split_whitespace();
        while let Some(word) = words.next() {
            if word == "variadic" {
                variadic = words.next().map(parameter);
            } else {
                parameters.push(parameter(word));
            }
        }
        Function {
            name: entry.name,
            parameters,
            variadic,
            result: parameter(entry.result),
            volatility: entry.volatility,
            strict: entry.strict,
            body: entry.body,
        }
    }
}

fn parameter(word: &str) -> Parameter {
    match word {
        "anyelement" => Parameter::AnyElement,
        "anyarray" => Parameter::AnyArray,
        "any" => Parameter::Any,
        "anynonarray" => Parameter::AnyNonArray,
        "\"char\"" => Parameter::Exactly(Type::CharByte),
        word => Parameter::Exactly(Type::by_name(word).expect("the tables name existing types: a test reads them all")),
    }
}

/// An aggregate's state for one group.
pub trait Accumulator {
    /// Takes one row's arguments; the aggregate itself decides what NULLs mean.
    fn update(&mut self, arguments: &[Value], context: &EvalContext<'_>) -> Result<()>;
    /// True if what is taken stays in memory until the end, and so must be accounted for.
    fn keeps_rows(&self) -> bool {
        false
    }
    /// The result for the rows so far.
    fn finish(&mut self, context: &EvalContext<'_>) -> Result<Value>;
}
