//! Parses the syntax of `tsquery`, and that of `websearch_to_tsquery`, with the shunting-yard algorithm.

use super::query::{Item, NODES_MAX, Operator, QueryBuilder, Term, too_complex_error};
use super::scanner::Scanner;
use super::vector::weight_by_letter;
use crate::error::Result;

const OPERATOR_CHARACTERS: &str = "!&|()<";

/// Pushes the one operand that stands for a term as it was written.
pub(crate) type Normalize<'a> = &'a dyn Fn(Term, &mut QueryBuilder) -> Result<()>;

#[derive(Default)]
struct Parser {
    output: QueryBuilder,
    /// The operators that wait for their right operand, and `None` for each open parenthesis.
    pending: Vec<Option<Item>>,
}

impl Parser {
    fn postpone(&mut self, item: Option<Item>) -> Result<()> {
        self.pending.push(item);
        if self.pending.len() > NODES_MAX { Err(too_complex_error()) } else { Ok(()) }
    }

    /// Applies the pending operators of at least this precedence.
    fn reduce(&mut self, precedence: u8) -> Result<()> {
        let is_due = |item: &mut Option<Item>| match item {
            Some(Item::Binary(operator)) => operator.precedence() >= precedence,
            other => other.is_some(),
        };
        while let Some(Some(item)) = self.pending.pop_if(is_due) {
            self.output.push(item)?;
        }
        Ok(())
    }

    fn binary(&mut self, operator: Operator) -> Result<()> {
        self.reduce(operator.precedence())?;
        self.postpone(Some(Item::Binary(operator)))
    }
}

pub(crate) fn parse(text: &str) -> Result<Vec<u8>> {
    parse_with(text, &|term, output| output.push(Item::Term(term)))
}

pub(crate) fn parse_with(text: &str, normalize: Normalize<'_>) -> Result<Vec<u8>> {
    let (mut scanner, mut parser) = (Scanner::new(text, "tsquery"), Parser::default());
    while scanner.has_more() {
        if scanner.eat('!') {
            parser.postpone(Some(Item::Not))?;
        } else if scanner.eat('(') {
            parser.postpone(None)?;
        } else {
            normalize(term(&mut scanner)?, &mut parser.output)?;
            while scanner.has_more() && scanner.eat(')') {
                parser.reduce(0)?;
                parser.pending.pop().ok_or_else(|| scanner.error())?;
            }
            if scanner.has_more() { parser.binary(operator(&mut scanner)?)? } else { parser.reduce(0)? }
        }
    }
    if parser.pending.is_empty() { parser.output.finish() } else { Err(scanner.error()) }
}

fn term(scanner: &mut Scanner<'_>) -> Result<Term> {
    if scanner.eat(':') {
        return Err(scanner.error());
    }
    let text = scanner.lexeme(OPERATOR_CHARACTERS)?;
    let labels = if scanner.eat(':') { scanner.take_while(|c| c == '*' || weight_by_letter(c).is_some()) } else { "" };
    let weights = labels.chars().filter_map(weight_by_letter).fold(0, |all, weight| all | 1 << weight);
    Ok(Term { text, weights, is_prefix: labels.contains('*') })
}

fn operator(scanner: &mut Scanner<'_>) -> Result<Operator> {
    match scanner.next_as(Some) {
        Some('&') => Ok(Operator::And),
        Some('|') => Ok(Operator::Or),
        Some('<') => {
            let phrase = Operator::phrase(if scanner.eat('-') { 1 } else { scanner.number()? })?;
            if scanner.eat('>') { Ok(phrase) } else { Err(scanner.error()) }
        }
        _ => Err(scanner.error()),
    }
}

/// Parses words, `"phrases"`, `-exclusions` and `or`. Every text is valid.
pub(crate) fn parse_web_search(text: &str, normalize: Normalize<'_>) -> Result<Vec<u8>> {
    let (mut scanner, mut parser) = (Scanner::new(text, "tsquery"), Parser::default());
    let is_ignored = |c: char| c.is_whitespace() || OPERATOR_CHARACTERS.contains(c);
    loop {
        scanner.take_while(is_ignored);
        let text = match scanner.next_as(Some) {
            Some('-') => {
                parser.postpone(Some(Item::Not))?;
                continue;
            }
            Some('"') => {
                let phrase = scanner.take_while(|c| c != '"');
                scanner.eat('"');
                phrase.to_owned()
            }
            Some(first) => format!("{first}{}", scanner.take_while(|c| !is_ignored(c) && c != '"' && c != ':')),
            None => String::new(),
        };
        normalize(Term { text, ..Term::default() }, &mut parser.output)?;
        scanner.take_while(is_ignored);
        if scanner.rest.is_empty() {
            parser.reduce(0)?;
            return parser.output.finish();
        }
        let after = after_or(scanner.rest);
        scanner.rest = after.unwrap_or(scanner.rest);
        parser.binary(if after.is_some() { Operator::Or } else { Operator::And })?;
    }
}

/// Returns what follows a leading `or`, if that is a whole word and not the last.
fn after_or(text: &str) -> Option<&str> {
    let (word, rest) = text.split_at_checked(2)?;
    let operand = rest.strip_prefix(|c: char| !c.is_alphanumeric() && c != '-' && c != '_')?;
    (word.eq_ignore_ascii_case("or") && !operand.trim_start().is_empty()).then_some(rest)
}
