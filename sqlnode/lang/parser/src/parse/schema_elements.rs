//! The statements that are nested in CREATE SCHEMA. They are parsed as if semicolons stood between them.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::Statement;
use super::respell::{is_word, starts_with};

/// Inserts a semicolon before each nested statement, at the position of its first word.
pub(super) fn separate_elements(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let statements = || tokens.split_inclusive(|token| token.token == Token::SemiColon);
    let creates_schema = |statement: &[TokenWithSpan]| starts_with(statement, "CREATE SCHEMA").is_some();
    if !statements().any(creates_schema) {
        return tokens;
    }
    let mut out = Vec::with_capacity(tokens.len());
    for statement in statements() {
        for (at, token) in statement.iter().enumerate() {
            if at > 0 && creates_schema(statement) && starts_element(&statement[at - 1], token) {
                out.push(TokenWithSpan::new(Token::SemiColon, token.span));
            }
            out.push(token.clone());
        }
    }
    out
}

/// CREATE and GRANT are reserved, so elsewhere they are only privileges, labels, or part of WITH GRANT OPTION.
fn starts_element(before: &TokenWithSpan, token: &TokenWithSpan) -> bool {
    ["CREATE", "GRANT"].iter().any(|word| is_word(Some(token), word))
        && !["GRANT", "WITH", "AS"].iter().any(|word| is_word(Some(before), word))
        && !matches!(before.token, Token::Comma | Token::Period)
}

/// Moves each statement that no written semicolon separates from the one before it into that one.
pub(super) fn nest_elements(statements: &mut Vec<Statement>) {
    statements.dedup_by(|next, schema| {
        let is_nested = schema.end == next.start;
        if is_nested {
            schema.end = next.end;
            schema.elements.push(next.clone());
        }
        is_nested
    });
}
