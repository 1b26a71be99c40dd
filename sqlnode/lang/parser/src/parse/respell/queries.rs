//! Respells the clauses of queries and data changes.

use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{
    Bracket, OpenJoin, ROWS_FROM_MARKER, Respeller, bracketed_length, is_token, keyword, marker, name_length,
    starts_with,
};
use crate::name::EMPTY_LIST_MARKER;

fn ends_clause(token: Option<&TokenWithSpan>) -> bool {
    token.is_none_or(|it| matches!(it.token, Token::RParen | Token::SemiColon))
        || matches!(keyword(token), K::UNION | K::INTERSECT | K::EXCEPT | K::WHERE | K::GROUP | K::HAVING)
        || matches!(keyword(token), K::ORDER | K::LIMIT | K::OFFSET | K::FETCH | K::FOR | K::INTO)
}

fn starts_query(token: Option<&TokenWithSpan>) -> bool {
    matches!(keyword(token), K::SELECT | K::VALUES | K::WITH | K::TABLE | K::INSERT | K::UPDATE | K::DELETE | K::MERGE)
}

impl Respeller {
    pub(super) fn replace_in_query(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        if rest[0].token == Token::LParen {
            return self.bracket_grouping_expr(rest).or_else(|| self.unbracket_insert_source(rest));
        }
        match keyword(rest.first()) {
            _ if is_token(self.out.last(), &Token::Period) => None,
            K::SELECT => self.fill_empty_select_list(rest),
            K::FOR => starts_with(rest, "FOR READ ONLY"),
            K::AS => self.name_column_definitions(rest),
            K::JOIN if keyword(self.out.last()) != K::AS => Some(self.open_join(&rest[0])),
            K::ON | K::USING => Some(self.close_join(&rest[0])),
            K::THEN => self.replace_merge_defaults(rest),
            _ => self.bracket_star_operand(rest),
        }
    }

    fn fill_empty_select_list(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_query = self.out.len() == self.begins
            || self.out.last().is_some_and(|it| matches!(it.token, Token::LParen | Token::RParen))
            || matches!(keyword(self.out.last()), K::UNION | K::INTERSECT | K::EXCEPT | K::ALL | K::DISTINCT);
        (is_query && ends_clause(rest.get(1)))
            .then(|| self.emit(rest[0].span, [rest[0].token.clone(), marker(EMPTY_LIST_MARKER)]))?;
        Some(1)
    }

    /// Removes the star from `FROM name *` and the like, which is the opposite of ONLY.
    pub(super) fn remove_table_star(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_in_query =
            self.brackets.last().is_none_or(|it| it.at.is_some_and(|at| starts_query(self.out.get(at + 1))));
        let is_table = match keyword(self.out.last()) {
            K::FROM => is_in_query && keyword(self.out.iter().nth_back(1)) != K::DISTINCT,
            K::JOIN | K::UPDATE | K::TABLE | K::TRUNCATE => true,
            _ => is_token(self.out.last(), &Token::Comma) && ends_clause(rest.get(name_length(rest) + 1)),
        };
        let length = is_table.then(|| name_length(rest))?;
        is_token(rest.get(length), &Token::Mul).then(|| self.out.extend_from_slice(&rest[..length]))?;
        Some(length + 1)
    }

    /// Brackets `t.*` before an operator. `sqlparser` would end a list item at the star.
    fn bracket_star_operand(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let [name, period, star, next, ..] = rest else { return None };
        if !matches!((&name.token, &period.token, &star.token), (Token::Word(_), Token::Period, Token::Mul)) {
            return None;
        }
        let is_operand = matches!(keyword(Some(next)), K::IS | K::IN | K::NOT)
            || matches!(next.token, Token::DoubleColon | Token::Eq | Token::Neq)
            || matches!(next.token, Token::Lt | Token::LtEq | Token::Gt | Token::GtEq);
        is_operand.then(|| self.emit(name.span, [Token::LParen]))?;
        self.out.extend_from_slice(&rest[..3]);
        self.emit(star.span, [Token::RParen]);
        Some(3)
    }

    /// Returns the token before the innermost open parenthesis.
    fn token_before_bracket(&self) -> Option<&TokenWithSpan> {
        self.out.get(self.brackets.last()?.at?.checked_sub(1)?)
    }

    /// Brackets `(a + 1) * 2` and `(SELECT ...)` in a grouping set, where `sqlparser` would see a list.
    fn bracket_grouping_expr(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_in_sets = self.brackets.last()?.holds_grouping_sets
            || matches!(keyword(self.token_before_bracket()), K::ROLLUP | K::CUBE);
        let next = (is_in_sets && self.begins_list_item()).then(|| rest.get(bracketed_length(rest)?))??;
        if matches!(next.token, Token::Comma | Token::RParen) && !starts_query(rest.get(1)) {
            return None;
        }
        self.brackets.push(Bracket { at: Some(self.out.len()), is_added: true, ..Bracket::default() });
        self.emit(rest[0].span, [Token::LParen]);
        Some(self.copy(&rest[0]))
    }

    /// Removes the parentheses of `INSERT INTO t (VALUES ...)`, which `sqlparser` takes for a column list.
    fn unbracket_insert_source(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_query = match keyword(rest.get(1)) {
            K::VALUES => is_token(rest.get(2), &Token::LParen),
            other => other == K::WITH,
        };
        let mut target =
            self.out.iter().rev().take(6).take_while(|it| matches!(it.token, Token::Word(_) | Token::Period));
        let is_source = is_query
            && target.any(|it| matches!(keyword(Some(it)), K::INTO | K::SELECT | K::TABLE))
            && keyword(target.next()) == K::INSERT;
        let next = rest.get(is_source.then(|| bracketed_length(rest))??);
        matches!(keyword(next), K::NoKeyword | K::ON | K::RETURNING).then(|| self.brackets.push(Bracket::default()))?;
        Some(1)
    }

    /// Turns `f() AS (a int)` into `f() AS f(a int)`. In ROWS FROM, that is passed as `(SELECT FROM f() AS f(a int))`.
    fn name_column_definitions(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let is_definition = is_token(self.out.last(), &Token::RParen)
            && is_token(rest.get(1), &Token::LParen)
            && matches!(rest.get(2)?.token, Token::Word(_))
            && !starts_query(rest.get(2));
        let mut call = self.last_closed.filter(|_| is_definition)?.checked_sub(1)?;
        let name = self.out.get(call)?.token.clone();
        if is_token(self.token_before_bracket(), &marker(ROWS_FROM_MARKER)) {
            while call >= 2 && self.out[call - 1].token == Token::Period {
                call -= 2;
            }
            let (span, words) = (self.out[call].span, ["SELECT", "FROM"].map(Token::make_keyword));
            self.out.splice(
                call..call,
                [Token::LParen].into_iter().chain(words).map(|token| TokenWithSpan { token, span }),
            );
            self.brackets.push(Bracket { at: Some(call), is_added: true, ..Bracket::default() });
        }
        self.emit(rest[0].span, [rest[0].token.clone(), name]);
        Some(1)
    }

    fn open_join(&mut self, token: &TokenWithSpan) -> usize {
        let mut before = self.out.iter().rev().map(|it| keyword(Some(it)));
        let first = before.find(|word| !matches!(word, K::INNER | K::OUTER | K::LEFT | K::RIGHT | K::FULL));
        let (has_condition, depth) = (!matches!(first, Some(K::CROSS | K::NATURAL)), self.brackets.len());
        if let Some(outer) = self.joins.last_mut().filter(|outer| outer.depth == depth) {
            outer.needs_brackets |= !has_condition || keyword(self.out.get(outer.operand - 1)) == K::USING;
        }
        self.joins.extend(has_condition.then_some(OpenJoin {
            operand: self.out.len() + 1,
            depth,
            needs_brackets: false,
        }));
        self.copy(token)
    }

    /// Handles ON and USING. Brackets the operand of `a JOIN b CROSS JOIN c ON`, and a join that is the source of MERGE.
    fn close_join(&mut self, token: &TokenWithSpan) -> usize {
        let depth = self.brackets.len();
        match self.joins.pop_if(|join| join.depth == depth) {
            Some(join) if join.needs_brackets => {
                self.out.insert(join.operand, TokenWithSpan::new(Token::LParen, token.span));
                self.emit(token.span, [Token::RParen]);
            }
            None if self.out.windows(2).rev().take(8).any(|pair| starts_with(pair, "MERGE INTO").is_some()) => {
                self.joins.push(OpenJoin { operand: self.out.len() + 1, depth, needs_brackets: false });
            }
            _ => {}
        }
        self.copy(token)
    }

    fn replace_merge_defaults(&mut self, rest: &[TokenWithSpan]) -> Option<usize> {
        let length = starts_with(rest, "THEN INSERT DEFAULT VALUES")?;
        self.out.extend_from_slice(&rest[..2]);
        self.emit(rest[2].span, [rest[3].token.clone(), Token::LParen, rest[2].token.clone(), Token::RParen]);
        Some(length)
    }
}
