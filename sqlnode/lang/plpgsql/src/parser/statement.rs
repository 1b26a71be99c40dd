//! Parses statement lists, assignments and the statements that run SQL.

use rockpool_types::{Result, SqlError, SqlState};

use super::state::{Parser, syntax_error};
use crate::syntax::{Action, CallArgument, Destination, Query, Statement, Step, Target};

/// Maximum number of fields and subscript lists in the target of an assignment.
const PATH_STEPS_MAX: usize = 16;

impl Parser<'_> {
    pub(super) fn statements(&mut self) -> Result<Vec<Statement>> {
        let mut statements = Vec::new();
        while self.is_assignment() || !matches!(self.peek(), "end" | "else" | "elsif" | "elseif" | "when" | "exception")
        {
            if !self.take("null") {
                statements.push(Statement { line: self.line(), action: self.action()? });
            }
            self.expect(";")?;
        }
        Ok(statements)
    }

    fn is_assignment(&self) -> bool {
        self.name_at(self.at).is_some() && matches!(self.word_at(self.at + 1), ":=" | "=" | "[")
            || self.variable_at(self.at).is_some() && self.word_at(self.at + 1) == "."
    }

    fn action(&mut self) -> Result<Action> {
        if self.is_assignment() {
            let target = self.target()?;
            self.expect_assignment()?;
            return Ok(Action::Assign(target, self.expression(&[])?));
        }
        let label = self.label()?;
        match self.peek() {
            "declare" | "begin" => self.block(label).map(Action::Block),
            "loop" | "while" | "for" | "foreach" => self.loop_statement(label),
            _ if label.is_some() => Err(self.unexpected()),
            "call" => self.call(),
            "do" => self.skip_to(&[]).and_then(|tokens| self.sql_of("", tokens)).map(|sql| Action::Call(sql, vec![])),
            "create" => self.create_statement(),
            _ if let Some(commits) = self.take_one_of(&[("commit", true), ("rollback", false)]) => {
                // A routine can't change its transaction's modes, so there is nothing to chain.
                let _ = self.take("and chain") || self.take("and no chain");
                Ok(Action::EndTransaction { commits })
            }
            _ if self.take("if") => self.scoped(None, |parser, _| parser.if_statement()),
            _ if self.take("case") => self.scoped(None, |parser, _| parser.case_statement()),
            _ if self.take("exit") => self.exit(false),
            _ if self.take("continue") => self.exit(true),
            _ if self.take("return") => self.return_statement(),
            _ if self.take("raise") => self.raise(),
            _ if self.take("assert") => Ok(Action::Assert(self.expression(&[","])?, self.expression_after(",", &[])?)),
            _ if self.take("perform") => self.expression(&[]).map(Action::Perform),
            _ if self.take("execute") => self.execute(),
            _ if self.take("get") => self.diagnostics(),
            _ if self.take("open") => self.open().map(Action::Open),
            _ if self.take("fetch") => self.fetch(true),
            _ if self.take("move") => self.fetch(false),
            _ if self.take("close") => self.variable().map(Action::Close),
            _ => self.sql_statement(),
        }
    }

    pub(super) fn target(&mut self) -> Result<Target> {
        let (slot, mut path) = (self.variable()?, Vec::new());
        if self.constants.contains(&slot) {
            let message = format!("variable \"{}\" is declared CONSTANT", self.variables[slot]);
            return Err(SqlError::new(SqlState::ERROR_IN_ASSIGNMENT, message));
        }
        while path.len() < PATH_STEPS_MAX && matches!(self.peek(), "." | "[") {
            path.push(if self.take(".") { Step::Field(self.name()?.to_owned()) } else { self.subscripts()? });
        }
        Ok(Target { slot, path })
    }

    fn subscripts(&mut self) -> Result<Step> {
        let (mut bounds, mut is_slice) = (Vec::new(), false);
        while self.take("[") {
            let first = (self.peek() != ":").then(|| self.expression(&["]", ":"])).transpose()?;
            if self.take(":") {
                is_slice = true;
                bounds.push([first, (self.peek() != "]").then(|| self.expression(&["]"])).transpose()?]);
            } else {
                bounds.push([Some(self.constant("1")), first]);
            }
            self.expect("]")?;
        }
        Ok(match is_slice {
            true => Step::Slice(bounds),
            false => Step::Subscripts(bounds.into_iter().filter_map(|[_, index]| index).collect()),
        })
    }

    /// Parses a CREATE statement, whose `BEGIN ATOMIC` body may hold semicolons.
    fn create_statement(&mut self) -> Result<Action> {
        let head = self.skip_to(&[])?;
        let body = head.clone().find(|at| self.word_at(*at) == "begin" && self.word_at(at + 1) == "atomic");
        if let Some(begin) = body {
            self.at = begin + 2;
            while !self.take("end") {
                self.skip_to(&[])?;
                self.expect(";")?;
            }
        }
        Ok(Action::Run(Query::Static(self.sql_of("", head.start..self.at)?), None))
    }

    fn destination(&mut self) -> Result<Option<Destination>> {
        let found = self.take("into");
        found.then(|| Ok(Destination { strict: self.take("strict"), targets: self.list(Self::target)? })).transpose()
    }

    /// Advances to an INTO that names variables, or to the statement's end.
    fn skip_to_destination(&mut self) -> Result<std::ops::Range<usize>> {
        let start = self.at;
        self.skip_to(&["into"])?;
        while matches!(self.word_at(self.at - 1), "insert" | "merge") && self.take("into") {
            self.skip_to(&["into"])?;
        }
        Ok(start..self.at)
    }

    fn sql_statement(&mut self) -> Result<Action> {
        let before = self.skip_to_destination()?;
        if before.is_empty() {
            return Err(self.unexpected());
        }
        let (destination, after) = (self.destination()?, self.skip_to_destination()?);
        if self.peek() == "into" {
            return Err(syntax_error("INTO specified more than once"));
        }
        let text = format!("{} {}", self.text_of(before.clone()), self.text_of(after.clone()));
        let sql = self.add_sql(text.trim_end().to_owned(), self.names_in(before.chain(after)));
        Ok(Action::Run(Query::Static(sql), destination))
    }

    fn execute(&mut self) -> Result<Action> {
        let (text, early) = (self.expression(&["into", "using"])?, self.destination()?);
        let using = if self.take("using") { self.list(|parser| parser.expression(&[",", "into"]))? } else { vec![] };
        Ok(Action::Run(Query::Dynamic(text, using), if early.is_some() { early } else { self.destination()? }))
    }

    /// Parses a query, or EXECUTE with its parameters, up to the word `end`.
    pub(super) fn query(&mut self, end: &str) -> Result<Query> {
        if let Some(text) = self.expression_after("execute", &["using", end])? {
            let using = if self.take("using") { self.list(|parser| parser.expression(&[",", end]))? } else { vec![] };
            return Ok(Query::Dynamic(text, using));
        }
        let tokens = self.skip_to(&[end])?;
        self.sql_of("", tokens).map(Query::Static)
    }

    fn call(&mut self) -> Result<Action> {
        let start = self.skip_to(&["("])?.start;
        self.expect("(")?;
        let arguments = self.list(|parser| {
            let name = parser.argument_name();
            let tokens = parser.skip_to(&[",", ")"])?;
            parser.at = tokens.start;
            let variable = parser.target().ok().filter(|_| parser.at == tokens.end);
            parser.at = tokens.end;
            Ok(CallArgument { name, variable })
        })?;
        self.expect(")")?;
        Ok(Action::Call(self.sql_of("", start..self.at)?, arguments))
    }

    pub(super) fn argument_name(&mut self) -> Option<String> {
        let name = self.name_at(self.at).filter(|_| matches!(self.word_at(self.at + 1), ":=" | "=>"))?;
        self.at += 2;
        Some(name.to_owned())
    }
}
