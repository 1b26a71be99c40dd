//! Parses `LISTEN`, `UNLISTEN` and `NOTIFY`.

use rockpool_catalog::session::ChannelCommand;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::dialect::peek_word_uppercase;
use crate::name::case_fold_ident;

/// Returns `None`, and consumes nothing, if the statement is of another kind.
pub(super) fn parse_channel_command(parser: &mut Parser<'_>) -> Result<Option<ChannelCommand>, ParserError> {
    let verb = peek_word_uppercase(parser, 0);
    if !matches!(verb.as_str(), "LISTEN" | "UNLISTEN" | "NOTIFY") {
        return Ok(None);
    }
    parser.advance_token();
    if verb == "UNLISTEN" && parser.consume_token(&Token::Mul) {
        return Ok(Some(ChannelCommand::Unlisten(None)));
    }
    let channel = case_fold_ident(&parser.parse_identifier()?);
    Ok(Some(match verb.as_str() {
        "LISTEN" => ChannelCommand::Listen(channel),
        "UNLISTEN" => ChannelCommand::Unlisten(Some(channel)),
        _ => ChannelCommand::Notify { channel, payload: parse_payload(parser)? },
    }))
}

fn parse_payload(parser: &mut Parser<'_>) -> Result<String, ParserError> {
    if !parser.consume_token(&Token::Comma) {
        return Ok(String::new());
    }
    let next = parser.next_token();
    match next.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text) => {
            Ok(text)
        }
        Token::DollarQuotedString(text) => Ok(text.value),
        _ => parser.expected("a string", next),
    }
}
