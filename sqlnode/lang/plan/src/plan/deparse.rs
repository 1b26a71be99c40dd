//! Deparses bound expressions to SQL exactly as PostgreSQL prints them: with parentheses around operators, visible
//! casts and typed constants. Schema tools compare this text verbatim.
//!
//! Only expressions that are valid in a default, a check or an index predicate are supported.

use rockpool_catalog::Table;
use rockpool_types::{CastContext, TextContext, Type, Value, encode_text, quote_identifier};

use super::{Expr, Intrinsic, SequenceCall};

/// Options and context for deparsing an expression.
pub struct Deparser<'a> {
    /// Omit unnecessary parentheses, as `psql` requests.
    pub pretty: bool,
    /// The table whose columns the expression references by position.
    pub table: Option<&'a Table>,
    /// The context for formatting constants and naming OIDs.
    pub text: TextContext<'a>,
}

/// The kind of an expression's parent, which decides whether it needs parentheses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ParentKind {
    /// No parent, or one that delimits its operands itself, such as a function call.
    Nothing,
    Operator,
    And,
    Or,
    Not,
    Cast,
}

/// Renders an expression as SQL. A top-level implicit or assignment cast is omitted.
pub fn deparse(expr: &Expr, style: &Deparser<'_>) -> String {
    let inner = match expr {
        Expr::Cast { expr, context, .. } if *context != CastContext::Explicit => expr,
        other => other,
    };
    match inner {
        Expr::Constant(value, ty) => style.render_constant(value, &ty.base()),
        _ => style.render_expr(inner, ParentKind::Nothing),
    }
}

/// A longer chain of operators has no inner parentheses, since the parser limits their depth and must read a dump.
const NESTED_CHAIN_MAX: usize = 24;

/// Returns true if both operators associate to the left with the same precedence.
fn chains_with(one: &str, other: &str) -> bool {
    [&["+", "-"][..], &["*", "/", "%"], &["||"]].iter().any(|level| level.contains(&one) && level.contains(&other))
}

/// Placeholder for expressions that can't occur in the catalog.
const UNSUPPORTED_PLACEHOLDER: &str = "?";

fn quote_literal(text: &str) -> String {
    let plain = format!("'{}'", text.replace('\'', "''"));
    if text.contains('\\') { format!("E{}", plain.replace('\\', "\\\\")) } else { plain }
}

impl Deparser<'_> {
    fn render_expr(&self, expr: &Expr, parent: ParentKind) -> String {
        rockpool_budget::deeper(|| self.render_by_kind(expr, parent))
    }

    fn render_by_kind(&self, expr: &Expr, parent: ParentKind) -> String {
        match expr {
            // The padding of a `char(n)` value comes from its type, so that keeps its length.
            Expr::Constant(value, ty @ Type::Char(Some(_))) => self.render_constant(value, ty),
            Expr::Constant(value, ty) => self.render_constant(value, &ty.base()),
            // The row that a trigger's condition reads has qualified names.
            Expr::Column { id, .. } if let Some(table @ Table { id: 0, .. }) = self.table => {
                table.columns[id.table_position()].name.clone()
            }
            Expr::Column { id, .. } => self.render_column(id.table_position()),
            // Two bare row constructors would be compared field by field, where NULLs are not equal.
            Expr::Compare { op, left, right }
                if [left, right].iter().all(|side| matches!(***side, Expr::Record(_, None))) =>
            {
                let [left, right] = [left, right].map(|side| Expr::Record(vec![Expr::clone(side)], None));
                self.render_operator(&left, op.symbol(), &right, parent)
            }
            Expr::Compare { op, left, right } => self.render_operator(left, op.symbol(), right, parent),
            Expr::Call { function, args, .. } if let Some(routine) = function.routine() => {
                self.render_routine_call(routine.oid, args)
            }
            Expr::Call { function, args, .. } => self.render_call(function.name, args, parent),
            Expr::Cast { expr, to, .. } => self.render_cast(expr, to),
            Expr::And(list) => self.render_and_or(
                list,
                " AND ",
                ParentKind::And,
                matches!(parent, ParentKind::Or | ParentKind::Nothing | ParentKind::And),
            ),
            Expr::Or(list) => {
                self.render_and_or(list, " OR ", ParentKind::Or, matches!(parent, ParentKind::Nothing | ParentKind::Or))
            }
            Expr::Not(inner) => match inner.as_ref() {
                Expr::IsNull(of) => self.render_postfix_test(of, "IS NOT NULL", parent),
                Expr::IsTruth(of, true) => self.render_postfix_test(of, "IS NOT TRUE", parent),
                Expr::IsTruth(of, false) => self.render_postfix_test(of, "IS NOT FALSE", parent),
                Expr::Same(left, right) => self.render_operator(left, "IS DISTINCT FROM", right, parent),
                Expr::InList { expr, list } => self.render_in_list(expr, list, true, parent),
                inner => {
                    let text = format!("NOT {}", self.render_expr(inner, ParentKind::Not));
                    self.parenthesize(
                        text,
                        matches!(parent, ParentKind::Nothing | ParentKind::And | ParentKind::Or | ParentKind::Not),
                    )
                }
            },
            Expr::IsNull(of) => self.render_postfix_test(of, "IS NULL", parent),
            Expr::IsTruth(of, true) => self.render_postfix_test(of, "IS TRUE", parent),
            Expr::IsTruth(of, false) => self.render_postfix_test(of, "IS FALSE", parent),
            Expr::Same(left, right) => {
                let distinct = self.render_operator(left, "IS DISTINCT FROM", right, ParentKind::Not);
                self.parenthesize(format!("NOT {distinct}"), parent == ParentKind::Nothing)
            }
            Expr::Case { branches, otherwise, .. } => {
                let mut text = "\nCASE".to_string();
                for (when, then) in branches {
                    let (when, then) =
                        (self.render_expr(when, ParentKind::Nothing), self.render_expr(then, ParentKind::Nothing));
                    text.push_str(&format!("\n    WHEN {when} THEN {then}"));
                }
                text.push_str(&format!("\n    ELSE {}\nEND", self.render_expr(otherwise, ParentKind::Nothing)));
                text
            }
            Expr::Coalesce(list, _) => format!("COALESCE({})", self.render_list(list)),
            Expr::Extreme(true, list, _) => format!("GREATEST({})", self.render_list(list)),
            Expr::Extreme(false, list, _) => format!("LEAST({})", self.render_list(list)),
            Expr::InList { expr, list } => self.render_in_list(expr, list, false, parent),
            Expr::Quantified { left, array, comparison, all } => {
                let symbol = match comparison.as_ref() {
                    Expr::Compare { op, .. } => op.symbol(),
                    Expr::Call { function, .. } => function.name,
                    _ => UNSUPPORTED_PLACEHOLDER,
                };
                let word = if *all { "ALL" } else { "ANY" };
                let left = self.render_expr(left, ParentKind::Operator);
                let text = format!("{left} {symbol} {word} ({})", self.render_expr(array, ParentKind::Nothing));
                self.parenthesize(text, matches!(parent, ParentKind::Nothing))
            }
            Expr::Array(list, ty) if list.is_empty() => format!("ARRAY[]::{}", self.type_name(ty)),
            Expr::Array(list, _) => format!("ARRAY[{}]", self.render_list(list)),
            Expr::Subscript { array, indexes, .. } => {
                let array = match array.as_ref() {
                    Expr::Column { .. } | Expr::Intrinsic { .. } => self.render_expr(array, ParentKind::Nothing),
                    other => format!("({})", self.render_expr(other, ParentKind::Nothing)),
                };
                let mut text = array;
                for index in indexes {
                    text.push_str(&format!("[{}]", self.render_expr(index, ParentKind::Nothing)));
                }
                text
            }
            Expr::Sequence { call, args, .. } => {
                let name = match call {
                    SequenceCall::Next => "nextval",
                    SequenceCall::Curr => "currval",
                    SequenceCall::Last => "lastval",
                    SequenceCall::Set => "setval",
                };
                format!("{name}({})", self.render_list(args))
            }
            Expr::Record(_, Some(_)) => {
                format!("{}.*", self.table.map_or_else(String::new, |t| quote_identifier(&t.name)))
            }
            Expr::Record(list, None) => format!("ROW({})", self.render_list(list)),
            Expr::Element(..) => "VALUE".to_string(),
            Expr::Intrinsic { op, args, .. } => {
                self.render_field(op, args).unwrap_or_else(|| UNSUPPORTED_PLACEHOLDER.to_string())
            }
            Expr::Param(..) | Expr::Subquery(_) | Expr::RowId => UNSUPPORTED_PLACEHOLDER.to_string(),
        }
    }

    /// Returns a type's name as written after `::`.
    fn type_name(&self, ty: &Type) -> String {
        ty.user_defined().and_then(|_| self.text.catalog.user_type_name(ty.oid())).unwrap_or_else(|| ty.to_string())
    }

    fn render_field(&self, op: &Intrinsic, args: &[Expr]) -> Option<String> {
        let (Intrinsic::Field(at), [row]) = (op, args) else { return None };
        let (name, text) =
            (quote_identifier(row.ty().fields()?.names().get(*at)?), self.render_expr(row, ParentKind::Nothing));
        Some(if matches!(row, Expr::Intrinsic { .. } | Expr::Subscript { .. }) {
            format!("{text}.{name}")
        } else {
            format!("({text}).{name}")
        })
    }

    fn render_column(&self, place: usize) -> String {
        let column = self.table.and_then(|table| table.columns.get(place));
        column.map_or_else(|| UNSUPPORTED_PLACEHOLDER.to_string(), |column| quote_identifier(&column.name))
    }

    fn render_list(&self, list: &[Expr]) -> String {
        list.iter().map(|item| self.render_expr(item, ParentKind::Nothing)).collect::<Vec<_>>().join(", ")
    }

    /// Returns true if an operator under this parent needs no parentheses in pretty mode.
    fn needs_no_parentheses(&self, parent: ParentKind) -> bool {
        !matches!(parent, ParentKind::Operator | ParentKind::Cast)
    }

    /// Parenthesizes `text`, except in pretty mode when it is unambiguous (`clear`).
    fn parenthesize(&self, text: String, clear: bool) -> String {
        if self.pretty && clear { text } else { format!("({text})") }
    }

    fn render_and_or(&self, list: &[Expr], word: &str, inside: ParentKind, clear: bool) -> String {
        let parts: Vec<String> = list.iter().map(|part| self.render_expr(part, inside)).collect();
        self.parenthesize(parts.join(word), clear)
    }

    fn render_operator(&self, left: &Expr, symbol: &str, right: &Expr, parent: ParentKind) -> String {
        let (mut first, mut links) = (left, vec![(symbol, right)]);
        while let Expr::Call { function, args, .. } = first
            && let [left, right] = &args[..]
            && function.routine().is_none()
            && chains_with(function.name, symbol)
        {
            links.push((function.name, right));
            first = left;
        }
        if links.len() <= NESTED_CHAIN_MAX {
            first = left;
            links.truncate(1);
        }
        let mut text = self.render_expr(first, ParentKind::Operator);
        for (symbol, operand) in links.into_iter().rev() {
            text.extend([" ", symbol, " ", &self.render_expr(operand, ParentKind::Operator)]);
        }
        self.parenthesize(text, self.needs_no_parentheses(parent))
    }

    fn render_routine_call(&self, oid: u32, args: &[Expr]) -> String {
        let (names, mut args) =
            (self.text.catalog, args.iter().map(|arg| self.render_expr(arg, ParentKind::Nothing)).collect::<Vec<_>>());
        let marker = names.routine_text(oid, rockpool_types::RoutineText::LastArgumentPrefix).unwrap_or_default();
        args.last_mut().into_iter().for_each(|last| last.insert_str(0, &marker));
        format!("{}({})", names.function_name(oid).unwrap_or_default(), args.join(", "))
    }

    fn render_postfix_test(&self, of: &Expr, words: &str, parent: ParentKind) -> String {
        let text = format!("{} {words}", self.render_expr(of, ParentKind::Operator));
        self.parenthesize(text, self.needs_no_parentheses(parent))
    }

    fn render_call(&self, name: &str, args: &[Expr], parent: ParentKind) -> String {
        let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
        let inner = |arg: &Expr| self.render_expr(arg, ParentKind::Nothing);
        match (name, args) {
            (super::COLLATE_FUNCTION, [Expr::Constant(Value::Oid(id), _), value]) => {
                let name = self.text.catalog.collation_name(*id).unwrap_or_else(|| id.to_string());
                format!("({} COLLATE {name})", self.render_expr(value, ParentKind::Operator))
            }
            (_, [_, args @ ..]) if name.starts_with(super::COLLATED_PREFIX) => {
                match (&name[super::COLLATED_PREFIX.len()..], args) {
                    ("key", [value]) => self.render_expr(value, parent),
                    (name @ ("least" | "greatest"), _) => {
                        format!("{}({})", name.to_uppercase(), self.render_list(args))
                    }
                    (name, _) => self.render_call(name, args, parent),
                }
            }
            (_, [left, right]) if !is_name => self.render_operator(left, name, right, parent),
            (_, [right]) if !is_name => {
                let text = format!("{name} {}", self.render_expr(right, ParentKind::Operator));
                self.parenthesize(text, self.needs_no_parentheses(parent))
            }
            ("_point_coordinates", [point]) => self.render_expr(point, parent),
            ("_current_time", _) => self.render_call("current_time", args, parent),
            (_, []) if is_value_function(name) => name.to_uppercase(),
            (_, [digits]) if is_value_function(name) => format!("{}({})", name.to_uppercase(), inner(digits)),
            // Print functions such as `extract` and `position` in their special SQL syntax, which is how they are
            // usually written.
            ("extract", [Expr::Constant(Value::Text(field), _), from]) => {
                format!("EXTRACT({field} FROM {})", inner(from))
            }
            ("timezone", [zone, time]) => {
                format!(
                    "({} AT TIME ZONE {})",
                    self.render_expr(time, ParentKind::Operator),
                    self.render_expr(zone, ParentKind::Operator)
                )
            }
            ("position", [text, part]) => format!("POSITION(({}) IN ({}))", inner(part), inner(text)),
            ("overlay", [text, by, from]) => {
                format!("OVERLAY({} PLACING {} FROM {})", inner(text), inner(by), inner(from))
            }
            ("overlay", [text, by, from, length]) => {
                format!("OVERLAY({} PLACING {} FROM {} FOR {})", inner(text), inner(by), inner(from), inner(length))
            }
            ("substring", [text, from]) => format!("SUBSTRING({} FROM {})", inner(text), inner(from)),
            ("substring", [text, from, length]) => {
                format!("SUBSTRING({} FROM {} FOR {})", inner(text), inner(from), inner(length))
            }
            _ => format!("{}({})", quote_identifier(name), self.render_list(args)),
        }
    }

    fn render_cast(&self, expr: &Expr, to: &Type) -> String {
        match expr {
            _ if *to == Type::Record => self.render_expr(expr, ParentKind::Cast),
            Expr::Record(_, None) if to.fields().is_some() => {
                format!("{}::{}", self.render_expr(expr, ParentKind::Cast), self.type_name(to))
            }
            Expr::Constant(Value::Null, _) if to.has_domain() && !to.is_domain() => {
                self.render_constant(&Value::Null, to)
            }
            // A constant cast to its own base type prints as a typed literal.
            Expr::Constant(value, ty) if ty.same_base(to) && !value.is_null() => {
                format!("{}::{}", quote_literal(&encode_text(value, ty, &self.text)), self.type_name(to))
            }
            _ => {
                let inner = self.render_expr(expr, ParentKind::Cast);
                let inner = if self.pretty { inner } else { format!("({inner})") };
                format!("{inner}::{}", self.type_name(to))
            }
        }
    }

    fn render_constant(&self, value: &Value, ty: &Type) -> String {
        let text = encode_text(value, ty, &self.text);
        let labelled = |text: &str| format!("{}::{}", quote_literal(text), self.type_name(ty));
        match (value, ty) {
            (Value::Null, _) => format!("NULL::{}", self.type_name(ty)),
            (Value::Bool(truth), _) => truth.to_string(),
            (Value::Int4(number), _) if *number >= 0 => text,
            (Value::Numeric(_), _) if text.starts_with(|c: char| c.is_ascii_digit()) && text.contains('.') => text,
            (_, Type::Unknown) => quote_literal(&text),
            _ => labelled(&text),
        }
    }

    /// Renders an IN list as `x = ANY (ARRAY[...])`, or as `x = item` if it has one item.
    fn render_in_list(&self, expr: &Expr, list: &[Expr], negated: bool, parent: ParentKind) -> String {
        // An array of arrays has more dimensions, so ANY would compare with its innermost elements.
        if expr.ty().without_domain().element().is_some() {
            let op = if negated { super::CompareOp::NotEq } else { super::CompareOp::Eq };
            let test = |item: &Expr| Expr::Compare { op, left: Box::new(expr.clone()), right: Box::new(item.clone()) };
            let tests = list.iter().map(test).collect();
            return self.render_expr(&if negated { Expr::And(tests) } else { Expr::Or(tests) }, parent);
        }
        let (symbol, word) = if negated { ("<>", "ALL") } else { ("=", "ANY") };
        // For a varchar operand, PostgreSQL builds a varchar array and casts both sides to text.
        let varchar = matches!(expr.ty(), Type::Varchar(_));
        let left = self.render_expr(expr, if varchar { ParentKind::Cast } else { ParentKind::Operator });
        let left = match (varchar, self.pretty) {
            (true, true) => format!("{left}::text"),
            (true, false) => format!("({left})::text"),
            (false, _) => left,
        };
        if let [only] = list {
            let right = match only {
                Expr::Constant(value, Type::Varchar(_)) => self.render_constant(value, &Type::Text),
                only => self.render_expr(only, ParentKind::Operator),
            };
            return self.parenthesize(format!("{left} {symbol} {right}"), self.needs_no_parentheses(parent));
        }
        let texts = list.iter().all(|item| matches!(item, Expr::Constant(Value::Text(_), _)));
        let array = if varchar && texts {
            let item = |item: &Expr| match item {
                Expr::Constant(value, _) => self.render_constant(value, &Type::Varchar(None)),
                _ => String::new(),
            };
            let array = format!("ARRAY[{}]", list.iter().map(item).collect::<Vec<_>>().join(", "));
            let array = if self.pretty { array } else { format!("({array})") };
            format!("{array}::text[]")
        } else {
            format!("ARRAY[{}]", self.render_list(list))
        };
        let text = format!("{left} {symbol} {word} ({array})");
        self.parenthesize(text, matches!(parent, ParentKind::Nothing))
    }
}

/// Returns true for functions that are called without parentheses.
fn is_value_function(name: &str) -> bool {
    matches!(
        name,
        "current_date"
            | "current_time"
            | "current_timestamp"
            | "localtime"
            | "localtimestamp"
            | "current_user"
            | "session_user"
            | "current_role"
            | "current_catalog"
            | "current_schema"
            | "user"
    )
}
