//! Prints an SQL/JSON path in its normal form.

use std::fmt::{self, Display, Formatter};

use super::syntax::{LAST_LEVEL, Node, Path, SIGN_PRECEDENCE, Step};
use crate::datum::Json;

const HIGHEST_PRECEDENCE: u8 = u8::MAX;

/// An operand, which is parenthesized unless it binds tighter than the given precedence.
struct Operand<'a>(&'a Node, u8);

fn quoted(text: &str) -> Json {
    Json::String(text.to_owned())
}

impl Display for Path {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_lax { "" } else { "strict " }, Operand(&self.root, HIGHEST_PRECEDENCE))
    }
}

impl Display for Operand<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let precedence = match self.0 {
            Node::Binary(operator, ..) => operator.precedence(),
            Node::Sign { .. } => SIGN_PRECEDENCE,
            Node::LikeRegex { .. } => HIGHEST_PRECEDENCE,
            other => return other.fmt(f),
        };
        if precedence <= self.1 { write!(f, "({})", self.0) } else { self.0.fmt(f) }
    }
}

impl Display for Node {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Node::Literal(json) => json.fmt(f),
            Node::Document => f.write_str("$"),
            Node::Current => f.write_str("@"),
            Node::Last => f.write_str("last"),
            Node::Variable(name) => write!(f, "${}", quoted(name)),
            Node::Access(base, steps) => {
                match base.is_predicate() || matches!(**base, Node::Literal(Json::Number(_))) {
                    true => write!(f, "({base})")?,
                    false => Operand(base, HIGHEST_PRECEDENCE).fmt(f)?,
                }
                steps.iter().try_for_each(|step| step.fmt(f))
            }
            Node::Sign { is_minus, operand } => {
                write!(f, "{}{}", if *is_minus { '-' } else { '+' }, Operand(operand, SIGN_PRECEDENCE))
            }
            Node::Binary(operator, left, right) => {
                let precedence = operator.precedence();
                write!(f, "{} {} {}", Operand(left, precedence), operator.symbol(), Operand(right, precedence))
            }
            Node::Not(inner) => write!(f, "!({inner})"),
            Node::IsUnknown(inner) => write!(f, "({inner}) is unknown"),
            Node::Exists(inner) => write!(f, "exists ({inner})"),
            Node::LikeRegex { subject, pattern, flags } => {
                write!(f, "{} like_regex {}", Operand(subject, HIGHEST_PRECEDENCE), quoted(pattern))?;
                if flags.is_empty() { Ok(()) } else { write!(f, " flag \"{flags}\"") }
            }
        }
    }
}

impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let level = |level: &u32| if *level == LAST_LEVEL { "last".to_owned() } else { level.to_string() };
        match self {
            Step::Member(key) => write!(f, ".{}", quoted(key)),
            Step::AllMembers => f.write_str(".*"),
            Step::AllElements => f.write_str("[*]"),
            Step::Elements(ranges) => {
                for (at, (from, to)) in ranges.iter().enumerate() {
                    write!(f, "{}{from}", if at == 0 { '[' } else { ',' })?;
                    to.iter().try_for_each(|to| write!(f, " to {to}"))?;
                }
                f.write_str("]")
            }
            Step::Descendants(0, LAST_LEVEL) => f.write_str(".**"),
            Step::Descendants(first, last) if first == last => write!(f, ".**{{{}}}", level(first)),
            Step::Descendants(first, last) => write!(f, ".**{{{} to {}}}", level(first), level(last)),
            Step::Filter(condition) => write!(f, "?({condition})"),
            Step::Method(method) => write!(f, ".{}()", method.name()),
            Step::DateTime(Some(template)) => write!(f, ".datetime({})", quoted(template)),
            Step::DateTime(None) => f.write_str(".datetime()"),
        }
    }
}
