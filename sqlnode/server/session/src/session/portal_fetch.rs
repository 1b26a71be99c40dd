//! `FETCH` and `MOVE` on a portal of the protocol, which is a cursor that only moves forward.

use std::sync::Arc;

use rockpool_sql::{CommandTag, FetchCursor, FetchDirection, SqlError, SqlState};

use super::{PendingAction, SqlSession, WaitState};
use crate::cursors::FetchedRows;
use crate::format::Format;
use crate::output::{BufferedRows, Output, Reply, StatementResult};
use crate::portal::{PortalState, UnfetchedRows};
use crate::streamed::{StreamFetch, forward_only_error};

fn no_portal_error() -> SqlError {
    SqlError::internal("the current statement has no portal")
}

impl SqlSession {
    /// Fetches from a portal. One that has not run yet is run first, and the fetch then starts again.
    pub(super) fn fetch_from_portal(&mut self, fetch: &FetchCursor) -> Result<(), SqlError> {
        let (Some(portal), Some(work)) = (self.portals.get_mut(&fetch.name), &mut self.work) else {
            return Err(no_portal_error());
        };
        let (Some(statement), Some(query), Some(columns)) =
            (&portal.statement.statement, &portal.statement.prepared, portal.statement.columns())
        else {
            let message = format!("portal \"{}\" cannot be run", fetch.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        };
        let formats = work.executed.as_ref().map(|executed| executed.portal.formats.clone()).unwrap_or_default();
        let describe = work.executed.is_none() && !fetch.only_move;
        let rows_max = match (&portal.state, fetch.leap) {
            (PortalState::Ready, _) => {
                self.block.plan_statement(statement.kind())?;
                work.opening_portal = Some(fetch.name.clone());
                self.run_in_transaction(PendingAction::Run);
                return Ok(());
            }
            (PortalState::Streamed(_, handle), direction) => {
                let fetch =
                    StreamFetch { handle: handle.clone(), direction, scroll: false, only_move: fetch.only_move };
                let rows = FetchedRows::streamed(Arc::clone(query), false, fetch);
                self.wait_state = WaitState::Run;
                self.outputs.push_back(Output::Fetch { rows, formats, describe });
                return Ok(());
            }
            (_, FetchDirection::Rows(count @ 1..)) => usize::try_from(count).unwrap_or(usize::MAX),
            (_, FetchDirection::All { back: false }) => 0,
            (_, FetchDirection::Absolute(1..) | FetchDirection::Relative(1..)) => {
                return Err(SqlError::unsupported("ABSOLUTE or RELATIVE on a portal of the protocol"));
            }
            _ => return Err(forward_only_error()),
        };
        let is_as_asked = |(at, format): (usize, &Format)| *format == formats.get(at).copied().unwrap_or(Format::Text);
        if !fetch.only_move && !portal.formats.iter().enumerate().all(is_as_asked) {
            return Err(SqlError::unsupported("FETCH in other formats than those of the portal"));
        }
        let (rows, count) = match &mut portal.state {
            PortalState::Suspended(waiting) => waiting.take_rows(rows_max),
            _ => Default::default(),
        };
        if describe {
            self.reply(Reply::Columns(columns, Vec::new()));
        }
        if !fetch.only_move {
            self.reply(Reply::Rows(rows));
        }
        self.complete_with_tag(if fetch.only_move { CommandTag::Move(count) } else { CommandTag::Fetch(count) });
        Ok(())
    }

    /// Keeps the result of a portal that was run for a fetch, and carries out the fetch.
    pub(super) fn resume_portal_fetch(&mut self, fetch: &FetchCursor, ran: StatementResult) -> Result<(), SqlError> {
        let (Some(portal), Some(work)) = (self.portals.get_mut(&fetch.name), &mut self.work) else {
            return Err(no_portal_error());
        };
        work.opening_portal = None;
        portal.state = match (ran.kept, work.stream.take()) {
            (BufferedRows::Rows(query, _), Some(handle)) => PortalState::Streamed(query, handle),
            (BufferedRows::Encoded(rows), _) => PortalState::Suspended(UnfetchedRows::new(rows, ran.done?, ran.memory)),
            _ => PortalState::Done,
        };
        self.fetch_from_portal(fetch)
    }
}
