//! Runs blocks, and dispatches their statements.

use rockpool_binder::Shape;
use rockpool_plpgsql::{Action, Block, Branch, Declaration, NameConflict, Statement, Target, TypeName};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};

use super::frame::{Flow, Frame, Variable};
use super::suspension::Position;
use crate::routines::convert::Typed;

impl Frame<'_> {
    /// Runs the program with the values of its parameters and implicit variables. Returns what it returned.
    pub(in crate::routines) fn run(mut self, given: impl Iterator<Item = Typed>) -> Result<Vec<Value>> {
        self.memory.charge(self.variables.len() * size_of::<Variable>())?;
        given.enumerate().try_for_each(|(slot, value)| self.define(slot, value))?;
        self.define(self.program.found, (Type::Bool, Value::Bool(false)))?;
        self.run_body()
    }

    pub(super) fn run_body(mut self) -> Result<Vec<Value>> {
        let executor = self.executor;
        self.conflict =
            self.program.conflict.unwrap_or(match executor.setting("plpgsql.variable_conflict")?.as_str() {
                "use_variable" => NameConflict::UseVariable,
                "use_column" => NameConflict::UseColumn,
                _ => NameConflict::Error,
            });
        let ran = self.run_block(&self.program.body);
        if matches!(ran, Ok(Flow::Suspend)) {
            executor.suspended().set(Some(self.save()?));
            return Ok(vec![]);
        }
        ran.and_then(|_| self.complete_result()).map_err(|error| self.with_place(error)).map(|()| self.returned)
    }

    fn run_block(&mut self, block: &Block) -> Result<Flow> {
        if !self.is_resuming() {
            block.declarations.iter().try_for_each(|declaration| self.declare(declaration))?;
        }
        let flow = match &block.handlers {
            Some(handlers) => self.run_with_handlers(&block.statements, handlers)?,
            None => self.run_statements(&block.statements)?,
        };
        Ok(if flow == Flow::Exit(block.depth) { Flow::Next } else { flow })
    }

    fn declare(&mut self, Declaration { slot, ty, not_null, default }: &Declaration) -> Result<()> {
        let ty = match ty {
            TypeName::Like(other) => self.variables[*other].shape.ty.clone(),
            name => self.executor.resolve_type(name)?,
        };
        let value = default.as_ref().map_or(Ok((Type::Unknown, Value::Null)), |default| self.eval(default))?;
        (self.variables[*slot].shape, self.variables[*slot].not_null) = (Shape::of(&ty), *not_null);
        self.assign(&Target { slot: *slot, path: vec![] }, value)
    }

    pub(super) fn run_statements(&mut self, statements: &[Statement]) -> Result<Flow> {
        self.executor.root().count_row_and_check_cancel()?;
        let first = if let Some(Position::Statement(at)) = self.positions.pop() { at } else { 0 };
        for (at, Statement { line, action }) in statements.iter().enumerate().skip(first) {
            self.place = Some((*line, action.name()));
            match self.run_action(action)? {
                Flow::Next => {}
                flow => return Ok(self.leave(flow, || Position::Statement(at))),
            }
        }
        Ok(Flow::Next)
    }

    fn run_action(&mut self, action: &Action) -> Result<Flow> {
        let done = match action {
            Action::Block(block) => return self.run_block(block),
            Action::If(branches, otherwise) => return self.run_branch(branches, Some(otherwise)),
            Action::Case { subject, branches, otherwise } => {
                if let Some((slot, value)) = subject.as_ref().filter(|_| !self.is_resuming()) {
                    self.define(*slot, self.eval(value)?)?;
                }
                return self.run_branch(branches, otherwise.as_ref());
            }
            Action::Loop { depth, kind, body } => return self.run_loop(*depth, kind, body),
            Action::Exit { condition: Some(condition), .. } if !self.is_true(condition)? => Ok(()),
            Action::Exit { depth, continues: true, .. } => return Ok(Flow::Continue(*depth)),
            Action::Exit { depth, .. } => return Ok(Flow::Exit(*depth)),
            Action::Return(value) => {
                return value.iter().try_for_each(|value| self.return_value(value)).map(|()| Flow::Return);
            }
            Action::ReturnNext(Some(value)) => self.return_value(value),
            Action::ReturnNext(None) => self.return_outputs(),
            Action::ReturnQuery(query) => self.return_query(query),
            Action::Assign(target, value) => self.eval(value).and_then(|value| self.assign(target, value)),
            Action::Raise(raise) => self.raise(raise),
            Action::Reraise => self.raise_again(),
            Action::Assert(condition, message) => self.assert(condition, message.as_ref()),
            Action::Run(query, destination) => self.run_query(query, destination.as_ref()),
            Action::Perform(query) => self.perform(query),
            Action::Call(call, arguments) => return self.call(call, arguments),
            Action::EndTransaction { commits } => return self.end_transaction(*commits),
            Action::Diagnostics { stacked, items } => self.get_diagnostics(*stacked, items),
            Action::Open(open) => self.open_cursor(open).map(drop),
            Action::Fetch { cursor, motion, targets } => self.fetch(*cursor, motion, targets),
            Action::Close(cursor) => self.cursor_name(*cursor).and_then(|name| self.executor.close_cursor(name)),
        };
        done.map(|()| Flow::Next)
    }

    fn run_branch(&mut self, branches: &[Branch], otherwise: Option<&Vec<Statement>>) -> Result<Flow> {
        let chosen = match self.positions.pop() {
            Some(Position::Branch(chosen)) => chosen,
            _ => self.choose_branch(branches)?,
        };
        let missing =
            || SqlError::new(SqlState::CASE_NOT_FOUND, "case not found").with_hint("Add an ELSE to the CASE.");
        let flow = self.run_statements(chosen.map(|at| &branches[at].1).or(otherwise).ok_or_else(missing)?)?;
        Ok(self.leave(flow, || Position::Branch(chosen)))
    }

    fn choose_branch(&self, branches: &[Branch]) -> Result<Option<usize>> {
        for (at, (condition, _)) in branches.iter().enumerate() {
            if self.is_true(condition)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }
}
