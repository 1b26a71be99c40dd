//! The syntax tree of an SQL/JSON path.

use crate::datum::Json;

/// The level `last` of `.**`.
pub(crate) const LAST_LEVEL: u32 = u32::MAX;

pub(crate) struct Path {
    pub(crate) is_lax: bool,
    pub(crate) root: Node,
}

/// An expression, which yields a sequence of items, or a predicate, which is true, false or unknown.
pub(crate) enum Node {
    Literal(Json),
    /// `$`
    Document,
    /// `@`
    Current,
    Last,
    Variable(String),
    Access(Box<Node>, Vec<Step>),
    Sign {
        is_minus: bool,
        operand: Box<Node>,
    },
    Binary(Operator, Box<Node>, Box<Node>),
    Not(Box<Node>),
    IsUnknown(Box<Node>),
    Exists(Box<Node>),
    LikeRegex {
        subject: Box<Node>,
        pattern: String,
        flags: String,
    },
}

pub(crate) enum Step {
    Member(String),
    AllMembers,
    /// Single subscripts and inclusive ranges.
    Elements(Vec<(Node, Option<Node>)>),
    AllElements,
    /// `.**`, with its first and last level.
    Descendants(u32, u32),
    Filter(Node),
    Method(Method),
    /// `.datetime()`, with its template.
    DateTime(Option<String>),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Method {
    Abs,
    Ceiling,
    Double,
    Floor,
    KeyValue,
    Size,
    Type,
}

pub(super) const METHODS: [(&str, Method); 7] = [
    ("abs", Method::Abs),
    ("ceiling", Method::Ceiling),
    ("double", Method::Double),
    ("floor", Method::Floor),
    ("keyvalue", Method::KeyValue),
    ("size", Method::Size),
    ("type", Method::Type),
];

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Operator {
    Or,
    And,
    Compare(Comparison),
    StartsWith,
    Arithmetic(Arithmetic),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

pub(super) const OPERATORS: [(&str, Operator); 15] = [
    ("||", Operator::Or),
    ("&&", Operator::And),
    ("==", Operator::Compare(Comparison::Equal)),
    ("!=", Operator::Compare(Comparison::NotEqual)),
    ("<>", Operator::Compare(Comparison::NotEqual)),
    ("<", Operator::Compare(Comparison::Less)),
    ("<=", Operator::Compare(Comparison::LessOrEqual)),
    (">", Operator::Compare(Comparison::Greater)),
    (">=", Operator::Compare(Comparison::GreaterOrEqual)),
    ("starts with", Operator::StartsWith),
    ("+", Operator::Arithmetic(Arithmetic::Add)),
    ("-", Operator::Arithmetic(Arithmetic::Subtract)),
    ("*", Operator::Arithmetic(Arithmetic::Multiply)),
    ("/", Operator::Arithmetic(Arithmetic::Divide)),
    ("%", Operator::Arithmetic(Arithmetic::Remainder)),
];

pub(super) const COMPARISON_PRECEDENCE: u8 = 2;
pub(super) const SIGN_PRECEDENCE: u8 = 5;

impl Method {
    pub(crate) fn name(self) -> &'static str {
        METHODS.iter().find(|(_, method)| *method == self).map_or("", |(name, _)| name)
    }
}

impl Operator {
    pub(crate) fn symbol(self) -> &'static str {
        OPERATORS.iter().find(|(_, operator)| *operator == self).map_or("", |(symbol, _)| symbol)
    }

    pub(super) fn precedence(self) -> u8 {
        match self {
            Operator::Or => 0,
            Operator::And => 1,
            Operator::Compare(_) | Operator::StartsWith => COMPARISON_PRECEDENCE,
            Operator::Arithmetic(Arithmetic::Add | Arithmetic::Subtract) => 3,
            Operator::Arithmetic(_) => 4,
        }
    }
}

impl Node {
    pub(crate) fn is_predicate(&self) -> bool {
        match self {
            Node::Binary(operator, ..) => !matches!(operator, Operator::Arithmetic(_)),
            other => matches!(other, Node::Not(_) | Node::IsUnknown(_) | Node::Exists(_) | Node::LikeRegex { .. }),
        }
    }

    pub(super) fn height(&self) -> usize {
        1 + match self {
            Node::Access(base, steps) => steps.iter().map(Step::height).fold(base.height(), usize::max),
            Node::Binary(_, left, right) => left.height().max(right.height()),
            Node::Not(inner) | Node::IsUnknown(inner) | Node::Exists(inner) => inner.height(),
            Node::Sign { operand, .. } | Node::LikeRegex { subject: operand, .. } => operand.height(),
            _ => 0,
        }
    }
}

impl Step {
    fn height(&self) -> usize {
        match self {
            Step::Filter(condition) => condition.height(),
            Step::Elements(ranges) => {
                ranges.iter().flat_map(|(from, to)| to.iter().chain([from])).map(Node::height).fold(0, usize::max)
            }
            _ => 0,
        }
    }
}
