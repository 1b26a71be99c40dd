//! Respells the words and operators that `sqlparser` reads differently from PostgreSQL.

use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

use super::{Respeller, bracketed_length, is_token, is_word, keyword, marker};

impl Respeller {
    pub(super) fn replace_word(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let Token::Word(word) = &rest[0].token else { return self.split_signs(&rest[0]) };
        let is_call = is_token(rest.get(1), &Token::LParen);
        let is_name = match word.keyword {
            K::NATIONAL if matches!(keyword(rest.get(1)), K::CHAR | K::CHARACTER) || is_word(rest.get(1), "bpchar") => {
                return Some(1);
            }
            K::WITH if keyword(rest.get(1)) != K::TIME => return self.end_time_type(&rest[0]),
            K::NCHAR => return self.replace_nchar(rest),
            K::CEIL | K::EXTRACT | K::FLOOR | K::OVERLAY | K::POSITION | K::SUBSTR | K::SUBSTRING
                if is_token(self.out.last(), &Token::Period) =>
            {
                true
            }
            K::INTERVAL => {
                matches!(rest.get(1)?.token, Token::Plus | Token::Minus)
                    && !matches!(rest.get(2)?.token, Token::SingleQuotedString(_))
                    && !self.out.last().is_some_and(|it| matches!(it.token, Token::DoubleColon | Token::Period))
            }
            K::TRIM if is_call => return self.replace_trim_from(rest),
            K::OVERLAY if is_call => {
                !rest[1..=bracketed_length(&rest[1..])?].iter().any(|it| keyword(Some(it)) == K::PLACING)
            }
            K::TRIM | K::CUBE | K::ROLLUP => !is_call,
            // These are keywords only in other dialects.
            K::ANTI | K::ASOF | K::DISTRIBUTE | K::DIV | K::GLOB | K::MEMBER | K::MINUS | K::PIVOT | K::REGEXP => true,
            K::RLIKE | K::SEMI | K::SETTINGS | K::SORT | K::STRUCT | K::UNPIVOT | K::XOR => true,
            _ => false,
        };
        is_name.then(|| self.emit(rest[0].span, [Token::Word(Word { keyword: K::NoKeyword, ..word.clone() })]))?;
        Some(1)
    }

    /// Splits the operator of `a>-1`. Only an operator with a character that standard SQL lacks can end in a sign.
    fn split_signs(&mut self, token: &TokenWithSpan) -> Option<usize> {
        let Token::CustomBinaryOperator(symbol) = &token.token else { return None };
        let head = symbol.trim_end_matches(['+', '-']);
        let operator = match head {
            "" => None,
            ">" => Some(Token::Gt),
            ">=" => Some(Token::GtEq),
            "<>" => Some(Token::Neq),
            "<<" => Some(Token::ShiftLeft),
            ">>" => Some(Token::ShiftRight),
            "->" => Some(Token::Arrow),
            "->>" => Some(Token::LongArrow),
            _ => return None,
        };
        let signs = symbol[head.len()..].chars().map(|sign| if sign == '+' { Token::Plus } else { Token::Minus });
        // The memory of a statement's tokens is already charged, so one must not become many.
        (symbol.len() <= head.len() + 4).then(|| self.emit(token.span, operator.into_iter().chain(signs)))?;
        Some(1)
    }

    /// Completes the type in `x::timestamp WITH NO DATA`, where `sqlparser` would insist on `TIME ZONE`.
    fn end_time_type(&mut self, with: &TokenWithSpan) -> Option<usize> {
        let last = self.out.last()?;
        let has_precision = last.token == Token::RParen && is_token(self.out.iter().nth_back(2), &Token::LParen);
        let precision_tokens = if has_precision { 3 } else { 0 };
        let (span, mut before) = (last.span, self.out.iter().rev().skip(precision_tokens));
        let is_cast =
            matches!(keyword(before.next()), K::TIME | K::TIMESTAMP) && is_token(before.next(), &Token::DoubleColon);
        is_cast.then(|| self.emit(span, ["WITHOUT", "TIME", "ZONE"].map(Token::make_keyword)))?;
        Some(self.copy(with))
    }

    fn replace_nchar(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_literal = matches!(rest.get(1).map(|it| &it.token), Some(Token::SingleQuotedString(_)));
        let is_type = is_token(self.out.last(), &Token::DoubleColon)
            || keyword(rest.get(1)) == K::VARYING
            || is_literal
            || (is_token(rest.get(1), &Token::LParen) && matches!(rest.get(2)?.token, Token::Number(..)));
        is_type.then(|| self.emit(rest[0].span, [Token::make_keyword(if is_literal { "bpchar" } else { "CHAR" })]))?;
        Some(1)
    }

    /// Turns `trim([side] FROM text [, characters])` into a plain call.
    fn replace_trim_from(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let (function, from) = match keyword(rest.get(2)) {
            K::LEADING => ("ltrim", 3),
            K::TRAILING => ("rtrim", 3),
            K::BOTH => ("btrim", 3),
            _ => ("btrim", 2),
        };
        (keyword(rest.get(from)) == K::FROM).then(|| self.emit(rest[0].span, [marker(function)]))?;
        Some(from + self.copy(&rest[1]))
    }
}
