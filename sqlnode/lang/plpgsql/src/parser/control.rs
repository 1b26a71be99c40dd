//! Parses conditionals, loops and RETURN.

use rockpool_types::{Result, SqlError, SqlState};

use super::state::{Parser, syntax_error};
use crate::syntax::{Action, Branch, Loop, Name, Returns, Slot, Target};

/// The variable that holds the subject of a simple CASE.
const CASE_SUBJECT: &str = "subject of CASE";

impl Parser<'_> {
    fn branch(&mut self, subject: Option<Slot>) -> Result<Branch> {
        let tokens = self.skip_to(&["then"])?;
        let condition = match subject {
            None => self.sql_of("SELECT ", tokens)?,
            Some(slot) => {
                let mut names = self.names_in(tokens.clone());
                names.insert(Name { parts: vec![CASE_SUBJECT.to_owned()], slot });
                self.add_sql(format!("SELECT \"{CASE_SUBJECT}\" IN ({})", self.text_of(tokens)), names)
            }
        };
        self.expect("then")?;
        Ok((condition, self.statements()?))
    }

    pub(super) fn if_statement(&mut self) -> Result<Action> {
        let mut branches = vec![self.branch(None)?];
        while self.take("elsif") || self.take("elseif") {
            branches.push(self.branch(None)?);
        }
        let otherwise = if self.take("else") { self.statements()? } else { vec![] };
        self.expect("end if")?;
        Ok(Action::If(branches, otherwise))
    }

    pub(super) fn case_statement(&mut self) -> Result<Action> {
        let subject = (self.peek() != "when").then(|| self.expression(&["when"])).transpose()?;
        let (subject, mut branches) = (subject.map(|value| (self.declare(CASE_SUBJECT), value)), Vec::new());
        while branches.is_empty() || self.peek() == "when" {
            self.expect("when")?;
            branches.push(self.branch(subject.as_ref().map(|(slot, _)| *slot))?);
        }
        let otherwise = self.take("else").then(|| self.statements()).transpose()?;
        self.expect("end case")?;
        Ok(Action::Case { subject, branches, otherwise })
    }

    pub(super) fn loop_statement(&mut self, label: Option<&str>) -> Result<Action> {
        self.scoped(label, |parser, depth| {
            parser.scopes[depth].is_loop = true;
            let kind = match () {
                () if parser.take("while") => Loop::While(parser.expression(&["loop"])?),
                () if parser.take("for") => parser.for_header()?,
                () if parser.take("foreach") => parser.foreach_header()?,
                () => Loop::Forever,
            };
            parser.expect("loop")?;
            let body = parser.statements()?;
            parser.expect("end loop")?;
            parser.end_label(label)?;
            Ok(Action::Loop { depth, kind, body })
        })
    }

    /// Loops over a range or a cursor declare their variable. A loop over a query assigns to existing ones.
    fn for_header(&mut self) -> Result<Loop> {
        let (start, name) = (self.at, self.name()?);
        if self.take("in") {
            if self.variable_at(self.at).is_some_and(|(slot, _)| self.cursors.contains_key(&slot)) {
                let open = self.open()?;
                return Ok(Loop::Cursor(Target { slot: self.declare(name), path: vec![] }, open));
            }
            let (reverse, from) = (self.take("reverse"), self.skip_to(&["..", "loop"])?);
            if let Some(to) = self.expression_after("..", &["by", "loop"])? {
                let (from, step) = (self.sql_of("SELECT ", from)?, self.expression_after("by", &["loop"])?);
                return Ok(Loop::Range { slot: self.declare(name), reverse, from, to, step });
            }
        }
        self.at = start;
        let targets = self.list(Self::target)?;
        self.expect("in")?;
        Ok(Loop::Query(targets, self.query("loop")?))
    }

    fn foreach_header(&mut self) -> Result<Loop> {
        let (targets, mut slice) = (self.list(Self::target)?, 0);
        if self.take("slice") {
            slice = self.peek().parse().map_err(|_| self.unexpected())?;
            self.at += 1;
        }
        self.expect("in array")?;
        Ok(Loop::Array { targets, slice, array: self.expression(&["loop"])? })
    }

    pub(super) fn exit(&mut self, continues: bool) -> Result<Action> {
        let label = (!matches!(self.peek(), "when" | ";")).then(|| self.name()).transpose()?;
        let found =
            self.scopes.iter().rposition(|it| if label.is_some() { it.label.as_deref() == label } else { it.is_loop });
        let Some(depth) = found.filter(|depth| !continues || self.scopes[*depth].is_loop) else {
            return Err(syntax_error(match label {
                Some(label) => format!(
                    "no enclosing {} has the label \"{label}\"",
                    if continues { "loop" } else { "block or loop" }
                ),
                None => format!("{} cannot be used outside a loop", if continues { "CONTINUE" } else { "EXIT" }),
            }));
        };
        Ok(Action::Exit { depth, continues, condition: self.expression_after("when", &[])? })
    }

    pub(super) fn return_statement(&mut self) -> Result<Action> {
        let mismatch = |message: &str| Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        let adds_rows = matches!(self.peek(), "next" | "query") && self.variable_at(self.at).is_none();
        let returns = self.returns;
        match returns {
            Returns::Set | Returns::SetOfOutputs if self.take("query") => self.query(";").map(Action::ReturnQuery),
            Returns::Set if self.take("next") => Ok(Action::ReturnNext(Some(self.expression(&[])?))),
            Returns::SetOfOutputs if self.take("next") => match self.peek() {
                ";" => Ok(Action::ReturnNext(None)),
                _ => mismatch("RETURN NEXT takes no value in a function with OUT parameters"),
            },
            _ if adds_rows => mismatch("RETURN NEXT and RETURN QUERY need a function that returns a set"),
            Returns::Value => Ok(Action::Return(Some(self.expression(&[])?))),
            _ if self.peek() == ";" => Ok(Action::Return(None)),
            Returns::Procedure => Err(syntax_error("RETURN takes no value in a procedure")),
            _ => mismatch("RETURN takes no value in a function that returns void, a set or OUT parameters"),
        }
    }
}
