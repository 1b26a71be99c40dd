//! Prepared statements and portals. A portal is a prepared statement with parameter values and any unfetched rows.
//!
//! When a client fetches a few rows at a time, the driver either streams the query (see `streamed`), or computes the
//! whole result first, which is buffered here in encoded form. The buffer is limited by
//! [`PG_PORTAL_BYTES_MAX`](rockpool_proto::limits::PG_PORTAL_BYTES_MAX).

use std::borrow::Cow;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use rockpool_sql::{Column, CommandTag, MemoryReservation, Prepared, Statement, StatementKind, Type, Value};

use crate::format::Format;
use crate::streamed::StreamHandle;

/// The columns of a result.
#[derive(Clone, Debug)]
pub enum Columns {
    /// The result columns of a prepared statement.
    Of(Arc<Prepared>),
    /// Text columns with these names.
    Texts(Vec<String>),
}

impl Columns {
    /// Returns the result columns of `SHOW name`.
    pub(crate) fn for_show(name: &str) -> Self {
        let names: &[&str] = match name {
            "all" => &["name", "setting", "description"],
            "datestyle" => &["DateStyle"],
            "intervalstyle" => &["IntervalStyle"],
            "timezone" => &["TimeZone"],
            _ => &[name],
        };
        Columns::Texts(names.iter().map(|name| (*name).to_owned()).collect())
    }

    pub fn count(&self) -> usize {
        match self {
            Columns::Of(prepared) => prepared.columns().map_or(0, <[Column]>::len),
            Columns::Texts(names) => names.len(),
        }
    }

    pub fn list(&self) -> Cow<'_, [Column]> {
        let text = |name: &String| Column { name: name.clone(), ty: Type::Text, table_oid: 0, column_number: 0 };
        match self {
            Columns::Of(prepared) => Cow::Borrowed(prepared.columns().unwrap_or_default()),
            Columns::Texts(names) => Cow::Owned(names.iter().map(text).collect()),
        }
    }
}

/// A statement that a session has prepared.
#[derive(Debug)]
pub struct PreparedStatement {
    /// The parsed statement, or `None` for an empty query string.
    pub(crate) statement: Option<Arc<Statement>>,
    /// The plan, for statements that read or write data.
    pub(crate) prepared: Option<Arc<Prepared>>,
    /// Keeps a named statement in `pg_prepared_statements`.
    pub(crate) _listed: Option<Arc<rockpool_types::StatementInfo>>,
    /// The statement's memory reservation, released on drop.
    pub(crate) _memory: MemoryReservation,
}

impl PreparedStatement {
    /// Returns the types of the statement's parameters.
    pub fn params(&self) -> &[Type] {
        self.prepared.as_ref().map_or(&[], |prepared| prepared.params())
    }

    /// Returns the statement's result columns. Does not cover FETCH, whose columns come from its cursor.
    pub(crate) fn columns(&self) -> Option<Columns> {
        if matches!(self.statement.as_ref()?.kind(), StatementKind::Declare(_)) {
            return None;
        }
        if let Some(prepared) = &self.prepared {
            return prepared.columns().map(|_| Columns::Of(Arc::clone(prepared)));
        }
        match self.statement.as_ref()?.kind() {
            StatementKind::Show(name) => Some(Columns::for_show(name)),
            _ => None,
        }
    }
}

/// A prepared statement with bound parameter values.
#[derive(Debug)]
pub(crate) struct Portal {
    pub(crate) statement: Arc<PreparedStatement>,
    pub(crate) params: Vec<Value>,
    pub(crate) formats: Vec<Format>,
    pub(crate) state: PortalState,
    /// The memory reservation for the parameter values.
    pub(crate) _memory: MemoryReservation,
}

/// The execution state of a portal.
#[derive(Debug)]
pub(crate) enum PortalState {
    /// Not yet executed.
    Ready,
    /// Executed, with rows still to be fetched.
    Suspended(UnfetchedRows),
    /// The driver computes the rows of this query as they are fetched.
    Streamed(Arc<Prepared>, StreamHandle),
    /// The portal has run and all its rows were sent.
    Done,
}

impl Portal {
    /// Returns the memory used by the portal's buffered rows.
    pub(crate) fn buffered_bytes(&self) -> usize {
        match &self.state {
            PortalState::Suspended(rows) => rows.bytes_held,
            PortalState::Ready | PortalState::Streamed(..) | PortalState::Done => 0,
        }
    }
}

/// Encoded rows that have not been fetched.
#[derive(Debug)]
pub(crate) struct UnfetchedRows {
    encoded: BytesMut,
    /// The size of the whole buffer, which counts until the last row is fetched.
    bytes_held: usize,
    /// The statement's original command tag.
    tag: CommandTag,
    _memory: MemoryReservation,
}

impl UnfetchedRows {
    pub(crate) fn new(encoded: BytesMut, tag: CommandTag, memory: MemoryReservation) -> Self {
        UnfetchedRows { bytes_held: encoded.len(), encoded, tag, _memory: memory }
    }

    /// Returns the portal's final command tag. A SELECT reports the rows of the last fetch, other statements the rows
    /// they changed.
    pub(crate) fn command_tag(&self, taken: u64) -> CommandTag {
        match self.tag {
            CommandTag::Select(_) => CommandTag::Select(taken),
            ref tag => tag.clone(),
        }
    }

    /// Removes up to `rows_max` rows (0 means all), and returns them with their count.
    pub(crate) fn take_rows(&mut self, rows_max: usize) -> (BytesMut, u64) {
        let mut taken = 0;
        let mut end = 0;
        while end < self.encoded.len() && (rows_max == 0 || taken < rows_max as u64) {
            let length = (&self.encoded[end + 1..end + 5]).get_i32();
            end += 1 + length as usize;
            taken += 1;
        }
        (self.encoded.split_to(end), taken)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_buffered_rows_in_batches() {
        let encoded = BytesMut::from(&b"D\0\0\0\x06abD\0\0\0\x04D\0\0\0\x05c"[..]);
        let mut rows = UnfetchedRows::new(encoded, CommandTag::Select(3), MemoryReservation::default());
        assert_eq!(rows.take_rows(2), (BytesMut::from(&b"D\0\0\0\x06abD\0\0\0\x04"[..]), 2));
        assert!(!rows.is_empty());
        assert_eq!(rows.take_rows(0).1, 1);
        assert!(rows.is_empty());
        assert_eq!(rows.take_rows(5).1, 0);
    }
}
