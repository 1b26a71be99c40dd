//! The parser's position and scopes, and the reading of embedded SQL.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use rockpool_types::{Result, SqlError, SqlState};

use crate::lexer::{Kind, Token};
use crate::syntax::{Name, Returns, Slot, Sql, TypeName};

/// Maximum nesting of blocks, loops and conditionals.
const DEPTH_MAX: usize = 64;

pub(super) struct Parser<'a> {
    source: &'a str,
    pub(super) tokens: &'a [Token],
    pub(super) at: usize,
    pub(super) returns: Returns,
    pub(super) scopes: Vec<Scope>,
    pub(super) variables: Vec<String>,
    pub(super) constants: BTreeSet<Slot>,
    pub(super) cursors: BTreeMap<Slot, BoundCursor>,
    pub(super) sql: Vec<Arc<Sql>>,
    pub(super) types: Vec<TypeName>,
}

#[derive(Default)]
pub(super) struct Scope {
    pub(super) label: Option<String>,
    pub(super) is_loop: bool,
    names: BTreeMap<String, Slot>,
}

/// A cursor that was declared with its query.
#[derive(Clone)]
pub(super) struct BoundCursor {
    pub(super) parameters: Range<Slot>,
    pub(super) query: Arc<Sql>,
    pub(super) scroll: bool,
}

pub(super) fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

impl<'a> Parser<'a> {
    pub(super) fn new(source: &'a str, tokens: &'a [Token], routine: &str, returns: Returns) -> Self {
        let scopes = vec![Scope { label: Some(routine.to_owned()), ..Scope::default() }];
        let (variables, constants, cursors, sql, types) = Default::default();
        Parser { source, tokens, at: 0, returns, scopes, variables, constants, cursors, sql, types }
    }

    /// Returns the keyword or symbol at a position, or an empty string for any other token.
    pub(super) fn word_at(&self, at: usize) -> &'a str {
        self.tokens.get(at).filter(|it| matches!(it.kind, Kind::Word | Kind::Symbol)).map_or("", |it| &it.text)
    }

    pub(super) fn name_at(&self, at: usize) -> Option<&'a str> {
        self.tokens.get(at).filter(|it| matches!(it.kind, Kind::Word | Kind::QuotedName)).map(|it| it.text.as_str())
    }

    pub(super) fn peek(&self) -> &'a str {
        self.word_at(self.at)
    }

    /// Consumes the words of a phrase, if they come next.
    pub(super) fn take(&mut self, phrase: &str) -> bool {
        let end = phrase.split(' ').try_fold(self.at, |at, word| (self.word_at(at) == word).then_some(at + 1));
        self.at = end.unwrap_or(self.at);
        end.is_some()
    }

    pub(super) fn take_one_of<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(phrase, _)| self.take(phrase)).map(|(_, choice)| *choice)
    }

    pub(super) fn expect(&mut self, phrase: &str) -> Result<()> {
        phrase.split(' ').try_for_each(|word| if self.take(word) { Ok(()) } else { Err(self.unexpected()) })
    }

    pub(super) fn expect_assignment(&mut self) -> Result<()> {
        if self.take("=") { Ok(()) } else { self.expect(":=") }
    }

    pub(super) fn unexpected(&self) -> SqlError {
        match self.tokens.get(self.at) {
            Some(token) => {
                syntax_error(format!("syntax error at or near \"{:.100}\"", &self.source[token.bytes.clone()]))
            }
            None => syntax_error("syntax error at end of input"),
        }
    }

    pub(super) fn name(&mut self) -> Result<&'a str> {
        let name = self.name_at(self.at).ok_or_else(|| self.unexpected())?;
        self.at += 1;
        Ok(name)
    }

    /// Consumes a string literal, which may continue on later lines.
    pub(super) fn string(&mut self) -> Option<String> {
        let (mut text, mut line) = (None::<String>, 0);
        while let Some(token) = self.tokens.get(self.at).filter(|it| it.kind == Kind::String && it.line > line) {
            text.get_or_insert_default().push_str(&token.text);
            (self.at, line) = (self.at + 1, token.line);
        }
        text
    }

    pub(super) fn line(&self) -> usize {
        self.tokens.get(self.at).or(self.tokens.last()).map_or(1, |token| token.line)
    }

    pub(super) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Calls `run` in a new scope, and passes it the scope's depth.
    pub(super) fn scoped<T>(
        &mut self,
        label: Option<&str>,
        run: impl FnOnce(&mut Self, usize) -> Result<T>,
    ) -> Result<T> {
        let depth = self.scopes.len();
        if depth > DEPTH_MAX {
            let message = format!("PL/pgSQL statements may be nested at most {DEPTH_MAX} levels deep");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.scopes.push(Scope { label: label.map(str::to_owned), ..Scope::default() });
        let parsed = run(self, depth);
        self.scopes.pop();
        parsed
    }

    pub(super) fn declare(&mut self, name: &str) -> Slot {
        self.alias(name, self.variables.len());
        self.variables.push(name.to_owned());
        self.variables.len() - 1
    }

    pub(super) fn alias(&mut self, name: &str, slot: Slot) {
        if let Some(scope) = self.scopes.last_mut() {
            scope.names.insert(name.to_owned(), slot);
        }
    }

    pub(super) fn is_declared_here(&self, name: &str) -> bool {
        self.scopes.last().is_some_and(|scope| scope.names.contains_key(name))
    }

    fn bare_name_at(&self, at: usize) -> Option<Name> {
        let name = self.name_at(at)?;
        let slot = *self.scopes.iter().rev().find_map(|scope| scope.names.get(name))?;
        Some(Name { parts: vec![name.to_owned()], slot })
    }

    fn labelled_name_at(&self, at: usize) -> Option<Name> {
        let (label, name) = (self.name_at(at)?, self.name_at(at + 2).filter(|_| self.word_at(at + 1) == ".")?);
        let mut scopes = self.scopes.iter().rev().filter(|scope| scope.label.as_deref() == Some(label));
        let slot = *scopes.find_map(|scope| scope.names.get(name))?;
        Some(Name { parts: vec![label.to_owned(), name.to_owned()], slot })
    }

    /// Returns the variable that is named at a position, and the position after its name.
    pub(super) fn variable_at(&self, at: usize) -> Option<(Slot, usize)> {
        let name = self.labelled_name_at(at).or_else(|| self.bare_name_at(at))?;
        Some((name.slot, at + 2 * name.parts.len() - 1))
    }

    pub(super) fn variable(&mut self) -> Result<Slot> {
        let Some((slot, end)) = self.variable_at(self.at) else {
            return Err(syntax_error(format!("\"{}\" is not a known variable", self.name()?)));
        };
        self.at = end;
        Ok(slot)
    }

    /// Advances to the first of `ends` outside brackets, or to the statement's end. Returns the tokens passed.
    pub(super) fn skip_to(&mut self, ends: &[&str]) -> Result<Range<usize>> {
        let (start, mut depth) = (self.at, 0usize);
        loop {
            let is_field = self.at > start && self.word_at(self.at - 1) == "." && self.name_at(self.at).is_some();
            match self.peek() {
                _ if self.at >= self.tokens.len() => return Err(self.unexpected()),
                word if depth == 0 && !is_field && (word == ";" || ends.contains(&word)) => return Ok(start..self.at),
                "(" | "[" => depth += 1,
                ")" | "]" => depth = depth.checked_sub(1).ok_or_else(|| self.unexpected())?,
                _ => {}
            }
            self.at += 1;
        }
    }

    pub(super) fn text_of(&self, tokens: Range<usize>) -> &'a str {
        let tokens = &self.tokens[tokens];
        tokens.first().zip(tokens.last()).map_or("", |(first, last)| &self.source[first.bytes.start..last.bytes.end])
    }

    pub(super) fn names_in(&self, tokens: impl Iterator<Item = usize>) -> BTreeSet<Name> {
        tokens.flat_map(|at| [self.labelled_name_at(at), self.bare_name_at(at)]).flatten().collect()
    }

    pub(super) fn add_sql(&mut self, text: String, names: BTreeSet<Name>) -> Arc<Sql> {
        let sql = Arc::new(Sql { text, names: names.into_iter().collect() });
        self.sql.push(Arc::clone(&sql));
        sql
    }

    pub(super) fn sql_of(&mut self, prefix: &str, tokens: Range<usize>) -> Result<Arc<Sql>> {
        if tokens.is_empty() {
            return Err(self.unexpected());
        }
        Ok(self.add_sql(format!("{prefix}{}", self.text_of(tokens.clone())), self.names_in(tokens)))
    }

    pub(super) fn expression(&mut self, ends: &[&str]) -> Result<Arc<Sql>> {
        let tokens = self.skip_to(ends)?;
        self.sql_of("SELECT ", tokens)
    }

    /// Reads an expression if `phrase` comes next.
    pub(super) fn expression_after(&mut self, phrase: &str, ends: &[&str]) -> Result<Option<Arc<Sql>>> {
        self.take(phrase).then(|| self.expression(ends)).transpose()
    }

    pub(super) fn constant(&mut self, literal: &str) -> Arc<Sql> {
        self.add_sql(format!("SELECT {literal}"), BTreeSet::new())
    }
}
