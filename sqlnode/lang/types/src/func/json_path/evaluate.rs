//! Evaluates an SQL/JSON path. Items are found depth first, so those before an error are the same as in PostgreSQL.

use std::cell::Cell;
use std::cmp::Ordering;

use super::datetime::DateTime;
use super::item::{Item, Sequence};
use super::methods::{ObjectIds, apply_numeric_method, method_error};
use crate::context::EvalContext;
use crate::datum::json_path::{Arithmetic, Comparison, LAST_LEVEL, Method, Node, Operator, Step};
use crate::datum::{Json, Numeric};
use crate::error::{Result, SqlError, SqlState};
use crate::func::regex::Pattern;

/// True, false, or unknown.
type Truth = Option<bool>;

/// Turns an error that the document caused into `None`. Errors of the path, limits and cancellation remain.
pub(super) fn suppress<T>(result: Result<T>) -> Result<Option<T>> {
    let is_of_data =
        |state: SqlState| state.as_str().starts_with("22") && state != SqlState::INVALID_REGULAR_EXPRESSION;
    match result {
        Err(error) if is_of_data(error.state) => Ok(None),
        other => other.map(Some),
    }
}

pub(super) struct Evaluator<'a> {
    pub(super) document: &'a Json,
    /// `None` for the operators, in which every variable is null.
    pub(super) variables: Option<&'a Json>,
    pub(super) is_lax: bool,
    pub(super) uses_time_zone: bool,
    pub(super) context: &'a EvalContext<'a>,
    pub(super) object_ids: ObjectIds,
    /// The bytes of all live sequences.
    pub(super) memory: Cell<usize>,
}

#[derive(Clone, Copy)]
struct Scope<'a> {
    /// The value of `@`.
    current: Option<&'a Item<'a>>,
    /// The value of `last`.
    last: i64,
    /// True in lax mode and after `.**`, where a step that does not fit an item yields nothing.
    is_lenient: bool,
    /// True if the caller suppresses the errors that the document causes.
    is_silent: bool,
}

impl Scope<'_> {
    fn mismatch(self, state: SqlState, message: impl std::fmt::Display) -> Result<()> {
        if self.is_lenient { Ok(()) } else { Err(SqlError::new(state, message.to_string())) }
    }

    fn wrong_kind(self, state: SqlState, step: &str, kind: &str) -> Result<()> {
        self.mismatch(state, format_args!("jsonpath {step} can only be applied to an {kind}"))
    }
}

impl Evaluator<'_> {
    /// Returns the items found up to the first error, and that error.
    pub(super) fn run<'v>(
        &'v self,
        root: &'v Node,
        one_suffices: bool,
        is_silent: bool,
    ) -> (Vec<Item<'v>>, Result<()>) {
        let (scope, mut found) =
            (Scope { current: None, last: 0, is_lenient: self.is_lax, is_silent }, self.sequence());
        let outcome = self.evaluate(root, scope, one_suffices && self.is_lax, &mut found);
        (std::mem::take(&mut found.items).into(), outcome)
    }

    fn sequence(&self) -> Sequence<'_> {
        Sequence::new(&self.memory)
    }

    fn evaluate<'v>(
        &'v self,
        node: &'v Node,
        scope: Scope<'v>,
        one_suffices: bool,
        out: &mut Sequence<'v>,
    ) -> Result<()> {
        let item = match node {
            Node::Access(base, steps) => return self.follow(base, steps, scope, one_suffices, out),
            Node::Sign { is_minus, operand } => {
                return apply_sign(*is_minus, &self.operand(operand, scope)?, one_suffices, out);
            }
            Node::Literal(json) => Item::Borrowed(json),
            Node::Document => Item::Borrowed(self.document),
            Node::Current => scope.current.map_or(Item::Borrowed(self.document), Item::reborrow),
            Node::Last => Item::number(scope.last),
            Node::Variable(name) => Item::Borrowed(self.variable(name)?),
            Node::Binary(Operator::Arithmetic(operator), left, right) => {
                Item::number(calculate(*operator, &self.operand(left, scope)?, &self.operand(right, scope)?)?)
            }
            predicate => Item::computed(self.test(predicate, scope)?.map_or(Json::Null, Json::Bool)),
        };
        out.push(item)
    }

    fn variable(&self, name: &str) -> Result<&Json> {
        self.variables.map_or(Some(&Json::Null), |variables| variables.member(name)).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("could not find jsonpath variable \"{name}\""))
        })
    }

    fn all<'v>(&'v self, node: &'v Node, scope: Scope<'v>) -> Result<Sequence<'v>> {
        let mut found = self.sequence();
        self.evaluate(node, scope, false, &mut found).map(|()| found)
    }

    /// Evaluates an operand. In lax mode, an array stands for its elements.
    fn operand<'v>(&'v self, node: &'v Node, scope: Scope<'v>) -> Result<Sequence<'v>> {
        let mut found = self.all(node, scope)?;
        if !self.is_lax || !found.items.iter().any(|item| matches!(item.json(), Some(Json::Array(_)))) {
            return Ok(found);
        }
        let mut flat = self.sequence();
        while let Some(item) = found.items.pop_front() {
            if let Item::Borrowed(Json::Array(elements)) = item {
                flat.push_all(elements)?;
            } else if let Some(Json::Array(elements)) = item.json() {
                elements.iter().try_for_each(|element| flat.push(Item::computed(element.clone())))?;
            } else {
                flat.push(item)?;
            }
        }
        Ok(flat)
    }

    /// Applies a chain of steps. The stack holds the unused results of each step, and the error that followed them.
    fn follow<'v>(
        &'v self,
        base: &'v Node,
        steps: &[Step],
        scope: Scope<'v>,
        one_suffices: bool,
        out: &mut Sequence<'v>,
    ) -> Result<()> {
        let lenient_from = steps.iter().position(|step| matches!(step, Step::Descendants(..))).unwrap_or(usize::MAX);
        let mut first = self.sequence();
        let mut stack = vec![(self.evaluate(base, scope, false, &mut first), first)];
        // For each `.**` that is at its starting item: its place in the stack, and the number of items after that one.
        // These are visited even if the starting item fails silently.
        let mut at_start: Vec<(usize, usize)> = Vec::new();
        while let Some((outcome, pending)) = stack.last_mut() {
            self.context.check_cancel()?;
            let Some(item) = pending.items.pop_front() else {
                let outcome = outcome.clone();
                stack.pop();
                at_start
                    .retain(|(level, members)| stack.get(*level).is_some_and(|(_, rest)| rest.items.len() == *members));
                match at_start.last().filter(|_| outcome.is_err()) {
                    Some((level, _)) => suppress(outcome).map(|_| stack.truncate(level + 1))?,
                    None => outcome?,
                }
                continue;
            };
            let at = stack.len() - 1;
            match steps.get(at) {
                Some(step) => {
                    let scope = Scope { is_lenient: scope.is_lenient || at > lenient_from, ..scope };
                    let mut next = self.sequence();
                    let is_container = matches!(item.json(), Some(Json::Array(_) | Json::Object(_)));
                    let outcome = self.apply_to_any(step, item, scope, &mut next);
                    if scope.is_silent && is_container && matches!(step, Step::Descendants(0, _)) {
                        at_start.push((stack.len(), next.items.len().saturating_sub(1)));
                    }
                    stack.push((outcome, next));
                }
                None if one_suffices => return out.push(item),
                None => out.push(item)?,
            }
        }
        Ok(())
    }

    fn apply_to_any<'v>(&self, step: &Step, item: Item<'v>, scope: Scope<'_>, out: &mut Sequence<'v>) -> Result<()> {
        let takes_arrays = matches!(
            step,
            Step::Elements(_) | Step::AllElements | Step::Descendants(..) | Step::Method(Method::Size | Method::Type)
        );
        match item {
            Item::Computed(json) => {
                let mut parts = self.sequence();
                let outcome = self.apply_to_any(step, Item::Borrowed(&json), scope, &mut parts);
                parts.items.drain(..).try_for_each(|part| out.push(part.into_owned()))?;
                outcome
            }
            Item::Borrowed(Json::Array(elements)) if self.is_lax && !takes_arrays => {
                elements.iter().try_for_each(|element| self.apply(step, Item::Borrowed(element), scope, out))
            }
            item => self.apply(step, item, scope, out),
        }
    }

    /// Applies a step to an item that is not [`Item::Computed`].
    fn apply<'v>(&self, step: &Step, item: Item<'v>, scope: Scope<'_>, out: &mut Sequence<'v>) -> Result<()> {
        self.context.check_cancel()?;
        let json = if let Item::Borrowed(json) = item { Some(json) } else { None };
        match (step, json) {
            (Step::Member(key), Some(object @ Json::Object(_))) => match object.member(key) {
                Some(value) => out.push(Item::Borrowed(value)),
                None => scope.mismatch(
                    SqlState::SQL_JSON_MEMBER_NOT_FOUND,
                    format_args!("JSON object does not contain key \"{key}\""),
                ),
            },
            (Step::Member(_), _) => scope.wrong_kind(SqlState::SQL_JSON_MEMBER_NOT_FOUND, "member accessor", "object"),
            (Step::AllMembers, Some(Json::Object(pairs))) => out.push_all(pairs.iter().map(|(_, value)| value)),
            (Step::AllMembers, _) => {
                scope.wrong_kind(SqlState::SQL_JSON_OBJECT_NOT_FOUND, "wildcard member accessor", "object")
            }
            (Step::AllElements, Some(Json::Array(elements))) => out.push_all(elements),
            (Step::AllElements, _) if self.is_lax => out.push(item),
            (Step::AllElements, _) => {
                scope.wrong_kind(SqlState::SQL_JSON_ARRAY_NOT_FOUND, "wildcard array accessor", "array")
            }
            (Step::Elements(ranges), Some(Json::Array(elements))) => {
                self.for_each_subscript(ranges, elements.len(), scope, &mut |at| {
                    out.push(Item::Borrowed(&elements[at]))
                })
            }
            (Step::Elements(ranges), _) if self.is_lax => self.for_each_subscript(ranges, 1, scope, &mut |_| {
                out.push(json.map_or_else(|| item.reborrow().into_owned(), Item::Borrowed))
            }),
            (Step::Elements(_), _) => scope.wrong_kind(SqlState::SQL_JSON_ARRAY_NOT_FOUND, "array accessor", "array"),
            (Step::Descendants(first, last), Some(json)) => push_descendants(json, 0, (*first, *last), out),
            (Step::Descendants(0, _), None) => out.push(item),
            (Step::Descendants(..), None) => Ok(()),
            (Step::Filter(condition), _) => {
                let truth = self.test(condition, Scope { current: Some(&item), ..scope })?;
                if truth == Some(true) { out.push(item) } else { Ok(()) }
            }
            (Step::Method(method), _) => self.apply_method(*method, &item, scope, out),
            (Step::DateTime(template), Some(Json::String(text))) => {
                out.push(Item::DateTime(Box::new(DateTime::parse(text, template.as_deref())?)))
            }
            (Step::DateTime(_), _) => {
                Err(method_error(SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION, "datetime", "a string"))
            }
        }
    }

    fn apply_method(&self, method: Method, item: &Item<'_>, scope: Scope<'_>, out: &mut Sequence<'_>) -> Result<()> {
        let text = |text: &str| Json::String(text.to_owned());
        match (method, item) {
            (Method::Type, Item::DateTime(time)) => out.push(Item::computed(text(&time.ty.to_string()))),
            (Method::Type, Item::Borrowed(json)) => out.push(Item::computed(text(json.type_name()))),
            (Method::Size, Item::Borrowed(Json::Array(elements))) => out.push(Item::number(elements.len() as i64)),
            (Method::Size, _) if self.is_lax => out.push(Item::number(1i64)),
            (Method::Size, _) => scope.wrong_kind(SqlState::SQL_JSON_ARRAY_NOT_FOUND, "item method .size()", "array"),
            (Method::KeyValue, Item::Borrowed(object @ Json::Object(pairs))) => {
                let id = Json::Number(self.object_ids.id_of(object, self.document).into());
                pairs.iter().try_for_each(|(key, value)| {
                    let fields = [("id", id.clone()), ("key", text(key)), ("value", value.clone())];
                    out.push(Item::computed(Json::Object(fields.map(|(name, it)| (name.to_owned(), it)).into())))
                })
            }
            (Method::KeyValue, _) => Err(method_error(SqlState::SQL_JSON_OBJECT_NOT_FOUND, "keyvalue", "an object")),
            _ => out.push(Item::number(apply_numeric_method(method, item)?)),
        }
    }

    fn for_each_subscript(
        &self,
        ranges: &[(Node, Option<Node>)],
        length: usize,
        scope: Scope<'_>,
        visit: &mut dyn FnMut(usize) -> Result<()>,
    ) -> Result<()> {
        let scope = Scope { last: length as i64 - 1, ..scope };
        for (from, to) in ranges {
            let from = self.subscript(from, scope)?;
            let to = to.as_ref().map_or(Ok(from), |to| self.subscript(to, scope))?;
            if from < 0 || from > to || to > scope.last {
                scope.mismatch(SqlState::INVALID_SQL_JSON_SUBSCRIPT, "jsonpath array subscript is out of bounds")?;
            }
            (from.max(0)..=to.min(scope.last)).try_for_each(|at| visit(at as usize))?;
        }
        Ok(())
    }

    fn subscript(&self, node: &Node, scope: Scope<'_>) -> Result<i64> {
        let invalid = |why: &str| {
            SqlError::new(SqlState::INVALID_SQL_JSON_SUBSCRIPT, format!("jsonpath array subscript is {why}"))
        };
        let found = self.all(node, scope)?;
        let number = found.single_number().ok_or_else(|| invalid("not a single numeric value"))?.truncate(0)?;
        number.to_i64().filter(|at| i32::try_from(*at).is_ok()).ok_or_else(|| invalid("out of integer range"))
    }

    fn test(&self, predicate: &Node, scope: Scope<'_>) -> Result<Truth> {
        let scope = Scope { is_silent: true, ..scope };
        match predicate {
            Node::Binary(operator @ (Operator::And | Operator::Or), left, right) => {
                let (decisive, left) = (*operator == Operator::Or, self.test(left, scope)?);
                if left == Some(decisive) {
                    return Ok(left);
                }
                self.test(right, scope).map(|right| if right == Some(!decisive) { left } else { right })
            }
            Node::Not(inner) => Ok(self.test(inner, scope)?.map(|truth| !truth)),
            Node::IsUnknown(inner) => Ok(Some(self.test(inner, scope)?.is_none())),
            Node::Exists(path) => {
                let mut found = self.sequence();
                Ok(suppress(self.evaluate(path, scope, self.is_lax, &mut found))?.map(|()| !found.items.is_empty()))
            }
            other => suppress(self.test_items(other, scope)).map(Option::flatten),
        }
    }

    /// Evaluates a comparison or a test of strings, which holds if it does for any of its operands' items.
    fn test_items(&self, predicate: &Node, scope: Scope<'_>) -> Result<Truth> {
        match predicate {
            Node::Binary(Operator::Compare(comparison), left, right) => {
                let (left, right) = (self.operand(left, scope)?, self.operand(right, scope)?);
                self.any(&left, |left| self.any(&right, |right| self.compare(*comparison, left, right)))
            }
            Node::Binary(Operator::StartsWith, subject, prefix) => {
                let (subject, prefix) = (self.operand(subject, scope)?, self.all(prefix, scope)?);
                let prefix = prefix.items.front().and_then(Item::as_str);
                self.any(&subject, |item| Ok(item.as_str().zip(prefix).map(|(text, prefix)| text.starts_with(prefix))))
            }
            Node::LikeRegex { subject, pattern, flags } => {
                let pattern = Pattern::compile(pattern, &regex_flags(flags), self.context)?;
                let subject = self.operand(subject, scope)?;
                self.any(&subject, |item| item.as_str().map(|text| pattern.is_match(text, self.context)).transpose())
            }
            _ => Err(SqlError::internal("a jsonpath expression stands for a predicate")),
        }
    }

    /// Combines the results of a test. True prevails in lax mode, and unknown in strict mode.
    fn any(&self, sequence: &Sequence<'_>, test: impl Fn(&Item<'_>) -> Result<Truth>) -> Result<Truth> {
        let mut result = Some(false);
        for item in &sequence.items {
            self.context.check_cancel()?;
            match test(item)? {
                Some(false) => {}
                truth if truth.is_some() == self.is_lax => return Ok(truth),
                truth => result = truth,
            }
        }
        Ok(result)
    }

    fn compare(&self, comparison: Comparison, left: &Item<'_>, right: &Item<'_>) -> Result<Truth> {
        let order = match (left, right) {
            (Item::DateTime(left), Item::DateTime(right)) => left.compare(right, self.uses_time_zone, self.context)?,
            _ => match (left.json(), right.json()) {
                (Some(Json::Null), Some(Json::Null)) => Some(Ordering::Equal),
                (Some(Json::Null), _) | (_, Some(Json::Null)) => return Ok(Some(comparison == Comparison::NotEqual)),
                (Some(Json::Bool(left)), Some(Json::Bool(right))) => Some(left.cmp(right)),
                (Some(Json::Number(left)), Some(Json::Number(right))) => Some(left.cmp(right)),
                (Some(Json::String(left)), Some(Json::String(right))) => Some(left.cmp(right)),
                _ => None,
            },
        };
        Ok(order.map(match comparison {
            Comparison::Equal => Ordering::is_eq,
            Comparison::NotEqual => Ordering::is_ne,
            Comparison::Less => Ordering::is_lt,
            Comparison::LessOrEqual => Ordering::is_le,
            Comparison::Greater => Ordering::is_gt,
            Comparison::GreaterOrEqual => Ordering::is_ge,
        }))
    }
}

/// Translates XQuery's flags to those of SQL's regular expressions.
fn regex_flags(flags: &str) -> String {
    let newlines = match (flags.contains('s'), flags.contains('m')) {
        (false, false) => 'p',
        (false, true) => 'n',
        (true, false) => 's',
        (true, true) => 'w',
    };
    flags.chars().filter(|flag| matches!(flag, 'i' | 'q')).chain([newlines]).collect()
}

fn push_descendants<'v>(json: &'v Json, level: u32, levels: (u32, u32), out: &mut Sequence<'v>) -> Result<()> {
    let is_leaf = level > 0 && !matches!(json, Json::Array(_) | Json::Object(_));
    if level >= levels.0 || (is_leaf && levels == (LAST_LEVEL, LAST_LEVEL)) {
        out.push(Item::Borrowed(json))?;
    }
    let descend = |child| push_descendants(child, level + 1, levels, out);
    match json {
        Json::Array(elements) if level < levels.1 => elements.iter().try_for_each(descend),
        Json::Object(pairs) if level < levels.1 => pairs.iter().map(|(_, value)| value).try_for_each(descend),
        _ => Ok(()),
    }
}

fn apply_sign(is_minus: bool, operand: &Sequence<'_>, one_suffices: bool, out: &mut Sequence<'_>) -> Result<()> {
    operand.items.iter().try_for_each(|item| match item.as_number() {
        Some(number) => out.push(Item::number(if is_minus { number.negate() } else { number.clone() })),
        None if one_suffices => Ok(()),
        None => {
            let sign = if is_minus { '-' } else { '+' };
            let message = format!("operand of unary jsonpath operator {sign} is not a numeric value");
            Err(SqlError::new(SqlState::SQL_JSON_NUMBER_NOT_FOUND, message))
        }
    })
}

fn calculate(operator: Arithmetic, left: &Sequence<'_>, right: &Sequence<'_>) -> Result<Numeric> {
    let invalid = |side: &str| {
        let symbol = Operator::Arithmetic(operator).symbol();
        let message = format!("{side} operand of jsonpath operator {symbol} is not a single numeric value");
        SqlError::new(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, message)
    };
    let left = left.single_number().ok_or_else(|| invalid("left"))?;
    let right = right.single_number().ok_or_else(|| invalid("right"))?;
    match operator {
        Arithmetic::Add => left.add(right),
        Arithmetic::Subtract => left.subtract(right),
        Arithmetic::Multiply => left.multiply(right),
        Arithmetic::Divide => left.divide(right),
        Arithmetic::Remainder => left.remainder(right),
    }
}
