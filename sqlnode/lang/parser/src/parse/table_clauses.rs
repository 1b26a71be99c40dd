//! Respells the clauses of table and index definitions that `sqlparser` lacks. This runs before `respell`.

use sqlparser::ast::{self, Ident, ObjectName};
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use super::respell::{is_word, starts_with};

/// `OF type` becomes `PARTITION OF marker.type DEFAULT`, which takes the same list of column options.
const TYPE_MARKER: &str = "\0type";
/// The columns of `ON DELETE SET NULL (a, b)` follow the referenced table's name, as in `table.marker.a.b`.
const SET_COLUMNS_MARKER: &str = "\0set";
/// Clauses that only name what every table or column has.
const WITHOUT_EFFECT: [&str; 7] = [
    "WITHOUT OIDS",
    "USING HEAP",
    "USING INDEX TABLESPACE PG_DEFAULT",
    "TABLESPACE PG_DEFAULT",
    "COMPRESSION PGLZ",
    "COMPRESSION LZ4",
    "COMPRESSION DEFAULT",
];
const MODIFIERS: [&str; 6] = ["GLOBAL", "LOCAL", "TEMP", "TEMPORARY", "UNLOGGED", "UNIQUE"];

fn marker_position(name: &ObjectName, marker: &str) -> Option<usize> {
    name.0.iter().position(|part| part.as_ident().is_some_and(|ident| ident.value == marker))
}

/// Returns the type that `CREATE TABLE ... OF` names.
pub fn type_of_typed_table(create: &ast::CreateTable) -> Option<ObjectName> {
    let name = create.partition_of.as_ref()?;
    Some(ObjectName(name.0[marker_position(name, TYPE_MARKER)? + 1..].to_vec()))
}

/// Returns the table that a foreign key references, and the columns listed after its ON DELETE action.
pub fn referenced_table_and_set_columns(key: &ast::ForeignKeyConstraint) -> (ObjectName, Vec<&Ident>) {
    let name = &key.foreign_table;
    let (table, columns) = name.0.split_at(marker_position(name, SET_COLUMNS_MARKER).unwrap_or(name.0.len()));
    (ObjectName(table.to_vec()), columns.iter().skip(1).filter_map(|part| part.as_ident()).collect())
}

fn is_definition(statement: &[TokenWithSpan]) -> bool {
    if !is_word(statement.first(), "CREATE") {
        return ["ALTER TABLE", "COMMENT ON"].iter().any(|words| starts_with(statement, words).is_some());
    }
    let noun = statement[1..].iter().find(|token| !MODIFIERS.iter().any(|word| is_word(Some(token), word)));
    ["TABLE", "INDEX", "MATERIALIZED"].iter().any(|word| is_word(noun, word))
}

pub(super) fn respell_table_clauses(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let statements = || tokens.split_inclusive(|token| token.token == Token::SemiColon);
    if !statements().any(is_definition) {
        return tokens;
    }
    statements()
        .flat_map(|statement| if is_definition(statement) { respell_definition(statement) } else { statement.to_vec() })
        .collect()
}

fn respell_definition(mut rest: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let mut definition = Definition { creates: is_word(rest.first(), "CREATE"), ..Definition::default() };
    while !rest.is_empty() {
        rockpool_budget::checkpoint();
        let taken = definition.replace(rest).unwrap_or_else(|| definition.copy(&rest[0]));
        rest = &rest[taken..];
    }
    definition.out
}

/// Returns the number of tokens in the dotted name that the tokens start with.
fn name_length(tokens: &[TokenWithSpan]) -> usize {
    let periods = tokens.iter().skip(1).step_by(2).take_while(|token| token.token == Token::Period).count();
    tokens.len().min(2 * periods + 1)
}

/// Returns the contents of the parentheses that the tokens start with, unless there are others inside.
fn flat_list(tokens: &[TokenWithSpan]) -> Option<&[TokenWithSpan]> {
    let (_, rest) = tokens.split_first().filter(|(first, _)| first.token == Token::LParen)?;
    let end = rest.iter().position(|token| matches!(token.token, Token::LParen | Token::RParen))?;
    (end > 0 && rest[end].token == Token::RParen).then(|| &rest[..end])
}

#[derive(Default)]
struct Definition {
    out: Vec<TokenWithSpan>,
    creates: bool,
    depth: usize,
    /// True within the column options of a typed table.
    is_typed: bool,
    /// The index in the output of the name after the last REFERENCES.
    referenced: Option<usize>,
}

impl Definition {
    fn copy(&mut self, token: &TokenWithSpan) -> usize {
        self.out.push(token.clone());
        match token.token {
            Token::LParen => self.depth += 1,
            Token::RParen => self.depth = self.depth.saturating_sub(1),
            _ if is_word(Some(token), "REFERENCES") => self.referenced = Some(self.out.len()),
            _ => {}
        }
        if self.depth == 0 && std::mem::take(&mut self.is_typed) {
            self.emit(token.span, [Token::make_keyword("DEFAULT")]);
        }
        1
    }

    fn emit(&mut self, span: Span, tokens: impl IntoIterator<Item = Token>) {
        self.out.extend(tokens.into_iter().map(|token| TokenWithSpan { token, span }));
    }

    fn follows(&self, words: &[&str]) -> bool {
        words.iter().any(|word| is_word(self.out.last(), word))
    }

    /// Replaces the clause that `rest` starts with, if it needs that, and returns its number of tokens.
    fn replace(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        if self.depth > usize::from(self.creates)
            || matches!(self.out.last()?.token, Token::LParen | Token::Comma | Token::Period)
        {
            return None;
        }
        if self.creates && self.depth == 0 && is_word(rest.first(), "AS") {
            self.out.extend_from_slice(rest);
            return Some(rest.len());
        }
        if let Token::DollarQuotedString(text) = &rest[0].token
            && self.follows(&["IS"])
        {
            self.emit(rest[0].span, [Token::SingleQuotedString(text.value.clone())]);
            return Some(1);
        }
        self.remove_without_effect(rest)
            .or_else(|| self.replace_with_list(rest))
            .or_else(|| self.replace_of_type(rest))
            .or_else(|| self.move_set_columns(rest))
            .or_else(|| self.move_not_valid(rest))
    }

    fn remove_without_effect(&self, rest: &[TokenWithSpan]) -> Option<usize> {
        if !self.creates {
            let is_name_or_action = self.follows(&["SET", "ADD", "COLUMN", "PARTITION"]);
            return WITHOUT_EFFECT[2..]
                .iter()
                .find_map(|words| starts_with(rest, words))
                .filter(|_| !is_name_or_action);
        }
        // A new table has no rows to leave unchecked. In an index, these words negate a column.
        let is_table = self.out.iter().take(4).any(|token| is_word(Some(token), "TABLE"));
        let not_valid = starts_with(rest, "NOT VALID").filter(|_| is_table && self.depth == 1);
        not_valid.or_else(|| WITHOUT_EFFECT.iter().find_map(|words| starts_with(rest, words)))
    }

    /// Puts the bound of a hash partition in order, and gives storage parameters the form `"name" = 'value'`. Those of
    /// a constraint's index are left out.
    fn replace_with_list(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let list = flat_list(&rest[starts_with(rest, "WITH")?..])?;
        let mut items: Vec<Vec<TokenWithSpan>> =
            list.split(|token| token.token == Token::Comma).map(<[_]>::to_vec).collect();
        if self.follows(&["VALUES"]) {
            items.sort_by_key(|item| !is_word(item.first(), "MODULUS"));
        } else if self.creates && self.depth == 0 {
            items = items.iter().map(|item| storage_parameter(item)).collect::<Option<_>>()?;
        } else {
            return Some(list.len() + 3);
        }
        self.out.extend_from_slice(&rest[..2]);
        self.out.extend(items.join(&TokenWithSpan::new(Token::Comma, rest[1].span)));
        self.out.push(rest[list.len() + 2].clone());
        Some(list.len() + 3)
    }

    fn replace_of_type(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        starts_with(rest, "OF").filter(|_| self.creates && self.depth == 0)?;
        let name = 1 + self.out.iter().take(4).position(|token| is_word(Some(token), "TABLE"))?;
        let name = &self.out[name + starts_with(&self.out[name..], "IF NOT EXISTS").unwrap_or(0)..];
        if name.is_empty() || name_length(name) != name.len() {
            return None;
        }
        let end = 1 + name_length(&rest[1..]);
        self.emit(
            rest[0].span,
            [
                Token::make_keyword("PARTITION"),
                Token::make_keyword("OF"),
                Token::make_word(TYPE_MARKER, Some('"')),
                Token::Period,
            ],
        );
        self.out.extend_from_slice(&rest[1..end]);
        self.is_typed = rest.get(end).is_some_and(|next| next.token == Token::LParen);
        self.emit(rest[0].span, (!self.is_typed).then(|| Token::make_keyword("DEFAULT")));
        Some(end)
    }

    /// Makes NOT VALID the last attribute of its constraint.
    fn move_not_valid(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        const ATTRIBUTES: [&str; 7] = ["NOT", "DEFERRABLE", "INITIALLY", "DEFERRED", "IMMEDIATE", "NO", "INHERIT"];
        let words = starts_with(rest, "NOT VALID").filter(|_| !self.creates)?;
        let end = words
            + rest[words..].iter().take_while(|token| ATTRIBUTES.iter().any(|word| is_word(Some(token), word))).count();
        self.out.extend(rest[words..end].iter().chain(&rest[..words]).cloned());
        Some(end)
    }

    fn move_set_columns(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let words = starts_with(rest, "ON DELETE SET NULL").or_else(|| starts_with(rest, "ON DELETE SET DEFAULT"))?;
        let (list, name) = (flat_list(&rest[words..])?, self.referenced.take()?);
        let clauses = self.out.split_off(name + name_length(&self.out[name..]));
        self.emit(list[0].span, [Token::Period, Token::make_word(SET_COLUMNS_MARKER, Some('"')), Token::Period]);
        for item in list {
            self.emit(item.span, [if item.token == Token::Comma { Token::Period } else { item.token.clone() }]);
        }
        self.out.extend(clauses);
        self.out.extend_from_slice(&rest[..words]);
        Some(words + list.len() + 2)
    }
}

fn storage_parameter(item: &[TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let text = |part: &TokenWithSpan| match &part.token {
        Token::Word(word) => crate::name::case_fold_ident(&word.to_ident(part.span)),
        Token::SingleQuotedString(text) => text.clone(),
        other => other.to_string(),
    };
    let (span, (name, value)) = (item.first()?.span, item.split_at(name_length(item)));
    let value = match value {
        [] => "true".to_owned(),
        [sign, value @ ..] if sign.token == Token::Eq && !value.is_empty() => value.iter().map(text).collect(),
        _ => return None,
    };
    let name = Token::make_word(&name.iter().map(text).collect::<String>(), Some('"'));
    Some([name, Token::Eq, Token::SingleQuotedString(value)].map(|token| TokenWithSpan { token, span }).into())
}
