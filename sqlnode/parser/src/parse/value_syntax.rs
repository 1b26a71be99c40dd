//! Respells operators, type names and the special syntax of functions that `sqlparser` reads differently.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan, Tokenizer, Whitespace};

use super::dialect::RockpoolDialect;

const REMOVED: Token = Token::Whitespace(Whitespace::Space);

pub(super) fn respell_values(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in 0..tokens.len() {
        if matches!(
            keyword(&tokens[at].token),
            Keyword::TRIM | Keyword::EXTRACT | Keyword::NCHAR | Keyword::CHAR | Keyword::CHARACTER
        ) {
            let significant =
                tokens[at..].iter_mut().map(|it| &mut it.token).filter(|it| !matches!(it, Token::Whitespace(_)));
            respell_phrase(&mut Vec::from_iter(significant.take(4)));
        }
    }
    if tokens.iter().all(|token| split_sign(token).is_none()) {
        return tokens;
    }
    tokens.into_iter().flat_map(|token| split_sign(&token).map_or_else(|| vec![token], Vec::from)).collect()
}

fn keyword(token: &Token) -> Keyword {
    if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword }
}

fn respell_phrase(tokens: &mut [&mut Token]) {
    use Keyword as K;
    let keywords = Vec::from_iter(tokens.iter().map(|token| keyword(token)));
    let word = |name: &str| Token::make_word(name, None);
    let replacement = match (&keywords[..], &*tokens) {
        ([K::TRIM, _, K::FROM, ..], [_, Token::LParen, ..]) => vec![word("btrim"), Token::LParen, REMOVED],
        ([K::TRIM, _, side @ (K::BOTH | K::LEADING | K::TRAILING), K::FROM], [_, Token::LParen, ..]) => {
            let name = match side {
                K::LEADING => "ltrim",
                K::TRAILING => "rtrim",
                _ => "btrim",
            };
            vec![word(name), Token::LParen, REMOVED, REMOVED]
        }
        ([K::EXTRACT, _, _, K::FROM], [_, Token::LParen, Token::SingleQuotedString(unit), _]) => {
            vec![word("extract"), Token::LParen, word(unit)]
        }

        ([K::NCHAR, K::VARYING, ..], _) => vec![word("char")],
        // Unlike a cast to `char`, such a literal keeps its length.
        ([K::CHAR | K::CHARACTER, ..], [_, Token::SingleQuotedString(_), ..]) => vec![word("bpchar")],
        _ => return,
    };
    tokens.iter_mut().zip(replacement).for_each(|(token, new)| **token = new);
}

/// Splits the sign off an operator as in `doc->>-1`. Only an operator with a non-standard character can end in one.
fn split_sign(token: &TokenWithSpan) -> Option<[TokenWithSpan; 2]> {
    let Token::CustomBinaryOperator(name) = &token.token else { return None };
    let operator =
        name.strip_suffix(['+', '-']).filter(|rest| rest.len() <= 3 && rest.chars().all(|c| "+-*/<>=".contains(c)))?;
    let [operator] = <[Token; 1]>::try_from(Tokenizer::new(&RockpoolDialect, operator).tokenize().ok()?).ok()?;
    let (Span { start, end }, mut middle) = (token.span, token.span.end);
    middle.column -= 1;
    Some([
        TokenWithSpan::at(operator, start, middle),
        TokenWithSpan::at(if name.ends_with('-') { Token::Minus } else { Token::Plus }, middle, end),
    ])
}
