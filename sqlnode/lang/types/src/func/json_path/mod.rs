//! The functions and operators that apply an SQL/JSON path to a `jsonb` document.

mod datetime;
mod evaluate;
mod item;
mod methods;

use super::arguments::{bool_arg, bytes_arg, invalid_parameter_error, json_arg};
use super::entry::{Call, Entry, Rows};
use crate::datum::size_limits::SizeCounter;
use crate::datum::{Json, Value, json_path};
use crate::error::{Result, SqlError, SqlState};
use evaluate::{Evaluator, suppress};
use item::Item;

/// The arguments `target, path [, vars [, silent]]` of a call.
struct Request<'a> {
    arguments: &'a [Value],
    call: &'a Call<'a>,
    variables: Option<&'a Json>,
    is_silent: bool,
    uses_time_zone: bool,
}

impl<'a> Request<'a> {
    fn function(arguments: &'a [Value], call: &'a Call<'a>, uses_time_zone: bool) -> Self {
        static NO_VARIABLES: Json = Json::Object(Vec::new());
        let variables = Some(arguments.get(2).map_or(&NO_VARIABLES, json_arg));
        Request { arguments, call, variables, is_silent: arguments.get(3).is_some_and(bool_arg), uses_time_zone }
    }

    fn operator(arguments: &'a [Value], call: &'a Call<'a>) -> Self {
        Request { arguments, call, variables: None, is_silent: true, uses_time_zone: false }
    }

    /// Calls `finish` with the items found, and with whether the search ended without a suppressed error.
    fn run<T>(&self, one_suffices: bool, finish: impl FnOnce(Vec<Item<'_>>, bool) -> Result<T>) -> Result<T> {
        if !matches!(self.variables, None | Some(Json::Object(_))) {
            return Err(invalid_parameter_error("\"vars\" argument is not an object"));
        }
        let path = json_path::parse(bytes_arg(&self.arguments[1]))?;
        let evaluator = Evaluator {
            document: json_arg(&self.arguments[0]),
            variables: self.variables,
            is_lax: path.is_lax,
            uses_time_zone: self.uses_time_zone,
            context: self.call.context,
            object_ids: Default::default(),
            memory: Default::default(),
        };
        let (items, outcome) = evaluator.run(&path.root, one_suffices, self.is_silent);
        finish(items, if self.is_silent { suppress(outcome)?.is_some() } else { outcome.map(|()| true)? })
    }

    fn exists(&self) -> Result<Value> {
        self.run(true, |items, is_complete| Ok(if is_complete { Value::Bool(!items.is_empty()) } else { Value::Null }))
    }

    fn matches(&self) -> Result<Value> {
        self.run(false, |items, _| match items.first().filter(|_| items.len() == 1).and_then(Item::json) {
            Some(Json::Bool(truth)) => Ok(Value::Bool(*truth)),
            Some(Json::Null) => Ok(Value::Null),
            _ if self.is_silent => Ok(Value::Null),
            _ => Err(SqlError::new(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, "single boolean result is expected")),
        })
    }

    fn all(&self) -> Result<Vec<Json>> {
        let mut size = SizeCounter::default();
        self.run(false, |items, _| {
            items.into_iter().map(Item::into_json).map(|json| size.add(json.memory_bytes()).map(|()| json)).collect()
        })
    }

    fn rows(&self) -> Result<Rows> {
        Ok(Box::new(self.all()?.into_iter().map(|json| Value::json(json).bounded())))
    }

    fn array(&self) -> Result<Value> {
        Ok(Value::json(Json::Array(self.all()?)))
    }

    fn first(&self) -> Result<Value> {
        self.run(false, |items, _| Ok(items.into_iter().next().map_or(Value::Null, |it| Value::json(it.into_json()))))
    }
}

/// Declares each function and its `_tz` variant, with none, one or both of the optional arguments.
macro_rules! overloads {
    ($($kind:ident $name:literal $result:literal $method:ident;)*) => {
        &[$(
            Entry::$kind($name, "jsonb jsonpath", $result, overloads!(@$method false)),
            Entry::$kind($name, "jsonb jsonpath jsonb", $result, overloads!(@$method false)),
            Entry::$kind($name, "jsonb jsonpath jsonb bool", $result, overloads!(@$method false)),
            Entry::$kind(concat!($name, "_tz"), "jsonb jsonpath", $result, overloads!(@$method true)).stable(),
            Entry::$kind(concat!($name, "_tz"), "jsonb jsonpath jsonb", $result, overloads!(@$method true)).stable(),
            Entry::$kind(concat!($name, "_tz"), "jsonb jsonpath jsonb bool", $result, overloads!(@$method true)).stable(),
        )*]
    };
    (@$method:ident $uses_time_zone:literal) => {
        |a, call| Request::function(a, call, $uses_time_zone).$method()
    };
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = overloads! {
    scalar "jsonb_path_exists" "bool" exists;
    scalar "jsonb_path_match" "bool" matches;
    set_returning "jsonb_path_query" "jsonb" rows;
    scalar "jsonb_path_query_array" "jsonb" array;
    scalar "jsonb_path_query_first" "jsonb" first;
};

pub(super) const VERSION_7_OPERATORS: &[Entry] = &[
    Entry::scalar("@?", "jsonb jsonpath", "bool", |a, call| Request::operator(a, call).exists()),
    Entry::scalar("@@", "jsonb jsonpath", "bool", |a, call| Request::operator(a, call).matches()),
];
