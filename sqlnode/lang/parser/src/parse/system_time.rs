//! The `AS OF SYSTEM TIME` clause, which `sqlparser` does not know. It is removed from the tokens before parsing, and
//! attached to its statement afterwards.
//!
//! The clause applies to a whole statement. It is therefore refused wherever it would seem to apply to only a part, as
//! in a subquery or on one side of `EXCEPT`.

use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

const CLAUSE_WORDS: [&str; 4] = ["as", "of", "system", "time"];
/// The words that may follow the clause in a query.
const LATER_CLAUSES: [&str; 9] = ["where", "group", "having", "window", "order", "limit", "offset", "fetch", "for"];
const SET_OPERATIONS: [&str; 3] = ["union", "except", "intersect"];

pub(super) struct SystemTimeClause {
    pub(super) location: Location,
    /// The text of the literal.
    pub(super) value: String,
}

/// Removes the clauses from tokens without whitespace, and returns them in order. `position` converts a location for an
/// error.
pub(super) fn extract_system_times(
    tokens: &mut Vec<TokenWithSpan>,
    position: impl Fn(Location) -> Option<usize>,
) -> Result<Vec<SystemTimeClause>> {
    if find_clause(tokens).is_none() {
        return Ok(Vec::new());
    }
    let (mut kept, mut clauses) = (Vec::with_capacity(tokens.len()), Vec::new());
    for statement in tokens.split_inclusive(|token| token.token == Token::SemiColon) {
        let Some(start) = find_clause(statement) else {
            kept.extend_from_slice(statement);
            continue;
        };
        let (location, value_at) = (statement[start].span.start, start + CLAUSE_WORDS.len());
        let value = match statement.get(value_at).map(|token| &token.token) {
            Some(Token::SingleQuotedString(text) | Token::Number(text, _)) => text.clone(),
            _ => {
                let error = SqlError::new(SqlState::SYNTAX_ERROR, "AS OF SYSTEM TIME must be followed by a literal");
                let hint = "Write '-10s', '2026-03-01 14:30:00Z', or a timestamp from the change feed.";
                return Err(error.with_hint(hint).at(position(location)));
            }
        };
        let (mut before, mut after) = (&statement[..start], &statement[value_at + 1..]);
        let is_mode = is_one_of(&statement[0], &["begin", "start", "set"]);
        if find_clause(after).is_some() || !(is_mode || covers_whole_query(before, after)) {
            return Err(misplaced_error().at(position(location)));
        }
        // Transaction modes may be separated by commas.
        if is_mode && before.last().is_some_and(|token| token.token == Token::Comma) {
            before = &before[..before.len() - 1];
        } else if is_mode && after.first().is_some_and(|token| token.token == Token::Comma) {
            after = &after[1..];
        }
        kept.extend(before.iter().chain(after).cloned());
        clauses.push(SystemTimeClause { location, value });
    }
    *tokens = kept;
    Ok(clauses)
}

pub(super) fn misplaced_error() -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "AS OF SYSTEM TIME is not allowed here").with_hint(
        "Put it once after the FROM clause of an outermost SELECT that locks no rows and has no UNION, EXCEPT or \
         INTERSECT. For any other query, use BEGIN AS OF SYSTEM TIME.",
    )
}

fn is_one_of(token: &TokenWithSpan, words: &[&str]) -> bool {
    matches!(&token.token, Token::Word(word)
        if word.quote_style.is_none() && words.iter().any(|wanted| word.value.eq_ignore_ascii_case(wanted)))
}

fn find_clause(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut windows = tokens.windows(CLAUSE_WORDS.len());
    windows.position(|window| window.iter().zip(CLAUSE_WORDS).all(|(token, word)| is_one_of(token, &[word])))
}

/// Returns true if a clause between these tokens follows the whole FROM clause of a statement's only outermost query.
fn covers_whole_query(before: &[TokenWithSpan], after: &[TokenWithSpan]) -> bool {
    // The query of a COPY is in parentheses.
    let query_depth = usize::from(before.first().is_some_and(|first| is_one_of(first, &["copy"])));
    let mut depth = 0usize;
    for (at, token) in before.iter().chain(after).enumerate() {
        if at == before.len() && depth != query_depth {
            return false;
        }
        match token.token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
            _ if depth <= query_depth && is_one_of(token, &SET_OPERATIONS) => return false,
            _ => {}
        }
    }
    after
        .first()
        .is_none_or(|next| matches!(next.token, Token::SemiColon | Token::RParen) || is_one_of(next, &LATER_CLAUSES))
}

#[cfg(test)]
mod tests {
    use crate::parse::parse;
    use rockpool_types::SqlState;

    #[test]
    fn clause_belongs_to_its_own_statement() {
        let sql = "select 1; select * from a join b on true as of system time '-1s' where x; \
                   begin as of system time 116154000000000000, read only; \
                   set transaction read only, AS OF SYSTEM TIME 'é'; \
                   copy (select * from t as of system time '-2s') to stdout; select 'as of system time' as \"of\"";
        let statements = parse(sql).unwrap();
        let times: Vec<_> = statements.iter().map(|statement| statement.system_time()).collect();
        assert_eq!(times, [None, Some("-1s"), Some("116154000000000000"), Some("é"), Some("-2s"), None]);
        assert!(statements[1].text().ends_with("as of system time '-1s' where x"));
    }

    #[test]
    fn clause_is_refused_where_it_would_seem_to_cover_only_a_part() {
        for sql in [
            "select * from t except select * from t @",
            "select * from t @ except select * from t",
            "select * from t where id in (select id from t @)",
            "select * from (select * from t @) old",
            "with old as (select * from t @) select * from old",
            "select * from t @ join u on true",
            "select * from t @, u",
            "select * from t @ @",
            "select * from t @ for update",
            "insert into u select * from t @",
            "create table u as select * from t @",
            "delete from t @",
            "copy t @ from stdin",
            "set session characteristics as transaction read only, @",
            "set search_path = public @",
            "@",
            "@; select 1",
        ] {
            let error = parse(&sql.replace('@', "as of system time '-1s'")).unwrap_err();
            assert_eq!(error.message, "AS OF SYSTEM TIME is not allowed here", "{sql}");
        }
        for value in ["", "$1", "now()", "interval '-1s'"] {
            let error = parse(&format!("select * from t as of system time {value}")).unwrap_err();
            assert_eq!((error.state, error.position), (SqlState::SYNTAX_ERROR, Some(17)), "{value}");
        }
    }
}
