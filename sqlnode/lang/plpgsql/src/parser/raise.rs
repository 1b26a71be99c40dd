//! Parses RAISE and GET DIAGNOSTICS.

use rockpool_types::{Result, SqlError, SqlState};

use super::state::{Parser, syntax_error};
use crate::conditions::{state_by_code, states_by_name};
use crate::syntax::{Action, Diagnostic, Level, Raise};

const LEVELS: &[(&str, Level)] = &[
    ("debug", Level::Debug),
    ("log", Level::Log),
    ("info", Level::Info),
    ("notice", Level::Notice),
    ("warning", Level::Warning),
    ("exception", Level::Exception),
];

const RAISE_OPTIONS: &[(&str, Diagnostic)] = &[
    ("errcode", Diagnostic::State),
    ("message", Diagnostic::Message),
    ("detail", Diagnostic::Detail),
    ("hint", Diagnostic::Hint),
    ("schema", Diagnostic::Schema),
    ("table", Diagnostic::Table),
    ("column", Diagnostic::Column),
    ("constraint", Diagnostic::Constraint),
    ("datatype", Diagnostic::DataType),
];

const CURRENT_ITEMS: &[(&str, Diagnostic)] =
    &[("row_count", Diagnostic::RowCount), ("pg_context", Diagnostic::CallStack)];

const STACKED_ITEMS: &[(&str, Diagnostic)] = &[
    ("returned_sqlstate", Diagnostic::State),
    ("message_text", Diagnostic::Message),
    ("pg_exception_detail", Diagnostic::Detail),
    ("pg_exception_hint", Diagnostic::Hint),
    ("pg_exception_context", Diagnostic::Context),
    ("pg_context", Diagnostic::CallStack),
    ("schema_name", Diagnostic::Schema),
    ("table_name", Diagnostic::Table),
    ("column_name", Diagnostic::Column),
    ("constraint_name", Diagnostic::Constraint),
    ("pg_datatype_name", Diagnostic::DataType),
];

fn split_at_placeholders(format: &str) -> Vec<String> {
    let (mut pieces, mut piece, mut rest) = (Vec::new(), String::new(), format.chars().peekable());
    while let Some(c) = rest.next() {
        match c == '%' && rest.next_if_eq(&'%').is_none() {
            true => pieces.push(std::mem::take(&mut piece)),
            false => piece.push(c),
        }
    }
    pieces.push(piece);
    pieces
}

impl Parser<'_> {
    /// Parses a condition name or `SQLSTATE 'code'`. Returns at least one code, and the name as written.
    pub(super) fn condition(&mut self) -> Result<(Vec<SqlState>, String)> {
        if self.take("sqlstate") {
            let code = self.string().ok_or_else(|| self.unexpected())?;
            return Ok((vec![state_by_code(&code).ok_or_else(|| syntax_error("invalid SQLSTATE code"))?], code));
        }
        let name = self.name()?;
        let states: Vec<SqlState> = states_by_name(name).collect();
        if states.is_empty() {
            return Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("unrecognized exception condition \"{name}\""),
            ));
        }
        Ok((states, name.to_owned()))
    }

    pub(super) fn raise(&mut self) -> Result<Action> {
        if self.peek() == ";" {
            return Ok(Action::Reraise);
        }
        let level = self.take_one_of(LEVELS).unwrap_or(Level::Exception);
        let mut raise = Raise { level, condition: None, pieces: vec![], arguments: vec![], options: vec![] };
        if let Some(format) = self.string() {
            raise.pieces = split_at_placeholders(&format);
            while let Some(argument) = self.expression_after(",", &[",", "using"])? {
                raise.arguments.push(argument);
            }
            if raise.arguments.len() + 1 != raise.pieces.len() {
                let amount = if raise.arguments.len() < raise.pieces.len() { "few" } else { "many" };
                return Err(syntax_error(format!("too {amount} parameters specified for RAISE")));
            }
        } else if self.peek() != "using" {
            raise.condition = Some(self.condition().map(|(states, name)| (states[0], name))?);
        }
        if self.take("using") {
            raise.options = self.list(|parser| {
                let option = parser.take_one_of(RAISE_OPTIONS).ok_or_else(|| parser.unexpected())?;
                parser.expect_assignment()?;
                Ok((option, parser.expression(&[","])?))
            })?;
        }
        Ok(Action::Raise(raise))
    }

    pub(super) fn diagnostics(&mut self) -> Result<Action> {
        let stacked = !self.take("current") && self.take("stacked");
        self.expect("diagnostics")?;
        let items = self.list(|parser| {
            let target = parser.target()?;
            parser.expect_assignment()?;
            let item = parser.take_one_of(if stacked { STACKED_ITEMS } else { CURRENT_ITEMS });
            Ok((target, item.ok_or_else(|| parser.unexpected())?))
        })?;
        Ok(Action::Diagnostics { stacked, items })
    }
}
