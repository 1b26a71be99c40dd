//! Overload resolution for functions and operators, following chapter 10 of PostgreSQL's manual.
//!
//! 1. An exact match of all argument types wins.
//! 2. Otherwise the candidates are the overloads to whose parameters the arguments cast implicitly. Untyped literals
//!    cast to anything.
//! 3. Keep the candidates with the most exact matches, then those with the most preferred types where a cast is needed.
//! 4. An untyped literal is taken as a string if any candidate accepts one there, and otherwise as the category that
//!    all candidates share.
//! 5. If all typed arguments have the same type, the untyped ones are assumed to have it too.

use super::entry::{Function, Parameter};
use super::padding::keep_padding;
use super::registry::{FUNCTIONS, OPERATORS, ResolvedFunction, kind_of};
use crate::datum::{CastContext, Type, TypeCategory, can_cast, common_type};
use crate::error::{Result, SqlError, SqlState};

/// The array functions that take their arguments as text if none has a type. PostgreSQL declares them `anycompatible`.
const DEFAULTING_TO_TEXT: [&str; 7] = [
    "array_append",
    "array_cat",
    "array_position",
    "array_positions",
    "array_prepend",
    "array_remove",
    "array_replace",
];

/// Resolves a function by its lower-case, unqualified name and its argument types.
///
/// `count(*)` is `count` without arguments. An argument of [`Type::Unknown`] is an untyped literal or parameter.
pub fn resolve_function(name: &str, arguments: &[Type]) -> Result<ResolvedFunction> {
    let candidates = FUNCTIONS.get(name).map_or(&[][..], Vec::as_slice);
    let list = || arguments.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    // An untyped argument fits no `anyarray`, which must not leave it to `unnest(tsvector)`.
    let is_ambiguous = name == "unnest" && arguments == [Type::Unknown];
    match if is_ambiguous { Resolution::Several } else { choose_overload(candidates, arguments) } {
        Resolution::One(resolved) => Ok(keep_padding(resolved, arguments)),
        Resolution::None if lacks_polymorphic_type(candidates, arguments) => {
            let message = "could not determine polymorphic type because input has type unknown";
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
        }
        Resolution::None if is_unsupported(name, arguments) => {
            Err(SqlError::unsupported(format!("the function {name}({})", list())))
        }
        Resolution::None => {
            Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function {name}({}) does not exist", list()))
                .with_hint(
                    "No function matches the given name and argument types. You might need to add explicit type casts.",
                ))
        }
        Resolution::Several => {
            Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("function {name}({}) is not unique", list()))
                .with_hint("Could not choose a best candidate function. You might need to add explicit type casts."))
        }
    }
}

/// Returns whether an overload fits, except that all its polymorphic arguments are untyped.
fn lacks_polymorphic_type(functions: &[Function], arguments: &[Type]) -> bool {
    let fits = |(parameter, argument): (&Parameter, &Type)| match parameter {
        Parameter::Exactly(ty) => can_cast(argument, ty, CastContext::Implicit),
        _ => *argument == Type::Unknown,
    };
    functions.iter().any(|it| {
        it.variadic.is_none() && it.parameters.len() == arguments.len() && it.parameters.iter().zip(arguments).all(fits)
    })
}

fn is_unsupported(name: &str, arguments: &[Type]) -> bool {
    let mut names = include_str!("unsupported").lines().skip(1).flat_map(str::split_whitespace);
    (name, arguments.len()) == ("ts_rewrite", 2) || names.any(|known| known == name)
}

/// Resolves an operator for the given operand types. `left` is `None` for a prefix operator.
pub fn resolve_operator(operator: &str, left: Option<&Type>, right: &Type) -> Result<ResolvedFunction> {
    let candidates = OPERATORS.get(operator).map_or(&[][..], Vec::as_slice);
    let arguments: Vec<Type> = left.into_iter().chain([right]).cloned().collect();
    let shown = || format!("{}{operator} {right}", left.map(|ty| format!("{ty} ")).unwrap_or_default());
    match choose_overload(candidates, &arguments) {
        Resolution::One(resolved) => Ok(keep_padding(resolved, &arguments)),
        Resolution::None => {
            Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {}", shown())).with_hint(
                "No operator matches the given name and argument types. You might need to add explicit type casts.",
            ))
        }
        Resolution::Several => {
            Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("operator is not unique: {}", shown()))
                .with_hint("Could not choose a best candidate operator. You might need to add explicit type casts."))
        }
    }
}

/// Looks up a previously resolved function or operator by its name and resolved [argument
/// types](ResolvedFunction::arguments).
pub fn find_resolved(name: &str, arguments: &[Type]) -> Option<ResolvedFunction> {
    let functions = FUNCTIONS.get(name).or_else(|| OPERATORS.get(name))?;
    let fitting = || functions.iter().filter_map(|function| Candidate::new(function, arguments));
    let found =
        find_exact_match(functions, arguments).or_else(|| fitting().find(|candidate| candidate.types == arguments));
    found.map(Candidate::into_resolved).or_else(|| match choose_overload(functions, arguments) {
        Resolution::One(resolved) => Some(keep_padding(resolved, arguments)).filter(|it| it.arguments == arguments),
        _ => None,
    })
}

enum Resolution {
    None,
    One(ResolvedFunction),
    Several,
}

/// An overload with its polymorphic parameters instantiated for the given arguments.
struct Candidate {
    function: &'static Function,
    types: Vec<Type>,
    /// For each parameter, whether its type was declared concretely. A polymorphic parameter counts as neither an exact
    /// match nor a preferred type.
    declared: Vec<bool>,
    result: Type,
}

fn choose_overload(functions: &'static [Function], arguments: &[Type]) -> Resolution {
    // A domain counts as its base type, but a polymorphic parameter can take it as it is.
    let given: Vec<Type> = arguments.iter().map(Type::base).collect();
    let arguments: Vec<Type> = arguments.iter().map(|ty| ty.without_domain().base()).collect();
    // First assume that untyped literals have the type that all typed arguments share (rule 5 above), if that gives an
    // exact match. So in `x = 'literal'`, the literal has the type of `x`.
    let known: Vec<&Type> = arguments.iter().filter(|ty| **ty != Type::Unknown).collect();
    let same_known = known.first().filter(|first| known.iter().all(|ty| ty == *first)).copied().cloned();
    if let Some(ty) = same_known.as_ref().filter(|_| known.len() < arguments.len()) {
        let assumed = vec![ty.clone(); arguments.len()];
        if let Some(candidate) = find_exact_match(functions, &assumed) {
            return Resolution::One(candidate.into_resolved());
        }
        // An untyped literal next to an array is also taken as an array, as in `array || null`.
        let array_too = |function: &Function| {
            function.variadic.is_none() && function.parameters.iter().all(|p| *p == Parameter::AnyArray)
        };
        let candidates = functions.iter().filter(|function| array_too(function));
        if matches!(ty, Type::Array(_))
            && let Some(candidate) = candidates.filter_map(|function| Candidate::new(function, &assumed)).next()
        {
            return Resolution::One(candidate.into_resolved());
        }
    }
    if let Some(candidate) = find_exact_match(functions, &arguments) {
        return Resolution::One(candidate.into_resolved());
    }
    let mut candidates: Vec<Candidate> = Vec::new();
    for candidate in functions.iter().filter_map(|function| Candidate::new(function, &given)) {
        // Skip a polymorphic overload that instantiates to the same types as an earlier concrete one.
        if candidates.iter().all(|earlier| earlier.types != candidate.types) {
            candidates.push(candidate);
        }
    }
    let is_exact = |candidate: &Candidate, i: usize| candidate.declared[i] && candidate.types[i] == arguments[i];
    let is_preferred = |candidate: &Candidate, i: usize| {
        arguments[i] != Type::Unknown && candidate.declared[i] && candidate.types[i].is_preferred()
    };
    let count = arguments.len();
    // An untyped argument becomes a `macaddr` or the like only as a last resort, so that `trunc($1)` keeps its meaning.
    if arguments.iter().all(|ty| ty.base_type().is_none()) {
        retain_best_scoring(&mut candidates, |it| usize::from(it.types.iter().all(|ty| ty.base_type().is_none())));
    }
    retain_best_scoring(&mut candidates, |candidate| (0..count).filter(|i| is_exact(candidate, *i)).count());
    retain_best_scoring(&mut candidates, |candidate| {
        (0..count).filter(|i| is_exact(candidate, *i) || is_preferred(candidate, *i)).count()
    });
    if candidates.len() > 1 {
        for (i, _) in arguments.iter().enumerate().filter(|(_, argument)| **argument == Type::Unknown) {
            let categories = || candidates.iter().map(|candidate| candidate.types[i].category());
            let strings = categories().any(|category| category == TypeCategory::String);
            let first = categories().next();
            let agreed = first.filter(|first| categories().all(|category| category == *first));
            let Some(category) = (if strings { Some(TypeCategory::String) } else { agreed }) else { continue };
            candidates.retain(|candidate| candidate.types[i].category() == category);
            if candidates.iter().any(|candidate| candidate.types[i].is_preferred()) {
                candidates.retain(|candidate| candidate.types[i].is_preferred());
            }
        }
    }
    if candidates.len() > 1
        && let Some(ty) = same_known
    {
        let fits = |candidate: &Candidate| {
            candidate.types.iter().all(|parameter| can_cast(&ty, parameter, CastContext::Implicit))
        };
        if candidates.iter().filter(|candidate| fits(candidate)).count() == 1 {
            candidates.retain(fits);
        }
    }
    match candidates.len() {
        0 => Resolution::None,
        1 => Resolution::One(candidates.remove(0).into_resolved()),
        _ => Resolution::Several,
    }
}

/// Keeps the candidates with the highest score.
fn retain_best_scoring(candidates: &mut Vec<Candidate>, score: impl Fn(&Candidate) -> usize) {
    let best = candidates.iter().map(&score).max().unwrap_or(0);
    candidates.retain(|candidate| score(candidate) == best);
}

fn find_exact_match(functions: &'static [Function], arguments: &[Type]) -> Option<Candidate> {
    let concrete = |function: &&Function| {
        function.variadic.is_none() && function.parameters.iter().all(|p| matches!(p, Parameter::Exactly(_)))
    };
    let found = functions.iter().filter(concrete).find(|function| {
        function.parameters.len() == arguments.len()
            && function.parameters.iter().zip(arguments).all(|(p, a)| *p == Parameter::Exactly(a.clone()))
    })?;
    Candidate::new(found, arguments)
}

/// Returns the type of `anyelement` for an overload on enums or ranges. One of those must have a type, and all typed
/// arguments must agree without casts.
fn enum_or_subtype(parameters: &[&Parameter], arguments: &[Type]) -> Option<Type> {
    let typed =
        || parameters.iter().zip(arguments.iter().map(Type::without_domain)).filter(|(_, ty)| **ty != Type::Unknown);
    let element = typed().find_map(|(parameter, ty)| match parameter {
        Parameter::AnyEnum => ty.enum_labels().map(|_| ty),
        Parameter::AnyRange | Parameter::AnyMultirange => ty.range_subtype(),
        _ => None,
    })?;
    typed()
        .all(|(parameter, ty)| **parameter != Parameter::AnyElement || ty.same_base(element))
        .then(|| element.clone())
}

impl Candidate {
    /// Instantiates an overload for the arguments, or returns `None` if they do not cast implicitly.
    fn new(function: &'static Function, arguments: &[Type]) -> Option<Candidate> {
        let fixed = function.parameters.len();
        let enough = match function.variadic {
            Some(_) => arguments.len() > fixed,
            None => arguments.len() == fixed,
        };
        if !enough {
            return None;
        }
        let parameters: Vec<&Parameter> = (0..arguments.len())
            .map(|i| function.parameters.get(i).or(function.variadic.as_ref()))
            .collect::<Option<_>>()?;
        // `anyelement` resolves to the common type of its arguments and of the elements of `anyarray` arguments.
        let mut given = Vec::new();
        let mut polymorphic = false;
        for (parameter, argument) in parameters.iter().zip(arguments) {
            match (parameter, argument) {
                (Parameter::AnyElement, ty)
                    if function.name == "array_agg" && ty.is_domain() && ty.without_domain().element().is_some() =>
                {
                    return None;
                }
                (Parameter::AnyElement, ty) => {
                    polymorphic = true;
                    given.push(ty.clone());
                }
                (Parameter::AnyArray, Type::Unknown) => polymorphic = true,
                (Parameter::AnyArray, ty) => {
                    polymorphic = true;
                    given.push(ty.without_domain().element()?.clone());
                }
                (Parameter::AnyNonArray, ty) if ty.without_domain().element().is_some() => return None,
                _ => {}
            }
        }
        let needs_known =
            parameters.iter().any(|p| **p == Parameter::AnyArray) && !DEFAULTING_TO_TEXT.contains(&function.name);
        if polymorphic && needs_known && given.iter().all(|ty| *ty == Type::Unknown) {
            return None;
        }
        let is_exact =
            |p: &&Parameter| matches!(p, Parameter::AnyEnum | Parameter::AnyRange | Parameter::AnyMultirange);
        let element = if parameters.iter().any(is_exact) {
            enum_or_subtype(&parameters, arguments)?
        } else if polymorphic {
            common_type(&given, "argument").ok()?
        } else {
            Type::Unknown
        };
        let concrete = |parameter: &Parameter, argument: &Type| match parameter {
            Parameter::Exactly(ty) => ty.clone(),
            Parameter::AnyElement | Parameter::AnyEnum => element.clone(),
            Parameter::AnyRange => element.range_types().map_or(Type::Void, |[range, _]| range.clone()),
            Parameter::AnyMultirange => element.range_types().map_or(Type::Void, |[_, multirange]| multirange.clone()),
            Parameter::AnyArray => Type::array_of(element.clone()),
            Parameter::Any | Parameter::AnyNonArray if *argument == Type::Unknown => Type::Text,
            Parameter::Any | Parameter::AnyNonArray if argument.is_domain() && function.name != "pg_typeof" => {
                argument.without_domain().base()
            }
            Parameter::Any | Parameter::AnyNonArray => argument.clone(),
        };
        let types: Vec<Type> = parameters.iter().zip(arguments).map(|(p, a)| concrete(p, a)).collect();
        let fits = types.iter().zip(arguments).all(|(ty, argument)| can_cast(argument, ty, CastContext::Implicit));
        let result = concrete(&function.result, &Type::Text);
        let declared = parameters.iter().map(|parameter| matches!(parameter, Parameter::Exactly(_))).collect();
        fits.then_some(Candidate { function, types, declared, result })
    }

    fn into_resolved(self) -> ResolvedFunction {
        ResolvedFunction {
            name: self.function.name,
            arguments: self.types,
            result: self.result,
            kind: kind_of(&self.function.body),
            volatility: self.function.volatility,
            strict: self.function.strict,
            body: self.function.body,
            routine: None,
            since_version: self.function.since_version,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe_resolved_operator(left: Type, name: &str, right: Type) -> String {
        match resolve_operator(name, Some(&left), &right) {
            Ok(found) => format!("{} {} -> {}", found.arguments[0], found.arguments[1], found.result),
            Err(error) => error.state.to_string(),
        }
    }

    #[test]
    fn resolves_operators_like_postgresql() {
        use Type::*;
        assert_eq!(describe_resolved_operator(Int4, "+", Int8), "bigint bigint -> bigint");
        assert_eq!(describe_resolved_operator(Int4, "/", Numeric(None)), "numeric numeric -> numeric");
        assert_eq!(describe_resolved_operator(Int4, "+", Unknown), "integer integer -> integer");
        assert_eq!(describe_resolved_operator(Varchar(Some(3)), "=", Unknown), "text text -> boolean");
        assert_eq!(describe_resolved_operator(Name, "=", Unknown), "name name -> boolean");
        assert_eq!(describe_resolved_operator(Unknown, "=", Unknown), "text text -> boolean");
        assert_eq!(describe_resolved_operator(Oid, "=", Int4), "oid oid -> boolean");
        assert_eq!(describe_resolved_operator(Regclass, "=", Oid), "oid oid -> boolean");
        assert_eq!(describe_resolved_operator(Text, "||", Int4), "text integer -> text");
        assert_eq!(describe_resolved_operator(Unknown, "||", Unknown), "text text -> text");
        assert_eq!(
            describe_resolved_operator(Timestamptz(None), "-", Unknown),
            "timestamp with time zone timestamp with time zone -> interval"
        );
        assert_eq!(
            describe_resolved_operator(Timestamptz(None), "+", Interval(None)),
            "timestamp with time zone interval -> timestamp with time zone"
        );
        assert_eq!(describe_resolved_operator(Jsonb, "->", Unknown), "jsonb text -> jsonb");
        assert_eq!(describe_resolved_operator(Type::array_of(Int4), "||", Int4), "integer[] integer -> integer[]");
        assert_eq!(describe_resolved_operator(Type::array_of(Text), "=", Unknown), "text[] text[] -> boolean");
        assert_eq!(describe_resolved_operator(Type::array_of(Text), "||", Unknown), "text[] text[] -> text[]");
        assert_eq!(
            describe_resolved_operator(Int4, "^", Int4),
            "double precision double precision -> double precision"
        );
        assert_eq!(
            describe_resolved_operator(Time(None), "+", Interval(None)),
            "time without time zone interval -> time without time zone"
        );
        assert_eq!(
            describe_resolved_operator(Interval(None), "+", Time(None)),
            "interval time without time zone -> time without time zone"
        );
        assert_eq!(describe_resolved_operator(Int4, "=", Text), "42883");
        assert_eq!(describe_resolved_operator(Date, "+", Int4), "date integer -> date");
    }

    #[test]
    fn resolves_functions_like_postgresql() {
        let find = |name: &str, arguments: &[Type]| match resolve_function(name, arguments) {
            Ok(found) => found.result.to_string(),
            Err(error) => error.state.to_string(),
        };
        assert_eq!(find("sum", &[Type::Int4]), "bigint");
        assert_eq!(find("sum", &[Type::Int8]), "numeric");
        assert_eq!(find("avg", &[Type::Int2]), "numeric");
        assert_eq!(find("max", &[Type::Varchar(Some(9))]), "text");
        assert_eq!(find("count", &[]), "bigint");
        assert_eq!(find("length", &[Type::Unknown]), "integer");
        assert_eq!(find("abs", &[Type::Int4]), "integer");
        assert_eq!(find("round", &[Type::Int4]), "double precision");
        assert_eq!(find("round", &[Type::Numeric(None), Type::Int4]), "numeric");
        assert_eq!(find("array_length", &[Type::array_of(Type::Int4), Type::Int4]), "integer");
        assert_eq!(find("array_agg", &[Type::Int4]), "integer[]");
        assert_eq!(find("unnest", &[Type::array_of(Type::Text)]), "text");
        assert_eq!(find("concat", &[Type::Int4, Type::Unknown]), "text");
        assert_eq!(find("nothing", &[]), "42883");
        assert_eq!(find("length", &[Type::Int4]), "42883");
    }
}
