//! Replaces single words and short phrases with spellings that `sqlparser` accepts. This runs before `rewrite`, and
//! keeps the source positions too.
//!
//! Where the syntax tree has no place for a clause, it becomes a *marker*: a quoted name that starts with a zero byte,
//! which no statement can spell.

mod queries;
mod words;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::name::case_fold_ident;

/// Starts the name of the column that stands for `LIKE table` in CREATE TABLE. The column's type is the table, and
/// the rest of its name lists the options, such as ` +all -indexes`.
pub const LIKE_MARKER: &str = "\0like";
/// The type of the columns that CREATE TABLE AS only names.
pub const UNTYPED_MARKER: &str = "\0untyped";
/// The first item of `GROUP BY DISTINCT`.
pub const DISTINCT_MARKER: &str = "\0distinct";
/// The function whose arguments are the calls in `ROWS FROM (...)`.
pub const ROWS_FROM_MARKER: &str = "\0rows from";

/// The frame exclusions of a window, with their markers.
const FRAME_EXCLUSIONS: [(&str, Option<&str>); 4] =
    [("CURRENT ROW", Some("\0current row")), ("GROUP", Some("\0group")), ("TIES", Some("\0ties")), ("NO OTHERS", None)];

/// The words after which a table's name may have ONLY before it.
const WORDS_BEFORE_ONLY: [&str; 10] =
    ["ON", "FROM", "JOIN", "UPDATE", "TABLE", "EXISTS", "TRUNCATE", "LOCK", "USING", "INTO"];

pub(super) fn is_word(token: Option<&TokenWithSpan>, wanted: &str) -> bool {
    matches!(token.map(|token| &token.token),
        Some(Token::Word(word)) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted))
}

/// Returns the number of words in `phrase` if the tokens start with it.
pub(super) fn starts_with(tokens: &[TokenWithSpan], phrase: &str) -> Option<usize> {
    phrase.split(' ').try_fold(0, |at, word| is_word(tokens.get(at), word).then_some(at + 1))
}

fn is_token(token: Option<&TokenWithSpan>, wanted: &Token) -> bool {
    token.is_some_and(|token| token.token == *wanted)
}

fn keyword(token: Option<&TokenWithSpan>) -> Keyword {
    match token.map(|token| &token.token) {
        Some(Token::Word(word)) => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

/// Returns the number of tokens from an opening parenthesis through its closing one.
fn bracketed_length(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut depth = 0;
    let close = tokens.iter().position(|it| {
        depth += i32::from(it.token == Token::LParen) - i32::from(it.token == Token::RParen);
        depth == 0
    });
    close.map(|at| at + 1)
}

/// Returns the number of tokens in the dotted name that the tokens start with.
fn name_length(tokens: &[TokenWithSpan]) -> usize {
    let is_name = |at: usize| matches!(tokens.get(at).map(|token| &token.token), Some(Token::Word(_)));
    let mut length = usize::from(is_name(0));
    while length > 0 && is_token(tokens.get(length), &Token::Period) && is_name(length + 1) {
        length += 2;
    }
    length
}

#[derive(Default)]
struct Respeller {
    out: Vec<TokenWithSpan>,
    brackets: Vec<Bracket>,
    /// The index in the output at which the current statement starts.
    begins: usize,
    /// The index in the output of the parenthesis that was closed last.
    last_closed: Option<usize>,
    joins: Vec<OpenJoin>,
}

/// A join whose ON or USING is still to come.
struct OpenJoin {
    /// The index in the output of its right operand.
    operand: usize,
    depth: usize,
    needs_brackets: bool,
}

/// An open parenthesis.
#[derive(Default)]
struct Bracket {
    /// Its index in the output, or `None` if it was left out, as its closing one will be.
    at: Option<usize>,
    holds_grouping_sets: bool,
    /// True if it was added around a list item, and so closes where that ends.
    is_added: bool,
}

/// Respells tokens, which must not include whitespace.
pub(super) fn respell(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let mut respeller = Respeller { out: Vec::with_capacity(tokens.len()), ..Respeller::default() };
    let mut rest = tokens;
    while !rest.is_empty() {
        rockpool_budget::checkpoint();
        let taken = respeller
            .replace(rest)
            .or_else(|| respeller.replace_in_query(rest))
            .or_else(|| respeller.replace_word(rest))
            .unwrap_or_else(|| respeller.copy(&rest[0]));
        rest = &rest[taken..];
    }
    respeller.out
}

impl Respeller {
    fn copy(&mut self, token: &TokenWithSpan) -> usize {
        if matches!(token.token, Token::Comma | Token::RParen) && self.brackets.pop_if(|it| it.is_added).is_some() {
            self.emit(token.span, [Token::RParen]);
        }
        match token.token {
            Token::LParen => {
                let before = &self.out[self.out.len().saturating_sub(2)..];
                let holds_grouping_sets = starts_with(before, "GROUPING SETS").is_some();
                self.brackets.push(Bracket { at: Some(self.out.len()), holds_grouping_sets, is_added: false });
            }
            Token::RParen => match self.brackets.pop() {
                Some(Bracket { at: None, .. }) => return 1,
                closed => self.last_closed = closed.and_then(|bracket| bracket.at),
            },
            Token::SemiColon => (self.brackets, self.joins, self.begins) = (vec![], vec![], self.out.len() + 1),
            _ => {}
        }
        self.out.push(token.clone());
        1
    }

    fn emit(&mut self, span: Span, tokens: impl IntoIterator<Item = Token>) {
        self.out.extend(tokens.into_iter().map(|token| TokenWithSpan { token, span }));
    }

    fn follows_word(&self, words: &[&str]) -> bool {
        words.iter().any(|word| is_word(self.out.last(), word))
    }

    fn begins_list_item(&self) -> bool {
        is_token(self.out.last(), &Token::LParen) || is_token(self.out.last(), &Token::Comma)
    }

    /// Replaces the phrase that `rest` starts with, if it needs that, and returns its number of tokens.
    fn replace(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        if !matches!(rest[0].token, Token::Word(_)) {
            return self
                .bracket_frame_offset(rest)
                .or_else(|| self.replace_field_star(rest))
                .or_else(|| self.bracket_row_parameter(rest))
                .or_else(|| self.replace_triple_at(rest));
        }
        self.remove_only(rest)
            .or_else(|| self.remove_encrypted(rest))
            .or_else(|| self.quote_unreserved_name(rest))
            .or_else(|| self.quote_normal_form(rest))
            .or_else(|| self.remove_table_star(rest))
            .or_else(|| self.replace_operator_call(rest))
            .or_else(|| self.replace_quantified_like(rest))
            .or_else(|| self.replace_variadic(rest))
            .or_else(|| self.replace_collation_for(rest))
            .or_else(|| self.replace_frame_exclusion(rest))
            .or_else(|| self.flatten_grouping_sets(rest))
            .or_else(|| self.replace_grouping_quantifier(rest))
            .or_else(|| self.replace_rows_from(rest))
            .or_else(|| self.replace_table_element(rest))
    }

    /// Quotes `exists` and `top` where they name a column or variable, since the parser takes them for keywords.
    fn quote_unreserved_name(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let name = ["exists", "top"].into_iter().find(|name| is_word(rest.first(), name))?;
        let is_keyword =
            is_token(rest.get(1), &Token::LParen) || self.out.iter().rev().take(2).any(|it| is_word(Some(it), "IF"));
        (!is_keyword).then(|| self.emit(rest[0].span, [Token::make_word(name, Some('"'))]))?;
        Some(1)
    }

    fn replace_grouping_quantifier(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let length = starts_with(rest, "GROUP BY DISTINCT").or_else(|| starts_with(rest, "GROUP BY ALL"))?;
        self.out.extend_from_slice(&rest[..2]);
        if is_word(rest.get(2), "DISTINCT") {
            self.emit(rest[2].span, [marker(DISTINCT_MARKER), Token::Comma]);
        }
        Some(length)
    }

    /// Replaces ROWS FROM before a function call. Before anything else, `rows` is the last column of a select list.
    fn replace_rows_from(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let length = starts_with(rest, "ROWS FROM")?;
        let call = rest.get(length + 1..).filter(|_| is_token(rest.get(length), &Token::LParen))?;
        let is_query = ["SELECT", "VALUES"].iter().any(|word| is_word(call.first(), word));
        let is_call = !is_query && name_length(call) > 0 && is_token(call.get(name_length(call)), &Token::LParen);
        is_call.then(|| self.emit(rest[0].span, [marker(ROWS_FROM_MARKER)]))?;
        Some(length)
    }

    /// Turns `name [WITH OPTIONS]` in the column list of a partition into the start of a column definition.
    fn replace_partition_column(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        if ["CONSTRAINT", "CHECK", "UNIQUE", "PRIMARY", "FOREIGN", "EXCLUDE"]
            .iter()
            .any(|word| is_word(rest.first(), word))
        {
            return None;
        }
        self.emit(rest[0].span, [rest[0].token.clone(), marker(UNTYPED_MARKER)]);
        Some(1 + starts_with(&rest[1..], "WITH OPTIONS").unwrap_or(0))
    }

    /// Drops the noise word in `ENCRYPTED PASSWORD 'text'`.
    fn remove_encrypted(&self, rest: &[TokenWithSpan]) -> Option<usize> {
        starts_with(rest, "ENCRYPTED PASSWORD")?;
        let head = self.out.get(self.begins..self.begins + 3)?;
        let is_about_role =
            ["CREATE ROLE", "CREATE USER", "ALTER ROLE", "ALTER USER"].iter().any(|it| starts_with(head, it).is_some());
        is_about_role.then_some(1)
    }

    /// Turns `LIKE table [options]`, and a name without a type, into column definitions of CREATE TABLE.
    fn replace_table_element(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let [Bracket { at: Some(open), .. }] = self.brackets[..] else { return None };
        let head = self.out.get(self.begins..open).filter(|_| self.begins_list_item())?;
        starts_with(head, "CREATE")?;
        let name = 1 + head.iter().take(4).position(|token| is_word(Some(token), "TABLE"))?;
        let name = name + starts_with(&head[name..], "IF NOT EXISTS").unwrap_or(0);
        let after_name = &head[name + name_length(&head[name..])..];
        if let Some(words) = starts_with(after_name, "PARTITION OF")
            && words + name_length(&after_name[words..]) == after_name.len()
        {
            return self.replace_partition_column(rest);
        }
        if !after_name.is_empty() {
            return None;
        }
        if starts_with(rest, "LIKE").is_none() {
            matches!(rest.get(1)?.token, Token::Comma | Token::RParen).then(|| self.copy(&rest[0]))?;
            self.emit(rest[1].span, [marker(UNTYPED_MARKER)]);
            return Some(1);
        }
        let table = &rest[1..=name_length(&rest[1..])];
        let (mut column, mut at) = (LIKE_MARKER.to_owned(), 1 + table.len());
        while let Some((sign, _)) =
            [('+', "INCLUDING"), ('-', "EXCLUDING")].into_iter().find(|(_, word)| is_word(rest.get(at), word))
        {
            column.push_str(&format!(" {sign}{}", rest.get(at + 1)?.token.to_string().to_lowercase()));
            at += 2;
        }
        self.emit(rest[0].span, [marker(&column)]);
        // Quotes keep a table's name from being read as that of a built-in type.
        self.out.extend(table.iter().map(|part| match &part.token {
            Token::Word(word) => TokenWithSpan::new(marker(&case_fold_ident(&word.to_ident(part.span))), part.span),
            _ => part.clone(),
        }));
        Some(at)
    }

    /// Brackets the string of `'1 day'::interval` where a frame's offset may stand. `sqlparser` would end the offset there.
    fn bracket_frame_offset(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_cast =
            matches!(rest[0].token, Token::SingleQuotedString(_)) && is_token(rest.get(1), &Token::DoubleColon);
        if !is_cast || !self.follows_word(&["RANGE", "ROWS", "GROUPS", "BETWEEN", "AND"]) {
            return None;
        }
        self.emit(rest[0].span, [Token::LParen, rest[0].token.clone(), Token::RParen]);
        Some(1)
    }

    /// Turns `$1.field` into `($1).field`.
    fn bracket_row_parameter(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_row = matches!(rest[0].token, Token::Placeholder(_)) && is_token(rest.get(1), &Token::Period);
        is_row.then(|| self.emit(rest[0].span, [Token::LParen, rest[0].token.clone(), Token::RParen]))?;
        Some(1)
    }

    /// Replaces `@@@`, which the tokenizer splits, with its synonym `@@`.
    fn replace_triple_at(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_split = rest[0].token == Token::AtAt
            && is_token(rest.get(1), &Token::AtSign)
            && rest[0].span.end == rest[1].span.start;
        is_split.then(|| self.copy(&rest[0]) + 1)
    }

    /// Turns the keyword in `normalize(text, NFC)` into a string.
    fn quote_normal_form(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let function = self.out.get(self.brackets.last()?.at?.checked_sub(1)?);
        let is_last = is_word(function, "NORMALIZE")
            && is_token(self.out.last(), &Token::Comma)
            && is_token(rest.get(1), &Token::RParen);
        let form = ["NFC", "NFD", "NFKC", "NFKD"].into_iter().find(|form| is_last && is_word(rest.first(), form))?;
        self.emit(rest[0].span, [Token::SingleQuotedString(form.to_owned())]);
        Some(1)
    }

    /// Turns the star of `(row).*` into the name of a field.
    fn replace_field_star(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let follows_row = is_token(self.out.last(), &Token::Period)
            && matches!(self.out.iter().nth_back(1)?.token, Token::RParen | Token::RBracket);
        (follows_row && rest[0].token == Token::Mul).then(|| self.emit(rest[0].span, [marker("\0*")]))?;
        Some(1)
    }

    /// Removes ONLY from `ONLY name` and `ONLY (name)`. `rewrite` has noted where it stood.
    fn remove_only(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        starts_with(rest, "ONLY")?;
        if !self.follows_word(&WORDS_BEFORE_ONLY) && !self.begins_list_item() {
            return None;
        }
        if name_length(&rest[1..]) > 0 {
            return Some(1);
        }
        let length = name_length(rest.get(2..)?);
        if length == 0 || !is_token(rest.get(1), &Token::LParen) || !is_token(rest.get(2 + length), &Token::RParen) {
            return None;
        }
        self.out.extend_from_slice(&rest[2..2 + length]);
        Some(length + 3)
    }

    /// Replaces `OPERATOR(pg_catalog.=)` before ANY, SOME or ALL with the plain operator.
    fn replace_operator_call(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        starts_with(rest, "OPERATOR")?;
        let qualified = is_word(rest.get(2), "pg_catalog") && is_token(rest.get(3), &Token::Period);
        let operator = if qualified { 4 } else { 2 };
        let bracketed = is_token(rest.get(1), &Token::LParen) && is_token(rest.get(operator + 1), &Token::RParen);
        (bracketed && starts_with_quantifier(&rest[operator + 2..])).then(|| self.copy(&rest[operator]))?;
        Some(operator + 2)
    }

    /// Replaces `[NOT] LIKE` and `[NOT] ILIKE` before ANY, SOME or ALL with their operators.
    fn replace_quantified_like(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let operators = [
            ("LIKE", Token::DoubleTilde),
            ("ILIKE", Token::DoubleTildeAsterisk),
            ("NOT LIKE", Token::ExclamationMarkDoubleTilde),
            ("NOT ILIKE", Token::ExclamationMarkDoubleTildeAsterisk),
        ];
        let (length, operator) =
            operators.into_iter().find_map(|(phrase, operator)| Some((starts_with(rest, phrase)?, operator)))?;
        starts_with_quantifier(&rest[length..]).then(|| self.emit(rest[0].span, [operator]))?;
        Some(length)
    }

    fn replace_collation_for(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let length = starts_with(rest, "COLLATION FOR").filter(|length| is_token(rest.get(*length), &Token::LParen))?;
        self.emit(rest[0].span, [marker("pg_collation_for")]);
        Some(length)
    }

    /// Turns `VARIADIC argument` into a named argument.
    fn replace_variadic(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        starts_with(rest, "VARIADIC")?;
        let ends_item = matches!(rest.get(1)?.token, Token::RParen | Token::Comma | Token::SemiColon);
        (self.begins_list_item() && !ends_item)
            .then(|| self.emit(rest[0].span, [marker("\0variadic"), Token::RArrow]))?;
        Some(1)
    }

    /// Moves a window's EXCLUDE clause to the start of its PARTITION BY list, as a marker.
    fn replace_frame_exclusion(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        starts_with(rest, "EXCLUDE")?;
        let (length, name) =
            FRAME_EXCLUSIONS.iter().find_map(|(phrase, name)| Some((starts_with(&rest[1..], phrase)?, *name)))?;
        let mut at = self.brackets.last()?.at.filter(|_| is_token(rest.get(1 + length), &Token::RParen))? + 1;
        let Some(name) = name else { return Some(1 + length) };
        if !["PARTITION", "ORDER", "ROWS", "RANGE", "GROUPS"].iter().any(|word| is_word(self.out.get(at), word)) {
            // Skip the name of the window that this one extends.
            at += 1;
        }
        let inserted = match starts_with(self.out.get(at..)?, "PARTITION BY") {
            Some(words) => {
                at += words;
                vec![marker(name), Token::Comma]
            }
            None => vec![Token::make_keyword("PARTITION"), Token::make_keyword("BY"), marker(name)],
        };
        let span = rest[0].span;
        self.out.splice(at..at, inserted.into_iter().map(|token| TokenWithSpan { token, span }));
        Some(1 + length)
    }

    /// Merges GROUPING SETS into the GROUPING SETS that directly contains it.
    fn flatten_grouping_sets(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let length = starts_with(rest, "GROUPING SETS")?;
        let nested = self.brackets.last()?.holds_grouping_sets && is_token(rest.get(length), &Token::LParen);
        nested.then(|| self.brackets.push(Bracket { holds_grouping_sets: true, ..Bracket::default() }))?;
        Some(length + 1)
    }
}

fn marker(name: &str) -> Token {
    Token::make_word(name, Some('"'))
}

fn starts_with_quantifier(tokens: &[TokenWithSpan]) -> bool {
    ["ANY", "SOME", "ALL"].iter().any(|word| is_word(tokens.first(), word)) && is_token(tokens.get(1), &Token::LParen)
}
