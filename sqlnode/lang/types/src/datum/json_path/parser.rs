//! Parses SQL/JSON paths by precedence climbing.

use super::lexer::{Lexer, Token, syntax_error};
use super::syntax::{
    COMPARISON_PRECEDENCE, LAST_LEVEL, METHODS, Node, OPERATORS, Operator, Path, SIGN_PRECEDENCE, Step,
};
use crate::datum::expansion::ExpansionLimit;
use crate::datum::{Json, Numeric};
use crate::error::{Result, SqlError, SqlState};

/// Maximum nesting of a path, and height of its tree. Each level takes stack space.
const DEPTH_MAX: usize = 128;
const PATH_BYTES_MAX: usize = 256 << 10;
/// The flags of `like_regex`, in the order in which they are printed.
const REGEX_FLAGS: &str = "ismxq";

pub(super) fn parse(text: &str) -> Result<Path> {
    if text.len() > PATH_BYTES_MAX {
        let message = format!("a jsonpath may have at most {PATH_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let mut lexer = Lexer { rest: text };
    let next = lexer.next_token()?;
    if next == Token::End {
        let message = format!("invalid input syntax for type jsonpath: \"{text}\"");
        return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
    }
    let mut parser = Parser { lexer, next, depth: 0, filters: 0, subscripts: 0, numbers: ExpansionLimit::default() };
    let is_lax = parser.eat("lax")? || !parser.eat("strict")?;
    let root = parser.expression(0)?;
    if parser.next == Token::End { Ok(Path { is_lax, root }) } else { Err(parser.unexpected()) }
}

fn check_depth(depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "jsonpath is nested too deeply"));
    }
    Ok(())
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    next: Token<'a>,
    depth: usize,
    /// The numbers of enclosing filters and subscripts, which give `@` and `last` their meaning.
    filters: usize,
    subscripts: usize,
    numbers: ExpansionLimit,
}

impl<'a> Parser<'a> {
    fn advance(&mut self) -> Result<Token<'a>> {
        Ok(std::mem::replace(&mut self.next, self.lexer.next_token()?))
    }

    fn is_at(&self, wanted: &str) -> bool {
        match &self.next {
            Token::Symbol(symbol) => *symbol == wanted,
            Token::Word(word) => word.eq_ignore_ascii_case(wanted) && word.starts_with(char::is_alphabetic),
            _ => false,
        }
    }

    fn eat(&mut self, wanted: &str) -> Result<bool> {
        if self.is_at(wanted) { self.advance().map(|_| true) } else { Ok(false) }
    }

    fn expect(&mut self, wanted: &str) -> Result<()> {
        if self.eat(wanted)? { Ok(()) } else { Err(self.unexpected()) }
    }

    fn unexpected(&self) -> SqlError {
        let near = match &self.next {
            Token::Symbol(text) | Token::Number(text) => *text,
            Token::Word(text) | Token::String(text) | Token::Variable(text) => text.as_str(),
            Token::End => "",
        };
        syntax_error("syntax error", near)
    }

    fn string(&mut self) -> Result<String> {
        let Token::String(text) = self.next.clone() else { return Err(self.unexpected()) };
        self.advance().map(|_| text)
    }

    /// Checks that a node is a predicate, or that it is none.
    fn operand(&self, node: Node, is_predicate: bool) -> Result<Box<Node>> {
        if node.is_predicate() == is_predicate { Ok(Box::new(node)) } else { Err(self.unexpected()) }
    }

    fn next_operand(&mut self, precedence: u8, is_predicate: bool) -> Result<Box<Node>> {
        let node = self.expression(precedence)?;
        self.operand(node, is_predicate)
    }

    fn parenthesized(&mut self, is_predicate: bool) -> Result<Box<Node>> {
        self.expect("(")?;
        let node = self.next_operand(0, is_predicate)?;
        self.expect(")").map(|()| node)
    }

    /// Parses operands joined by operators of at least the given precedence.
    fn expression(&mut self, precedence: u8) -> Result<Node> {
        self.depth += 1;
        check_depth(self.depth)?;
        let mut left = self.prefixed()?;
        loop {
            check_depth(left.height())?;
            let found = OPERATORS
                .iter()
                .find(|(symbol, it)| self.next == Token::Symbol(symbol) && it.precedence() >= precedence);
            left = if let Some(&(_, operator)) = found {
                let is_logical = matches!(operator, Operator::And | Operator::Or);
                let left = self.operand(left, is_logical)?;
                self.advance()?;
                Node::Binary(operator, left, self.next_operand(operator.precedence() + 1, is_logical)?)
            } else if precedence <= COMPARISON_PRECEDENCE && (self.is_at("starts") || self.is_at("like_regex")) {
                self.string_predicate(left)?
            } else {
                self.depth -= 1;
                return Ok(left);
            };
        }
    }

    fn string_predicate(&mut self, subject: Node) -> Result<Node> {
        let subject = self.operand(subject, false)?;
        if self.eat("starts")? {
            self.expect("with")?;
            if !matches!(self.next, Token::String(_) | Token::Variable(_)) {
                return Err(self.unexpected());
            }
            return Ok(Node::Binary(Operator::StartsWith, subject, Box::new(self.primary()?)));
        }
        self.expect("like_regex")?;
        let pattern = self.string()?;
        let flags = if self.eat("flag")? { self.string()? } else { String::new() };
        if !flags.chars().all(|flag| REGEX_FLAGS.contains(flag)) {
            return Err(syntax_error("unknown flag of like_regex", &flags));
        }
        if flags.contains('x') && !flags.contains('q') {
            return Err(SqlError::unsupported("the flag \"x\" of like_regex"));
        }
        Ok(Node::LikeRegex { subject, pattern, flags: REGEX_FLAGS.chars().filter(|it| flags.contains(*it)).collect() })
    }

    fn prefixed(&mut self) -> Result<Node> {
        if self.is_at("-") || self.is_at("+") {
            return self.signed();
        }
        if self.eat("!")? {
            return Ok(Node::Not(if self.is_at("exists") {
                Box::new(self.prefixed()?)
            } else {
                self.parenthesized(true)?
            }));
        }
        if self.eat("exists")? {
            return self.parenthesized(false).map(Node::Exists);
        }
        if !self.eat("(")? {
            return self.primary().and_then(|base| self.with_steps(base));
        }
        let inner = self.expression(0)?;
        self.expect(")")?;
        if inner.is_predicate() && self.eat("is")? {
            return self.expect("unknown").map(|()| Node::IsUnknown(Box::new(inner)));
        }
        self.with_steps(inner)
    }

    fn signed(&mut self) -> Result<Node> {
        let is_minus = self.advance()? == Token::Symbol("-");
        let operand = self.next_operand(SIGN_PRECEDENCE, false)?;
        Ok(match operand.as_ref() {
            Node::Literal(Json::Number(number)) if is_minus => Node::Literal(Json::Number(number.negate())),
            Node::Literal(Json::Number(_)) => *operand,
            _ => Node::Sign { is_minus, operand },
        })
    }

    fn primary(&mut self) -> Result<Node> {
        let misplaced = |message: &str| Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        let node = match self.next.clone() {
            Token::Symbol("$") => Node::Document,
            Token::Symbol("@") if self.filters > 0 => Node::Current,
            Token::Symbol("@") => return misplaced("@ is not allowed in root expressions"),
            Token::Variable(name) => Node::Variable(name),
            Token::String(text) => Node::Literal(Json::String(text)),
            Token::Number(digits) => {
                let number = Numeric::parse(digits)?.ok_or_else(|| self.unexpected())?;
                Node::Literal(Json::Number(self.numbers.count_number(number)?))
            }
            Token::Word(word) if word == "null" => Node::Literal(Json::Null),
            Token::Word(word) if word == "true" || word == "false" => Node::Literal(Json::Bool(word == "true")),
            _ if self.is_at("last") && self.subscripts > 0 => Node::Last,
            _ if self.is_at("last") => return misplaced("LAST is allowed only in array subscripts"),
            _ => return Err(self.unexpected()),
        };
        self.advance().map(|_| node)
    }

    fn with_steps(&mut self, base: Node) -> Result<Node> {
        let (base, mut steps) = match base {
            Node::Access(base, steps) => (*base, steps),
            other => (other, Vec::new()),
        };
        loop {
            if self.eat(".")? {
                steps.push(self.member_or_method()?);
            } else if self.eat("[")? {
                steps.push(if self.eat("*")? { Step::AllElements } else { self.elements()? });
                self.expect("]")?;
            } else if self.eat("?")? {
                self.filters += 1;
                steps.push(Step::Filter(*self.parenthesized(true)?));
                self.filters -= 1;
            } else {
                return Ok(if steps.is_empty() { base } else { Node::Access(Box::new(base), steps) });
            }
        }
    }

    fn elements(&mut self) -> Result<Step> {
        self.subscripts += 1;
        let mut ranges = Vec::new();
        while ranges.is_empty() || self.eat(",")? {
            let from = *self.next_operand(0, false)?;
            ranges.push((from, if self.eat("to")? { Some(*self.next_operand(0, false)?) } else { None }));
        }
        self.subscripts -= 1;
        Ok(Step::Elements(ranges))
    }

    fn member_or_method(&mut self) -> Result<Step> {
        if self.eat("*")? {
            return Ok(Step::AllMembers);
        }
        if self.eat("**")? {
            return self.descendants();
        }
        let Token::Word(name) = self.next.clone() else { return self.string().map(Step::Member) };
        self.advance()?;
        if !self.eat("(")? {
            return Ok(Step::Member(name));
        }
        let step = match METHODS.iter().find(|(known, _)| name.eq_ignore_ascii_case(known)) {
            Some((_, method)) => Step::Method(*method),
            None if !name.eq_ignore_ascii_case("datetime") => return Err(syntax_error("syntax error", "(")),
            None => Step::DateTime(if self.is_at(")") { None } else { Some(self.string()?) }),
        };
        self.expect(")").map(|()| step)
    }

    fn descendants(&mut self) -> Result<Step> {
        if !self.eat("{")? {
            return Ok(Step::Descendants(0, LAST_LEVEL));
        }
        let first = self.level()?;
        let last = if self.eat("to")? { self.level()? } else { first };
        self.expect("}").map(|()| Step::Descendants(first, last))
    }

    fn level(&mut self) -> Result<u32> {
        let Token::Number(digits) = self.next else { return self.expect("last").map(|()| LAST_LEVEL) };
        let level = digits.parse().map_err(|_| self.unexpected())?;
        self.advance().map(|_| level)
    }
}
