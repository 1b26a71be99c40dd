//! Token-level rewriting of PostgreSQL syntax that `sqlparser` does not support. Such syntax is removed or replaced
//! before parsing, and source positions are preserved. Removed clauses that have a meaning go into a side table, keyed
//! by the location of the token that they belong to.

pub(super) mod clauses;

use std::collections::BTreeMap;

use rockpool_catalog::{NAME_BYTES_MAX, truncate_name};
use rockpool_types::{Result, SqlError};
use sqlparser::ast;
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Whitespace};

use super::dialect::RockpoolDialect;
use super::respell::respell;
use super::{PARSE_DEPTH_MAX, Source, errors};

/// Marks `NO KEY` or `KEY` in a rewritten locking clause, as a table name that no statement can spell.
pub const KEY_LOCK_MARKER: &str = "\0";

/// Clauses that were removed before parsing, stored alongside the syntax tree.
#[derive(Debug, Default)]
pub struct ExtractedClauses {
    /// `DEFERRABLE` or `NOT DEFERRABLE` transaction modes, keyed by the statement's location.
    pub(super) deferrable: BTreeMap<Location, bool>,
    /// Aliases from `USING (a) AS name`, keyed by the first column's location.
    using: BTreeMap<Location, ast::Ident>,
    /// Conditions from `ON CONFLICT (a) WHERE condition`, keyed by the first column's location.
    conflicts: BTreeMap<Location, ast::Expr>,
    /// Subscripts of assignment targets such as `a[1][2:3].b`, keyed by the location of the name before them.
    subscripts: BTreeMap<Location, Vec<ast::AccessExpr>>,
    /// `OVERRIDING ...` clauses, keyed by the location of the INSERT keyword.
    overriding: BTreeMap<Location, Overriding>,
    tables: clauses::TableClauses,
}

/// An INSERT's OVERRIDING clause, which selects the value for identity columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overriding {
    /// `OVERRIDING SYSTEM VALUE`: use the supplied value.
    System,
    /// `OVERRIDING USER VALUE`: use the generated value.
    User,
}

impl ExtractedClauses {
    /// Returns the alias of the USING clause that starts with this column.
    pub fn using_alias(&self, first: &ast::Ident) -> Option<&ast::Ident> {
        self.using.get(&first.span.start)
    }

    /// Returns the WHERE condition of the ON CONFLICT target that starts with this column.
    pub fn on_conflict_condition(&self, first: &ast::Ident) -> Option<&ast::Expr> {
        self.conflicts.get(&first.span.start)
    }

    /// Returns the subscripts on an assignment's target column.
    pub fn target_subscripts(&self, column: &ast::Ident) -> Option<&[ast::AccessExpr]> {
        self.subscripts.get(&column.span.start).map(Vec::as_slice)
    }

    /// Returns an INSERT's OVERRIDING clause.
    pub fn overriding_clause(&self, insert: &ast::Insert) -> Option<Overriding> {
        self.overriding_at(insert.insert_token.0.span.start)
    }

    /// Returns the OVERRIDING clause that follows the INSERT keyword at this location.
    pub fn overriding_at(&self, insert: Location) -> Option<Overriding> {
        self.overriding.get(&insert).copied()
    }
}

const UNSUPPORTED_CLAUSES: [&str; 1] = ["CURRENT OF"];

struct Rewriter<'a> {
    tokens: &'a [TokenWithSpan],
    source: &'a Source,
    out: Vec<TokenWithSpan>,
    extracted: ExtractedClauses,
    /// Index of the current statement's first token.
    begins: usize,
    /// True if the current statement takes transaction modes, as BEGIN and SET TRANSACTION do.
    modes: bool,
    /// The current bracket depth. `sets` holds the depths of the open SET assignment lists.
    depth: usize,
    sets: Vec<usize>,
    /// Token index of the current statement's INSERT keyword.
    insert: Option<usize>,
    /// Token index of the name in the current CREATE TABLE, until its PARTITION BY is extracted.
    created_table: Option<usize>,
}

/// Returns the rewritten tokens without whitespace, and the clauses extracted from them.
pub(super) fn rewrite_tokens(
    tokens: Vec<TokenWithSpan>,
    source: &Source,
) -> Result<(Vec<TokenWithSpan>, ExtractedClauses)> {
    let (tables, tokens) = {
        let written = super::schema_elements::separate_elements(strip_whitespace(tokens));
        let written = super::table_clauses::respell_table_clauses(written);
        (clauses::TableClauses::new(&written), respell(&written))
    };
    let mut rewriter = Rewriter {
        tokens: &tokens,
        source,
        out: Vec::with_capacity(tokens.len()),
        extracted: ExtractedClauses { tables, ..ExtractedClauses::default() },
        created_table: None,
        begins: 0,
        modes: false,
        depth: 0,
        sets: vec![],
        insert: None,
    };
    let mut at = 0;
    while at < tokens.len() {
        at = rewriter.rewrite_at(at)?;
    }
    Ok((rewriter.out, rewriter.extracted))
}

/// Drops whitespace, truncates long identifiers, and concatenates string literals that are separated by a newline.
fn strip_whitespace(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut kept: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut newline = false;
    for mut token in tokens {
        if let Token::Word(word) = &mut token.token {
            word.value.truncate(truncate_name(&word.value, NAME_BYTES_MAX).len());
        }
        if kept.last_mut().is_some_and(|last| super::routine::join_operator(last, &token)) {
            continue;
        }
        match (&token.token, kept.last_mut().map(|last| &mut last.token)) {
            (Token::Whitespace(blank), _) => {
                newline |= matches!(blank, Whitespace::Newline | Whitespace::SingleLineComment { .. });
                continue;
            }
            (
                Token::SingleQuotedString(more),
                Some(Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)),
            ) if newline => text.push_str(more),
            _ => kept.push(token),
        }
        newline = false;
    }
    kept
}

impl Rewriter<'_> {
    fn keyword_at(&self, at: usize) -> Keyword {
        match self.tokens.get(at).map(|token| &token.token) {
            Some(Token::Word(word)) if word.quote_style.is_none() => word.keyword,
            _ => Keyword::NoKeyword,
        }
    }

    fn has_keywords_at(&self, at: usize, wanted: &[Keyword]) -> bool {
        wanted.iter().enumerate().all(|(behind, keyword)| self.keyword_at(at + behind) == *keyword)
    }

    fn is_token_at(&self, at: usize, wanted: &Token) -> bool {
        self.tokens.get(at).is_some_and(|token| token.token == *wanted)
    }

    fn is_word(&self, at: usize) -> bool {
        self.tokens.get(at).is_some_and(|token| matches!(token.token, Token::Word(_)))
    }

    /// Matches an unquoted word by its text, for words that are not `sqlparser` keywords.
    fn is_word_named(&self, at: usize, name: &str) -> bool {
        match self.tokens.get(at).map(|token| &token.token) {
            Some(Token::Word(word)) => word.quote_style.is_none() && word.value.eq_ignore_ascii_case(name),
            _ => false,
        }
    }

    fn token_location(&self, at: usize) -> Location {
        self.tokens[at].span.start
    }

    /// Returns the index of the bracket that closes the one at `open`.
    fn closing_bracket(&self, open: usize) -> Option<usize> {
        rockpool_budget::checkpoint();
        let mut depth = 0usize;
        for (at, token) in self.tokens.iter().enumerate().skip(open) {
            match token.token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => {
                    depth = depth.saturating_sub(1);
                    if depth == 0 {
                        return Some(at);
                    }
                }
                Token::SemiColon => return None,
                _ => {}
            }
        }
        None
    }

    fn copy_tokens(&mut self, range: std::ops::Range<usize>) {
        self.out.extend_from_slice(&self.tokens[range]);
    }

    fn emit_keywords(&mut self, keywords: &[&str], at: usize) {
        let span = self.tokens[at].span;
        self.out.extend(keywords.iter().map(|word| TokenWithSpan { token: Token::make_keyword(word), span }));
    }

    fn emit_token(&mut self, token: Token, at: usize) {
        self.out.push(TokenWithSpan { token, span: self.tokens[at].span });
    }

    /// Rewrites a locking clause. `sqlparser` supports only two lock strengths and one name after OF, and records no
    /// location to key a side table by. So the table list and [`KEY_LOCK_MARKER`] are encoded as the parts of one
    /// dotted name.
    fn rewrite_locking_clause(&mut self, at: usize, strength: usize) -> usize {
        self.copy_tokens(at..at + 1);
        self.copy_tokens(strength..strength + 1);
        let (mut next, mut before) = (strength + 1, Token::make_keyword("OF"));
        if strength > at + 1 {
            self.emit_token(std::mem::replace(&mut before, Token::Period), strength);
            self.emit_token(Token::make_word(KEY_LOCK_MARKER, Some('"')), strength);
        }
        let mut more = self.keyword_at(next) == Keyword::OF;
        while more && self.is_word(next + 1) {
            self.emit_token(std::mem::replace(&mut before, Token::Period), next);
            self.copy_tokens(next + 1..next + 2);
            next += 2;
            more = self.is_token_at(next, &Token::Comma);
        }
        next
    }

    /// Copies or rewrites the tokens at `at`. Returns the index at which to continue.
    fn rewrite_at(&mut self, at: usize) -> Result<usize> {
        rockpool_budget::checkpoint();
        match &self.tokens[at].token {
            Token::SemiColon => {
                self.copy_tokens(at..at + 1);
                (self.begins, self.modes, self.depth, self.insert) = (at + 1, false, 0, None);
                self.sets.clear();
                self.created_table = None;
                return Ok(at + 1);
            }
            Token::LParen | Token::LBracket => self.depth += 1,
            Token::RParen | Token::RBracket => {
                self.depth = self.depth.saturating_sub(1);
                let depth = self.depth;
                self.sets.retain(|set| *set <= depth);
            }
            Token::Comma if self.sets.last() == Some(&self.depth) => {
                self.copy_tokens(at..at + 1);
                return self.rewrite_assignment_target(at + 1);
            }
            // `:=` and `=>` both introduce a named argument, but `sqlparser` reads `:=` as an operator.
            Token::Assignment => {
                self.emit_token(Token::RArrow, at);
                return Ok(at + 1);
            }
            Token::Word(word) if word.quote_style.is_none() => {
                if let Some(next) = self.rewrite_keyword(at, word.keyword)? {
                    return Ok(next);
                }
            }
            _ => {}
        }
        self.copy_tokens(at..at + 1);
        Ok(at + 1)
    }

    fn rewrite_keyword(&mut self, at: usize, keyword: Keyword) -> Result<Option<usize>> {
        use Keyword as K;
        let begins = at == self.begins;
        if let Some(name) = self.unsupported_clause(at) {
            return Err(self.unsupported_error(name, at));
        }
        match keyword {
            K::BEGIN | K::START if begins => self.modes = true,
            K::SET if begins => {
                let behind = if self.keyword_at(at + 1) == K::LOCAL { at + 2 } else { at + 1 };
                self.modes = self.keyword_at(behind) == K::TRANSACTION
                    || self.has_keywords_at(behind, &[K::SESSION, K::CHARACTERISTICS, K::AS, K::TRANSACTION]);
            }
            K::DEFERRABLE if self.modes => return Ok(Some(self.extract_deferrable(at, true))),
            K::NOT if self.modes && self.keyword_at(at + 1) == K::DEFERRABLE => {
                return Ok(Some(self.extract_deferrable(at + 1, false)));
            }
            // `sqlparser` rejects a sign after CONNECTION LIMIT, but -1 (unlimited) is valid.
            K::LIMIT
                if at > 0 && self.keyword_at(at - 1) == K::CONNECTION && self.is_token_at(at + 1, &Token::Minus) =>
            {
                let Some(Token::Number(digits, _)) = self.tokens.get(at + 2).map(|token| &token.token) else {
                    return Ok(None);
                };
                let signed = Token::Number(format!("-{digits}"), false);
                self.copy_tokens(at..at + 1);
                self.emit_token(signed, at + 2);
                return Ok(Some(at + 3));
            }
            K::DROP if begins && self.has_keywords_at(at + 1, &[K::INDEX, K::CONCURRENTLY]) => {
                self.copy_tokens(at..at + 2);
                return Ok(Some(at + 3));
            }
            K::FOR if self.has_keywords_at(at + 1, &[K::NO, K::KEY, K::UPDATE]) => {
                return Ok(Some(self.rewrite_locking_clause(at, at + 3)));
            }
            K::FOR if self.has_keywords_at(at + 1, &[K::KEY, K::SHARE]) => {
                return Ok(Some(self.rewrite_locking_clause(at, at + 2)));
            }
            K::FOR if matches!(self.keyword_at(at + 1), K::UPDATE | K::SHARE) && self.keyword_at(at + 2) == K::OF => {
                return Ok(Some(self.rewrite_locking_clause(at, at + 1)));
            }
            K::TABLE if self.is_word(at + 1) && self.can_start_query(at) => {
                self.emit_keywords(&["SELECT"], at);
                let span = self.tokens[at].span;
                self.out.push(TokenWithSpan { token: Token::Mul, span });
                self.emit_keywords(&["FROM"], at);
                return Ok(Some(at + 1));
            }
            K::SUBSTRING if self.is_token_at(at + 1, &Token::LParen) => return self.rewrite_substring_call(at),
            K::FETCH if !begins => return self.extract_fetch_count(at),
            K::INSERT => self.insert = Some(at),
            K::INTO if self.insert.is_some() => return self.rewrite_insert_columns(at).map(Some),
            K::USING if self.is_token_at(at + 1, &Token::LParen) => return Ok(self.extract_using_alias(at)),
            K::CONFLICT
                if self.keyword_at(at.saturating_sub(1)) == K::ON && self.is_token_at(at + 1, &Token::LParen) =>
            {
                return self.extract_on_conflict_condition(at);
            }
            K::SET if !begins => {
                self.copy_tokens(at..at + 1);
                self.sets.push(self.depth);
                return self.rewrite_assignment_target(at + 1).map(Some);
            }
            // The FROM in `a IS DISTINCT FROM b` does not end a SET list.
            K::FROM if self.keyword_at(at.saturating_sub(1)) == K::DISTINCT => {}
            K::WHERE | K::FROM | K::RETURNING if self.sets.last() == Some(&self.depth) => {
                self.sets.pop();
            }
            K::TABLE if self.keyword_at(self.begins) == K::CREATE => self.created_table = Some(at + 1),
            K::PARTITION if self.depth == 0 => return self.extract_partition_by(at),
            _ if self.starts_traversal(at) => return self.extract_traversal(at).map(Some),
            _ if self.insert.is_some() && self.is_word_named(at, "overriding") => {
                return Ok(self.extract_overriding(at));
            }
            K::NoKeyword | K::NOTNULL if at > self.begins && self.is_postfix_null_test(at) => {
                let not: &[&str] =
                    if self.is_word_named(at, "notnull") { &["IS", "NOT", "NULL"] } else { &["IS", "NULL"] };
                self.emit_keywords(not, at);
                return Ok(Some(at + 1));
            }
            _ => {}
        }
        Ok(None)
    }

    /// Rewrites `substring(a SIMILAR b ESCAPE c)` as a three-argument call, and puts FROM first in `substring(a FOR 3
    /// FROM 2)`.
    fn rewrite_substring_call(&mut self, at: usize) -> Result<Option<usize>> {
        let Some(close) = self.closing_bracket(at + 1) else { return Ok(None) };
        let (mut depth, mut words) = (0usize, Vec::new());
        for inner in at + 2..close {
            match self.tokens[inner].token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
                _ if depth > 0 => {}
                _ if self.is_word_named(inner, "escape") => words.push((Keyword::ESCAPE, inner)),
                _ => match self.keyword_at(inner) {
                    Keyword::SIMILAR if self.keyword_at(inner + 1) == Keyword::TO => {}
                    Keyword::FROM if self.keyword_at(inner - 1) == Keyword::DISTINCT => {}
                    word @ (Keyword::SIMILAR | Keyword::FOR | Keyword::FROM) => words.push((word, inner)),
                    _ => {}
                },
            }
        }
        let order = match words[..] {
            [(Keyword::SIMILAR, similar), (Keyword::ESCAPE, escape)] => {
                self.copy_tokens(at..at + 1);
                self.rewrite_range(at + 1..similar)?;
                self.emit_token(Token::Comma, similar);
                self.rewrite_range(similar + 1..escape)?;
                self.emit_token(Token::Comma, escape);
                return self.rewrite_range(escape + 1..close).map(|()| Some(close));
            }
            [(Keyword::FOR, length), (Keyword::FROM, from)] => [at + 1..length, from..close, length..from],
            _ => return Ok(None),
        };
        self.copy_tokens(at..at + 1);
        for range in order {
            self.rewrite_range(range)?;
        }
        Ok(Some(close))
    }

    /// Rewrites a range of tokens whose brackets are balanced.
    fn rewrite_range(&mut self, range: std::ops::Range<usize>) -> Result<()> {
        let mut at = range.start;
        while at < range.end {
            at = self.rewrite_at(at)?;
        }
        Ok(())
    }

    /// Detects the postfix operators `ISNULL` and `NOTNULL`. Except as function names they are reserved, so they are
    /// unambiguous after an operand.
    fn is_postfix_null_test(&self, at: usize) -> bool {
        let named = self.is_word_named(at, "isnull") || self.is_word_named(at, "notnull");
        let operand = match &self.tokens[at - 1].token {
            Token::Word(word) => word.quote_style.is_some() || !matches!(word.keyword, Keyword::AS | Keyword::SELECT),
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) => true,
            Token::RParen | Token::RBracket => true,
            _ => false,
        };
        named && operand && !self.is_token_at(at + 1, &Token::LParen)
    }

    fn unsupported_error(&self, what: &str, at: usize) -> SqlError {
        SqlError::unsupported(what).at(self.source.char_position(self.token_location(at)))
    }

    /// Returns the name of the unsupported clause that starts at this token, if any.
    fn unsupported_clause(&self, at: usize) -> Option<&'static str> {
        let words =
            |name: &str| name.split(' ').enumerate().all(|(behind, word)| self.is_word_named(at + behind, word));
        UNSUPPORTED_CLAUSES.into_iter().find(|name| at != self.begins && words(name))
    }

    /// Extracts `OVERRIDING SYSTEM VALUE` or `OVERRIDING USER VALUE`.
    fn extract_overriding(&mut self, at: usize) -> Option<usize> {
        let overriding = match () {
            () if self.is_word_named(at + 1, "system") => Overriding::System,
            () if self.is_word_named(at + 1, "user") => Overriding::User,
            () => return None,
        };
        let insert = self.insert.filter(|_| self.is_word_named(at + 2, "value"))?;
        self.extracted.overriding.insert(self.token_location(insert), overriding);
        Some(at + 3)
    }

    /// Extracts the DEFERRABLE transaction mode, together with its separating comma.
    fn extract_deferrable(&mut self, at: usize, deferrable: bool) -> usize {
        self.extracted.deferrable.insert(self.token_location(self.begins), deferrable);
        if self.out.last().is_some_and(|token| token.token == Token::Comma) {
            self.out.pop();
        } else if self.is_token_at(at + 1, &Token::Comma) && at + 2 < self.tokens.len() {
            return at + 2;
        }
        at + 1
    }

    /// Returns true if a query may start at this token, so that `TABLE name` is one.
    fn can_start_query(&self, at: usize) -> bool {
        use Keyword as K;
        // SEARCH and CYCLE are extracted, so in the output the query follows a parenthesis.
        if at == self.begins || self.out.last().is_some_and(|token| token.token == Token::RParen) {
            return true;
        }
        let before = match &self.tokens[at - 1].token {
            Token::LParen | Token::RParen => return true,
            Token::Word(word) if word.quote_style.is_none() => word.keyword,
            _ => return false,
        };
        let explains = at == self.begins + 1 && before == K::EXPLAIN;
        let united = matches!(before, K::UNION | K::EXCEPT | K::INTERSECT | K::AS);
        let all = matches!(before, K::ALL | K::DISTINCT)
            && at > self.begins + 1
            && matches!(self.keyword_at(at - 2), K::UNION | K::EXCEPT | K::INTERSECT);
        // TABLE is reserved, so in an INSERT it can only start a query.
        let inserts = self.keyword_at(self.begins) == K::INSERT;
        let declares = self.keyword_at(self.begins) == K::DECLARE && before == K::FOR;
        explains || united || all || inserts || declares
    }

    /// Extracts the alias of `USING (a, b) AS name`. No other syntax has a list of plain names before AS.
    fn extract_using_alias(&mut self, at: usize) -> Option<usize> {
        let close = self.closing_bracket(at + 1)?;
        let names = (at + 2..close).all(|inner| match (inner - at) % 2 {
            0 => self.is_word(inner),
            _ => self.is_token_at(inner, &Token::Comma),
        });
        let alias = match &self.tokens.get(close + 2)?.token {
            Token::Word(word) if self.keyword_at(close + 1) == Keyword::AS => {
                word.to_ident(self.tokens[close + 2].span)
            }
            _ => return None,
        };
        if !names || close == at + 2 || close % 2 != (at + 1) % 2 {
            return None;
        }
        self.extracted.using.insert(self.token_location(at + 2), alias);
        self.copy_tokens(at..close + 1);
        Some(close + 3)
    }

    /// Extracts the condition of `ON CONFLICT (a, b) WHERE condition DO ...`.
    fn extract_on_conflict_condition(&mut self, at: usize) -> Result<Option<usize>> {
        let Some(close) = self.closing_bracket(at + 1) else { return Ok(None) };
        self.extract_conflict_target(at, close)?;
        if self.keyword_at(close + 1) != Keyword::WHERE {
            return Ok(Some(close + 1));
        }
        let (mut end, mut depth) = (close + 2, 0usize);
        while end < self.tokens.len() {
            match self.tokens[end].token {
                Token::LParen => depth += 1,
                Token::RParen => depth = depth.saturating_sub(1),
                Token::SemiColon => break,
                _ if depth == 0 && self.keyword_at(end) == Keyword::DO => break,
                _ => {}
            }
            end += 1;
        }
        let (condition, rest) = self.parse_token_range(close + 2..end, |parser| {
            let condition = parser.parse_expr()?;
            Ok((condition, parser.peek_token()))
        })?;
        if rest.token != Token::EOF {
            return Err(errors::syntax_error_near(&rest, self.source));
        }
        self.extracted.conflicts.insert(self.token_location(at + 2), condition);
        Ok(Some(end))
    }

    /// Parses a range of tokens separately.
    fn parse_token_range<T>(
        &self,
        range: std::ops::Range<usize>,
        parse: impl FnOnce(&mut Parser<'_>) -> Result<T, sqlparser::parser::ParserError>,
    ) -> Result<T> {
        let behind = self.tokens.get(range.end).map(|token| token.span.start);
        let tokens = self.tokens[range].to_vec();
        let parser = Parser::new(&RockpoolDialect).with_recursion_limit(PARSE_DEPTH_MAX);
        parse(&mut parser.with_tokens_with_locations(tokens)).map_err(|error| {
            let mut error = errors::syntax_error(error, self.source);
            if let (Some(behind), "syntax error at end of input") = (behind, error.message.as_str()) {
                error = errors::syntax_error_at_location(behind, self.source);
            }
            error
        })
    }

    /// Handles an assignment target, extracting its subscripts if it has any.
    fn rewrite_assignment_target(&mut self, at: usize) -> Result<usize> {
        if self.is_token_at(at, &Token::LParen)
            && let Some(close) = self.closing_bracket(at)
            && self.is_token_at(close + 1, &Token::Eq)
        {
            return self.rewrite_target_list(at, close);
        }
        let mut last = at;
        while self.is_word(last) && self.is_token_at(last + 1, &Token::Period) {
            last += 2;
        }
        if !self.is_word(last) || !self.is_token_at(last + 1, &Token::LBracket) {
            return Ok(at);
        }
        self.copy_tokens(at..last + 1);
        self.extract_subscripts(last)
    }

    /// Extracts the subscripts that follow a name, with the fields after them.
    fn extract_subscripts(&mut self, column: usize) -> Result<usize> {
        let mut at = column + 1;
        let mut subscripts = Vec::new();
        while self.is_token_at(at, &Token::LBracket) {
            let Some(close) = self.closing_bracket(at) else { break };
            let chain = self.parse_token_range(at..close + 1, |parser| {
                let mut chain = Vec::new();
                parser.parse_multi_dim_subscript(&mut chain)?;
                Ok(chain)
            })?;
            subscripts.extend(chain);
            at = close + 1;
            while self.is_token_at(at, &Token::Period) && self.is_word(at + 1) {
                let field = self.parse_token_range(at + 1..at + 2, |parser| parser.parse_identifier())?;
                subscripts.push(ast::AccessExpr::Dot(ast::Expr::Identifier(field)));
                at += 2;
            }
        }
        self.extracted.subscripts.insert(self.token_location(column), subscripts);
        Ok(at)
    }

    /// Returns true if this token starts the part of an INSERT after the column list.
    fn starts_insert_source(&self, at: usize) -> bool {
        use Keyword as K;
        matches!(self.keyword_at(at), K::SELECT | K::WITH | K::VALUES | K::TABLE | K::DEFAULT)
            || self.is_word_named(at, "overriding")
    }

    /// Extracts subscripts from the column list in `INSERT INTO t (a, b[1])`. A parenthesized query is left alone.
    fn rewrite_insert_columns(&mut self, at: usize) -> Result<usize> {
        self.copy_tokens(at..at + 1);
        let mut next = at + 1;
        while (self.is_word(next) && !self.starts_insert_source(next)) || self.is_token_at(next, &Token::Period) {
            self.copy_tokens(next..next + 1);
            next += 1;
        }
        let Some(close) = self.is_token_at(next, &Token::LParen).then(|| self.closing_bracket(next)).flatten() else {
            return Ok(next);
        };
        if self.starts_insert_source(next + 1) {
            return Ok(next);
        }
        self.rewrite_target_list(next, close)
    }

    /// Copies a bracketed list of columns, and extracts their subscripts.
    fn rewrite_target_list(&mut self, mut next: usize, close: usize) -> Result<usize> {
        while next <= close {
            if self.is_word(next) && self.is_token_at(next + 1, &Token::LBracket) {
                self.copy_tokens(next..next + 1);
                next = self.extract_subscripts(next)?;
            } else {
                self.copy_tokens(next..next + 1);
                next += 1;
            }
        }
        Ok(next)
    }
}
