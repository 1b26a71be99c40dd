//! Respells calls, so that each reaches its function whatever has been renamed or overloaded since.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rockpool_catalog::{ParameterMode, Routine, ViewSource};
use rockpool_types::func::function_exists;
use rockpool_types::{PG_CATALOG, Result, Type, quote_identifier};
use sqlparser::ast;
use sqlparser::tokenizer::{Span, Token};

use super::{Renderer, is_keyword, tokenize};
use crate::name::{case_fold_ident, name_parts};

/// Tells the routines among `sources` where they are called. `names` has their OIDs by position in characters, from 1.
pub fn record_call_sites(text: &str, names: &BTreeMap<usize, u32>, sources: &mut [ViewSource]) -> Result<()> {
    let (tokens, mut position, mut done, mut parentheses) = (tokenize(text)?, 1, 0, 0);
    for (at, (token, range)) in tokens.iter().enumerate() {
        position += text.get(done..range.start).map_or(0, |passed| passed.chars().count());
        (done, parentheses) = (range.start, parentheses + usize::from(*token == Token::LParen));
        let Some(id) = names.get(&position) else { continue };
        let row = if let [.., (row, _), (Token::Period, _)] = &tokens[..at] { row.to_string() } else { String::new() };
        let routines = sources.iter_mut().filter(|it| it.id == *id && it.is_routine());
        routines.for_each(|it| it.columns.push((parentheses, row.clone())));
    }
    Ok(())
}

/// Returns a type's name in a form that implies no length.
fn cast_name(ty: &Type) -> String {
    let name = ty.qualified_name();
    match name.trim_end_matches("[]") {
        "character" => name.replace("character", "bpchar"),
        "bit" => name.replace("bit", "\"bit\""),
        _ => name,
    }
}

impl Renderer<'_> {
    pub(super) fn edit_call(&mut self, name: &ast::ObjectName) -> Option<()> {
        let (parts, routines, view) = (name_parts(name).ok()?, &self.catalog.routines, self.view);
        let range = self.range_of(name.0.first()?.as_ident()?).start..self.range_of(name.0.last()?.as_ident()?).end;
        let open = self.token_at(range.end);
        let site = self.parentheses.binary_search(&open).ok()?;
        let mut named = view.sources.iter().filter(|it| it.is_routine() && it.written[1..] == parts);
        let Some(source) = named.find(|it| it.columns.is_empty() || it.columns.contains(&(site, String::new()))) else {
            if matches!(&parts[..], [name] if function_exists(name) && !routines.named(name).is_empty()) {
                self.edits.push((range.clone(), format!("{PG_CATALOG}.{}", self.source.text().get(range)?)));
            }
            return None;
        };
        let routine = routines.by_id(source.id)?;
        self.edits.push((range, self.routine_name(routine.id)?));
        let (written, span) = (parts.last()?, name.0.last()?.as_ident()?.span);
        if routine.name != *written && self.mentions.labels.iter().any(|label| label.span == span) {
            self.keep_label(self.tokens[self.partner_of(open..self.tokens.len())?].1.end, written);
        }
        // Earlier releases did not record the sites.
        let is_certain = !source.columns.is_empty()
            || (view.routines_named(&parts).count() == 1 && !function_exists(&parts.join(".")));
        if is_certain
            && routines.named(&routine.name).iter().any(|it| view.routines_named(&parts).all(|id| id != it.id))
        {
            for (position, argument) in self.argument_ranges(open).into_iter().enumerate() {
                self.cast_argument(routine, position, argument);
            }
        }
        Some(())
    }

    /// Returns the start of a call that is inserted at this byte, which must not run into the word before.
    fn opening_at(&self, start: usize, name: &str) -> String {
        let follows_word = self.source.text().get(..start).is_some_and(|before| before.ends_with(char::is_alphabetic));
        format!("{}{name}(", if follows_word { " " } else { "" })
    }

    fn routine_name(&self, id: u32) -> Option<String> {
        if self.qualifies { self.catalog.qualified_name_by_id(id) } else { self.lookup.function_name(id) }
    }

    /// Keeps the name of the item that ends at this byte, unless it has been given another.
    fn keep_label(&mut self, end: usize, label: &str) {
        if self.edits.iter().all(|(range, _)| *range != (end..end)) {
            let space = if self.source.text().get(end..).is_some_and(|rest| rest.starts_with(char::is_alphabetic)) {
                " "
            } else {
                ""
            };
            self.edits.push((end..end, format!(" AS {}{space}", quote_identifier(label))));
        }
    }

    /// Returns the token that balances the first of these, which is itself unless it is a bracket.
    fn partner_of(&self, mut positions: impl Iterator<Item = usize>) -> Option<usize> {
        let mut depth = 0;
        positions.find(|at| {
            depth += match self.tokens[*at].0 {
                Token::LParen | Token::LBracket => 1,
                Token::RParen | Token::RBracket => -1,
                _ => 0,
            };
            depth == 0
        })
    }

    /// Respells each `row.f` as `f(row)`, which can have a schema. `labels` are the ends of names that label their items.
    pub(super) fn edit_row_calls(&mut self, labels: &BTreeSet<usize>) {
        // In `row.f.g`, the name of `g` must come first.
        for at in (2..self.tokens.len()).rev() {
            self.edit_row_call(at, labels);
        }
    }

    fn edit_row_call(&mut self, at: usize, labels: &BTreeSet<usize>) -> Option<()> {
        let [(row, _), (Token::Period, period), (Token::Word(word), range)] = &self.tokens[at - 2..=at] else {
            return None;
        };
        let written = [case_fold_ident(&word.to_ident(Span::empty()))];
        let site = (self.parentheses.partition_point(|open| *open < at), row.to_string());
        let id = self
            .view
            .sources
            .iter()
            .find(|it| it.is_routine() && it.written[1..] == written && it.columns.contains(&site))?
            .id;
        let mut first = at;
        loop {
            let end = match (&self.tokens[first.checked_sub(1)?].0, &self.tokens[first].0) {
                (Token::Period, _) => first - 1,
                (_, Token::LBracket) => first,
                _ => break,
            };
            first = self.partner_of((0..end).rev())?;
        }
        let is_table = self.tokens[first..at].iter().all(|(token, _)| matches!(token, Token::Word(_) | Token::Period));
        let (start, field) = (self.tokens[first].1.start, period.start..range.end);
        self.edits.push((start..start, self.opening_at(start, &self.routine_name(id)?)));
        self.edits.push((field.clone(), if is_table { ".*)" } else { ")" }.to_owned()));
        if labels.contains(&field.end) && self.catalog.routines.by_id(id)?.name != written[0] {
            self.keep_label(field.end, &written[0]);
        }
        Some(())
    }

    /// Returns the tokens of each argument after the parenthesis at `open`.
    fn argument_ranges(&self, open: usize) -> Vec<Range<usize>> {
        let (mut ranges, mut depth, mut first) = (Vec::new(), 0, open + 1);
        for (at, (token, _)) in self.tokens.iter().enumerate().skip(first) {
            let is_order = is_keyword(token, &["ORDER"]) && self.tokens[at - 1].0 != Token::Period;
            match token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket if depth > 0 => depth -= 1,
                Token::Comma if depth == 0 => ranges.push(std::mem::replace(&mut first, at + 1)..at),
                _ if depth == 0 && (is_order || *token == Token::RParen) => {
                    ranges.push(first..at);
                    break;
                }
                _ => {}
            }
        }
        ranges
    }

    /// Gives an argument exactly its parameter's type, so that no overload is a better match.
    fn cast_argument(&mut self, routine: &Routine, position: usize, argument: Range<usize>) -> Option<()> {
        let tokens = &self.tokens[argument];
        let first = &tokens.first()?.0;
        let (parameter, value) = match &tokens[usize::from(is_keyword(first, &["DISTINCT", "ALL", "VARIADIC"]))..] {
            [.., (Token::Mul, _)] => return None,
            [(Token::Word(name), _), (Token::RArrow | Token::Assignment, _), value @ ..] => {
                (routine.inputs().find(|it| it.name == case_fold_ident(&name.to_ident(Span::empty())))?, value)
            }
            value => (routine.inputs().take(position + 1).last()?, value),
        };
        let ty = parameter.ty.as_sql().filter(|ty| ty.element().unwrap_or(ty) != &Type::Record)?;
        let gathers = parameter.mode == ParameterMode::Variadic && !is_keyword(first, &["VARIADIC"]);
        let suffix = format!(" AS {})", cast_name(if gathers { ty.element()? } else { ty }));
        let (start, end) = (value.first()?.1.start, value.last()?.1.end);
        // Otherwise each dump would add a cast.
        if !(is_keyword(&value[0].0, &["CAST"]) && self.source.text().get(..end)?.ends_with(&suffix)) {
            self.edits.extend([(start..start, self.opening_at(start, "CAST")), (end..end, suffix)]);
        }
        Some(())
    }
}
