//! Takes over what a statement's functions, procedures and triggers leave behind.

use std::sync::Arc;

use rockpool_sql::{RoutineCursor, SqlError, Statement, row_bytes, take_routine_effects};
use rockpool_types::CursorInfo;

use super::SqlSession;

impl SqlSession {
    /// Returns the normalized texts of the schema changes that the routines of a statement made. Ask when it has finished.
    pub fn nested_schema_changes(&self, statement: &Arc<Statement>) -> &[String] {
        self.nested_changes
            .as_ref()
            .filter(|(last, _)| Arc::ptr_eq(last, statement))
            .map_or(&[], |(_, changes)| changes)
    }

    pub(super) fn adopt_routine_effects(&mut self) -> Result<(), SqlError> {
        let (effects, Some(work)) = (take_routine_effects(self.block.session_info()), &self.work) else {
            return Ok(());
        };
        self.nested_changes =
            Some(effects.schema_changes).filter(|it| !it.is_empty()).map(|it| (Arc::clone(&work.statement), it));
        // A statement that is its own transaction may still be retried, and its cursors end with it anyway.
        if work.alone { Ok(()) } else { effects.cursors.into_iter().try_for_each(|cursor| self.adopt_cursor(cursor)) }
    }

    fn adopt_cursor(
        &mut self,
        RoutineCursor { declared, query, rows, position, .. }: RoutineCursor,
    ) -> Result<(), SqlError> {
        let info = self.block.session_info();
        let memory = info.limits.memory.hold(query.bytes() + rows.iter().map(row_bytes).sum::<usize>())?;
        let (name, statement) = (declared.name.clone(), query.statement().text().to_owned());
        let listed = info.list_cursor(CursorInfo {
            name,
            statement,
            hold: false,
            binary: false,
            scroll: declared.scroll,
            declared_us: info.statement_time_us,
        });
        let cursors = self.block.cursors_mut();
        cursors.check_can_declare(&declared.name)?;
        cursors.add((declared, listed), query, rows, None, false, memory);
        cursors.position_newest(position);
        Ok(())
    }
}
