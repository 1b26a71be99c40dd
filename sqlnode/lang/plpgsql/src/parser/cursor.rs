//! Parses cursor declarations, OPEN, FETCH and MOVE.

use std::collections::BTreeMap;

use rockpool_types::{Result, SqlError, SqlState};

use super::state::{BoundCursor, Parser, syntax_error};
use crate::syntax::{Action, Declaration, Motion, Open, Query, Target, TypeName};

impl Parser<'_> {
    pub(super) fn cursor_declaration(
        &mut self,
        name: &str,
        scroll: bool,
        declarations: &mut Vec<Declaration>,
    ) -> Result<()> {
        let first = self.variables.len();
        let query = self.scoped(Some(name), |parser, _| {
            if parser.take("(") {
                declarations.extend(parser.list(|parser| {
                    let (name, ty) = (parser.name()?, parser.type_name(&[",", ")"])?);
                    Ok(Declaration { slot: parser.declare(name), ty, not_null: false, default: None })
                })?);
                parser.expect(")")?;
            }
            if !parser.take("is") {
                parser.expect("for")?;
            }
            let tokens = parser.skip_to(&[])?;
            parser.sql_of("", tokens)
        })?;
        let (slot, default) = (self.declare(name), Some(self.constant(&format!("'{}'", name.replace('\'', "''")))));
        self.cursors.insert(slot, BoundCursor { parameters: first..slot, query, scroll });
        declarations.push(Declaration {
            slot,
            ty: TypeName::Written("refcursor".to_owned()),
            not_null: false,
            default,
        });
        Ok(())
    }

    pub(super) fn open(&mut self) -> Result<Open> {
        let cursor = self.variable()?;
        let is_constant = self.constants.contains(&cursor);
        let Some(BoundCursor { parameters, query, scroll }) = self.cursors.get(&cursor).cloned() else {
            let scroll = self.take("scroll") || !self.take("no scroll");
            self.expect("for")?;
            return Ok(Open { cursor, is_constant, arguments: vec![], query: self.query(";")?, scroll });
        };
        let mut given = Vec::new();
        if self.take("(") {
            given = self.list(|parser| Ok((parser.argument_name(), parser.expression(&[",", ")"])?)))?;
            self.expect(")")?;
        }
        let named: BTreeMap<&String, usize> = parameters.clone().map(|slot| (&self.variables[slot], slot)).collect();
        let place = |(at, (name, value)): (usize, (Option<String>, _))| {
            let slot = name.map_or(at, |name| named.get(&name).copied().unwrap_or(usize::MAX));
            (Target { slot, path: vec![] }, value)
        };
        let mut arguments: Vec<_> = (parameters.start..).zip(given).map(place).collect();
        arguments.sort_by_key(|(target, _)| target.slot);
        if !arguments.iter().map(|(target, _)| target.slot).eq(parameters) {
            return Err(syntax_error(format!(
                "cursor \"{}\" needs one value for each parameter",
                self.variables[cursor]
            )));
        }
        Ok(Open { cursor, is_constant, arguments, query: Query::Static(query), scroll })
    }

    pub(super) fn fetch(&mut self, returns_row: bool) -> Result<Action> {
        let motion = self.motion()?;
        let _ = self.take("from") || self.take("in");
        let (cursor, mut targets) = (self.variable()?, Vec::new());
        if returns_row {
            if matches!(motion, Motion::Over { .. }) {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "FETCH statement cannot return multiple rows",
                ));
            }
            self.expect("into")?;
            targets = self.list(Self::target)?;
        }
        Ok(Action::Fetch { cursor, motion, targets })
    }

    fn motion(&mut self) -> Result<Motion> {
        const ENDS: &[&str] = &["from", "in"];
        if let Some(row) = self.take_one_of(&[("first", "1"), ("last", "-1")]) {
            return Ok(Motion::Absolute(self.constant(row)));
        }
        if let Some(row) = self.expression_after("absolute", ENDS)? {
            return Ok(Motion::Absolute(row));
        }
        if let Some(distance) = self.expression_after("relative", ENDS)? {
            return Ok(Motion::Relative(distance));
        }
        let directions = [("next", false), ("forward", false), ("prior", true), ("backward", true)];
        let backward = self.take_one_of(&directions).unwrap_or(false);
        let is_cursor = self.variable_at(self.at).is_some_and(|(_, end)| matches!(self.word_at(end), "into" | ";"));
        if is_cursor || ENDS.contains(&self.peek()) {
            return Ok(Motion::Relative(self.constant(if backward { "-1" } else { "1" })));
        }
        Ok(Motion::Over { count: (!self.take("all")).then(|| self.expression(ENDS)).transpose()?, backward })
    }
}
