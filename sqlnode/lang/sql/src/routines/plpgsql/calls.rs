//! Runs CALL and DO.

use std::sync::Arc;

use rockpool_catalog::Routine;
use rockpool_plpgsql::{CallArgument, Sql};
use rockpool_types::{Result, SqlError, SqlState};

use super::frame::{Flow, Frame};
use super::suspension::Position;
use crate::routines::convert::{Typed, with_types};

impl Frame<'_> {
    pub(super) fn call(&mut self, call: &Arc<Sql>, arguments: &[CallArgument]) -> Result<Flow> {
        if let Some(Position::Call(saved)) = self.positions.pop() {
            return self.finish_call(saved.callee.procedure(), self.executor.resume(&saved)?, arguments);
        }
        let mut outputs = Vec::new();
        let completed = self.executor.call(&self.request(call), self.subtransactions == 0, &mut |columns, row| {
            outputs = with_types(columns, row).collect();
            Ok(true)
        })?;
        self.finish_call(completed.procedure.as_deref(), outputs, arguments)
    }

    fn finish_call(
        &mut self,
        procedure: Option<&Routine>,
        outputs: Vec<Typed>,
        arguments: &[CallArgument],
    ) -> Result<Flow> {
        if let Some(saved) = self.executor.suspended().take() {
            return Ok(self.leave(Flow::Suspend, || Position::Call(Arc::new(saved))));
        }
        let parameters = procedure.iter().flat_map(|procedure| &procedure.parameters).enumerate();
        for ((at, parameter), value) in parameters.filter(|(_, it)| it.mode.is_output()).zip(outputs) {
            let named = arguments.iter().find(|argument| argument.name.as_ref() == Some(&parameter.name));
            let argument = named.or(arguments.get(at).filter(|argument| argument.name.is_none()));
            let Some(target) = argument.and_then(|argument| argument.variable.as_ref()) else {
                let message =
                    format!("the argument for output parameter {} of the procedure must be a variable", at + 1);
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            };
            self.assign(target, value)?;
        }
        Ok(Flow::Next)
    }
}
