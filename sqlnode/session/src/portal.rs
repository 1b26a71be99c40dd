//! Prepared statements, and portals: a prepared statement with its values, and rows that wait for their client.
//!
//! A client that asks for a few rows at a time gets them from a result that was computed whole: the rows stand here,
//! encoded, until they are fetched. So the statement sees one state however long the client takes, and what is kept is
//! bounded by [`PG_PORTAL_BYTES_MAX`](rockpool_proto::limits::PG_PORTAL_BYTES_MAX).

use std::borrow::Cow;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use rockpool_sql::{Column, CommandTag, HeldMemory, Prepared, Statement, StatementKind, Type, Value};

use crate::format::Format;

/// The columns of a result.
#[derive(Clone, Debug)]
pub enum Columns {
    /// Those of a prepared statement.
    Of(Arc<Prepared>),
    /// Texts under these names.
    Texts(Vec<String>),
}

impl Columns {
    /// What SHOW returns.
    pub(crate) fn shown(name: &str) -> Self {
        let names: &[&str] = if name == "all" { &["name", "setting", "description"] } else { &[name] };
        Columns::Texts(names.iter().map(|name| (*name).to_owned()).collect())
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        match self {
            Columns::Of(prepared) => prepared.columns().map_or(0, <[Column]>::len),
            Columns::Texts(names) => names.len(),
        }
    }

    /// The columns, in order.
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
    /// The statement; `None` for an empty one.
    pub(crate) statement: Option<Arc<Statement>>,
    /// Bound and planned, where it reads or writes data.
    pub(crate) prepared: Option<Arc<Prepared>>,
    /// What all this takes, held for as long as it is there.
    pub(crate) _memory: HeldMemory,
}

impl PreparedStatement {
    /// The types of its parameters.
    pub fn params(&self) -> &[Type] {
        self.prepared.as_ref().map_or(&[], |prepared| prepared.params())
    }

    /// What it returns, other than FETCH: that is for its cursor to say.
    pub(crate) fn columns(&self) -> Option<Columns> {
        if matches!(self.statement.as_ref()?.kind(), StatementKind::Declare(_)) {
            return None;
        }
        if let Some(prepared) = &self.prepared {
            return prepared.columns().map(|_| Columns::Of(Arc::clone(prepared)));
        }
        match self.statement.as_ref()?.kind() {
            StatementKind::Show(name) => Some(Columns::shown(name)),
            _ => None,
        }
    }
}

/// A bound statement.
#[derive(Debug)]
pub(crate) struct Portal {
    pub(crate) statement: Arc<PreparedStatement>,
    pub(crate) params: Vec<Value>,
    pub(crate) formats: Vec<Format>,
    pub(crate) state: PortalState,
    /// What its values take.
    pub(crate) _memory: HeldMemory,
}

/// How far a portal has come.
#[derive(Debug)]
pub(crate) enum PortalState {
    /// Not executed.
    Ready,
    /// Executed; rows wait.
    Suspended(WaitingRows),
    /// Executed, all rows sent.
    Done,
}

impl Portal {
    /// What the rows take that wait here.
    pub(crate) fn bytes_held(&self) -> usize {
        match &self.state {
            PortalState::Suspended(rows) => rows.bytes_held,
            PortalState::Ready | PortalState::Done => 0,
        }
    }
}

/// Encoded rows that have not been fetched.
#[derive(Debug)]
pub(crate) struct WaitingRows {
    encoded: BytesMut,
    /// What they take until the last one is fetched.
    bytes_held: usize,
    /// The statement's own tag.
    tag: CommandTag,
    _memory: HeldMemory,
}

impl WaitingRows {
    pub(crate) fn new(encoded: BytesMut, tag: CommandTag, memory: HeldMemory) -> Self {
        WaitingRows { bytes_held: encoded.len(), encoded, tag, _memory: memory }
    }

    /// The tag that ends the portal: a query counts what was fetched last, other statements what they changed.
    pub(crate) fn tag(&self, taken: u64) -> CommandTag {
        match self.tag {
            CommandTag::Select(_) => CommandTag::Select(taken),
            ref tag => tag.clone(),
        }
    }

    /// Takes up to `rows_max` rows (0: all); they, and how many.
    pub(crate) fn take(&mut self, rows_max: usize) -> (BytesMut, u64) {
        let mut taken = 0;
        let mut end = 0;
        while end < self.encoded.len() && (rows_max == 0 || taken < rows_max as u64) {
            let length = (&self.encoded[end + 1..end + 5]).get_i32();
            end += 1 + length as usize;
            taken += 1;
        }
        (self.encoded.split_to(end), taken)
    }

    /// Whether none are left.
    pub(crate) fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_handed_out_a_few_at_a_time() {
        let encoded = BytesMut::from(&b"D\0\0\0\x06abD\0\0\0\x04D\0\0\0\x05c"[..]);
        let mut rows = WaitingRows::new(encoded, CommandTag::Select(3), HeldMemory::default());
        assert_eq!(rows.take(2), (BytesMut::from(&b"D\0\0\0\x06abD\0\0\0\x04"[..]), 2));
        assert!(!rows.is_empty());
        assert_eq!(rows.take(0).1, 1);
        assert!(rows.is_empty());
        assert_eq!(rows.take(5).1, 0);
    }
}
