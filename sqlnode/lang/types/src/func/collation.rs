//! The internal functions that order text by a locale. The binder calls them where a collation applies, with the
//! locale's BCP 47 tag as the first argument.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::sync::Arc;

use icu_collator::CollatorBorrowed;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_locale_core::Locale;

use super::arguments::{check_result_size, invalid_parameter_error, text_arg};
use super::entry::{Accumulator, Call, Entry, Function, Implementation, Parameter};
use crate::context::EvalContext;
use crate::datum::size_limits::SizeCounter;
use crate::datum::{Array, Type, Value};
use crate::error::{Result, SqlError};

/// The version of the collation data, as the catalog shows it.
pub const COLLATION_VERSION: &str = "icu4x-2.4";

const CACHED_COLLATORS_MAX: usize = 4;
const TAG_BYTES_MAX: usize = 128;
/// A bound on the growth of a text in its sort key, by which a text that is too long is refused beforehand.
const KEY_GROWTH_MAX: usize = 32;

thread_local! {
    static CACHE: RefCell<Vec<(String, CollatorBorrowed<'static>)>> = const { RefCell::new(Vec::new()) };
}

fn new_collator(tag: &str) -> Result<CollatorBorrowed<'static>> {
    let locale = (tag.len() <= TAG_BYTES_MAX).then(|| Locale::try_from_str(tag).ok()).flatten();
    let locale = locale.ok_or_else(|| invalid_parameter_error(format!("\"{tag}\" is not a BCP 47 language tag")))?;
    let mut options = CollatorOptions::default();
    for (key, value) in locale.extensions.unicode.keywords.iter() {
        match (key.as_str(), value.to_string().as_str()) {
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("ks", "identic") => options.strength = Some(Strength::Identical),
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            ("ka", "noignore") => options.alternate_handling = Some(AlternateHandling::NonIgnorable),
            ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
            ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
            ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
            ("kc", "" | "true") => options.case_level = Some(CaseLevel::On),
            // The library reads these itself, or they are its defaults.
            ("co" | "kf" | "kn" | "kk", _) | ("kc", "false") | ("kv", "punct") => {}
            (key, value) => return Err(SqlError::unsupported(format!("the collation setting \"{key}-{value}\""))),
        }
    }
    CollatorBorrowed::try_new((&locale).into(), options)
        .map_err(|_| SqlError::unsupported(format!("the locale \"{tag}\"")))
}

/// Checks that text can be ordered by a BCP 47 language tag.
pub fn check_locale(tag: &str) -> Result<()> {
    new_collator(tag).map(|_| ())
}

/// Returns bytes that sort like the text. They end with the text itself, so only equal texts have equal keys.
fn text_key(tag: &str, text: &str) -> Result<Value> {
    check_result_size(text.len().saturating_mul(KEY_GROWTH_MAX))?;
    CACHE.with_borrow_mut(|recent| {
        let found = recent.iter().position(|(known, _)| known == tag);
        if found.is_none() {
            recent.insert(0, (tag.to_owned(), new_collator(tag)?));
            recent.truncate(CACHED_COLLATORS_MAX);
        }
        let mut key: Vec<u8> = Vec::new();
        let Ok(()) = recent[found.unwrap_or(0)].1.write_sort_key_to(text, &mut key);
        key.extend([0].into_iter().chain(text.bytes()));
        Ok(Value::Bytea(key.into()))
    })
}

fn sort_key(tag: &Value, value: &Value, context: &EvalContext<'_>) -> Result<Value> {
    context.check_cancel()?;
    match value {
        Value::Text(text) => text_key(text_arg(tag), text),
        Value::Array(array) => {
            let mut size = SizeCounter::default();
            let values =
                array.values.iter().map(|it| size.count_element(sort_key(tag, it, context)?)).collect::<Result<_>>()?;
            Ok(Value::Array(Arc::new(Array { element: Type::Bytea, dimensions: array.dimensions.clone(), values })))
        }
        _ => Ok(Value::Null),
    }
}

/// The least or greatest value so far, with its key.
#[derive(Clone)]
struct Extreme(Ordering, Option<(Value, Value)>);

impl Accumulator for Extreme {
    fn update(&mut self, a: &[Value], context: &EvalContext<'_>) -> Result<()> {
        for value in a[1..].iter().filter(|value| !value.is_null()) {
            let key = sort_key(&a[0], value, context)?;
            if self.1.as_ref().is_none_or(|(_, best)| key.cmp(best) == self.0) {
                self.1 = Some((value.clone(), key));
            }
        }
        Ok(())
    }

    fn fork(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(self.clone()))
    }

    fn finish(&mut self, _: &EvalContext<'_>) -> Result<Value> {
        Ok(self.1.as_ref().map_or(Value::Null, |(value, _)| value.clone()))
    }
}

fn extreme(a: &[Value], call: &Call<'_>, wanted: Ordering) -> Result<Value> {
    let mut state = Extreme(wanted, None);
    state.update(a, call.context).and_then(|()| state.finish(call.context))
}

/// The counterparts of the functions and operators that depend on a collation's letters.
const ON_LETTERS: &str = "_collated_lower _collated_upper _collated_initcap _collated_substring _collated_~~* \
    _collated_!~~* _collated_~ _collated_!~ _collated_~* _collated_!~* _collated_regexp_count _collated_regexp_instr \
    _collated_regexp_like _collated_regexp_match _collated_regexp_matches _collated_regexp_replace \
    _collated_regexp_split_to_array _collated_regexp_split_to_table _collated_regexp_substr";

/// Returns the counterpart that takes a locale first, if the overload depends on a collation's letters.
pub(super) fn with_locale(function: &Function) -> Option<Function> {
    let text = Parameter::Exactly(Type::Text);
    let takes_text = function.parameters.iter().take(2).all(|it| *it == text);
    let name =
        ON_LETTERS.split(' ').find(|name| takes_text && name.strip_prefix("_collated_") == Some(function.name))?;
    let body = match function.body {
        Implementation::Scalar(body) => Implementation::CollatedScalar(body),
        Implementation::Set(body) => Implementation::CollatedSet(body),
        _ => return None,
    };
    let parameters = [text].into_iter().chain(function.parameters.clone()).collect();
    Some(Function { name, parameters, body, since_version: 7, ..function.clone() })
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("_collate", "oid anyelement", "anyelement", |a, _| Ok(a[1].clone())),
    Entry::scalar("_collated_key", "text text", "bytea", |a, call| sort_key(&a[0], &a[1], call.context)),
    Entry::scalar("_collated_key", "text text[]", "bytea[]", |a, call| sort_key(&a[0], &a[1], call.context)),
    Entry::aggregate("_collated_min", "text anyelement", "anyelement", |_, _| Box::new(Extreme(Ordering::Less, None))),
    Entry::aggregate("_collated_max", "text anyelement", "anyelement", |_, _| {
        Box::new(Extreme(Ordering::Greater, None))
    }),
    Entry::scalar("_collated_least", "text variadic anyelement", "anyelement", |a, call| {
        extreme(a, call, Ordering::Less)
    })
    .non_strict(),
    Entry::scalar("_collated_greatest", "text variadic anyelement", "anyelement", |a, call| {
        extreme(a, call, Ordering::Greater)
    })
    .non_strict(),
];
