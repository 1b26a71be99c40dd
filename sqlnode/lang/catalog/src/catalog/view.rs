//! The stored definition of a view or materialized view, which policies and unquoted routine bodies have too.
//!
//! The query is stored as text, together with what its names meant when the view was created. So later renames, new
//! columns and the reader's search path don't change its meaning.

use rockpool_types::{Result, SqlError, Type};

use super::bytes::{Reader, Writer};
use super::{Catalog, TriggerEvent};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct View {
    /// The query as it was written, except for session-dependent literals. Read it through [`Catalog::view_query`].
    pub query: String,
    /// The names that the query gives its result columns, which may differ from those of the view.
    pub names: Vec<String>,
    pub sources: Vec<ViewSource>,
    /// The OID of each collation that the query names, by the name as it is written.
    pub collations: std::collections::BTreeMap<Vec<String>, u32>,
    /// The constants in `query` that name an object, in order, each as its exact text with the OID.
    pub constants: Vec<(String, u32)>,
    pub check: CheckOption,
    /// True if INSERT, UPDATE and DELETE could be passed on to one table when the view was defined.
    pub updatable: bool,
    /// True if the query's rows are stored, like those of a table.
    pub materialized: bool,
    /// False for a materialized view that was created or refreshed `WITH NO DATA`.
    pub populated: bool,
}

/// A table, view, sequence or type that a view's query names, as it was when the view was created.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ViewSource {
    /// The case-folded parts of the name in the query.
    pub written: Vec<String>,
    pub id: u32,
    /// The positions and names of the visible columns. For a routine, the positions are those of its calls, if they are
    /// known: each is the number of opening parentheses before the call. Only `row.f` has a name, the token before its period.
    pub columns: Vec<(usize, String)>,
    /// The positions of the columns that the query reads.
    pub used: Vec<usize>,
}

impl ViewSource {
    /// Returns the `written` form of a type's name, which starts with an empty part to differ from a relation's.
    pub fn type_name(parts: &[String]) -> Vec<String> {
        [&[String::new()], parts].concat()
    }

    /// `parts` is empty for a type that the query uses without naming it.
    pub fn of_type(parts: &[String], ty: &Type) -> ViewSource {
        let columns = ty.fields().into_iter().flat_map(|fields| fields.names()).cloned().enumerate().collect();
        ViewSource { written: ViewSource::type_name(parts), id: ty.oid(), columns, used: vec![] }
    }

    /// A routine's `written` name starts with a marker and its OID, since one name may stand for several overloads.
    pub fn of_routine(parts: &[String], id: u32) -> ViewSource {
        ViewSource { written: [&[format!("\0{id}")], parts].concat(), id, columns: vec![], used: vec![] }
    }

    pub fn is_routine(&self) -> bool {
        self.written.first().is_some_and(|marker| marker.starts_with('\0'))
    }

    pub(super) fn uses_name(&self, name: &str) -> bool {
        self.columns.iter().any(|(at, known)| known == name && self.used.contains(at))
    }

    pub fn is_type(&self) -> bool {
        self.written.first().is_some_and(String::is_empty)
    }
}

/// Whether rows that are written through a view must be visible in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckOption {
    #[default]
    None,
    /// The view's own condition is checked.
    Local,
    /// The conditions of the views below it are checked too.
    Cascaded,
}

const CHECK_OPTIONS: [CheckOption; 3] = [CheckOption::None, CheckOption::Local, CheckOption::Cascaded];

impl View {
    /// Returns the OIDs of the relations that the query names, which may repeat.
    pub fn dependencies(&self) -> impl Iterator<Item = u32> {
        self.sources.iter().map(|source| source.id).chain(self.constants.iter().map(|(_, id)| *id))
    }

    /// Returns the OIDs of the routines that the query calls by this name.
    pub fn routines_named(&self, parts: &[String]) -> impl Iterator<Item = u32> {
        let is_named = move |source: &&ViewSource| source.is_routine() && source.written[1..] == *parts;
        self.sources.iter().filter(is_named).map(|source| source.id)
    }

    pub fn type_sources(&self) -> impl Iterator<Item = &ViewSource> {
        self.sources.iter().filter(|source| source.is_type())
    }

    pub fn reads_column(&self, relation: u32, column: usize) -> bool {
        self.sources.iter().any(|source| source.id == relation && source.used.contains(&column))
    }

    pub(super) fn write(&self, w: &mut Writer) {
        w.write_text(&self.query);
        w.write_count(self.names.len());
        self.names.iter().for_each(|name| w.write_text(name));
        w.write_count(self.sources.len());
        for source in &self.sources {
            w.write_count(source.written.len());
            source.written.iter().for_each(|part| w.write_text(part));
            w.write_u32(source.id);
            w.write_count(source.columns.len());
            for (position, name) in &source.columns {
                w.write_count(*position);
                w.write_text(name);
            }
            w.write_column_positions(&source.used);
        }
        w.write_count(self.constants.len());
        for (text, id) in &self.constants {
            w.write_text(text);
            w.write_u32(*id);
        }
        w.write_count(CHECK_OPTIONS.iter().position(|check| *check == self.check).unwrap_or_default());
        w.write_bool(self.updatable);
        w.write_bool(self.materialized);
        w.write_bool(self.populated);
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Result<View> {
        let source = |r: &mut Reader<'_>| {
            Ok(ViewSource {
                written: r.read_list(Reader::read_text)?,
                id: r.read_u32()?,
                columns: r.read_list(|r| Ok((r.read_count()?, r.read_text()?)))?,
                used: r.read_column_positions()?,
            })
        };
        Ok(View {
            collations: Default::default(),
            query: r.read_text()?,
            names: r.read_list(Reader::read_text)?,
            sources: r.read_list(source)?,
            constants: r.read_list(|r| Ok((r.read_text()?, r.read_u32()?)))?,
            check: *CHECK_OPTIONS.get(r.read_count()?).ok_or_else(|| SqlError::corrupted("unknown check option"))?,
            updatable: r.read_bool()?,
            materialized: r.read_bool()?,
            populated: r.read_bool()?,
        })
    }
}

impl Catalog {
    /// Returns the sum of 4 if UPDATE, 8 if INSERT and 16 if DELETE works on a relation, or on the column with this number.
    pub fn updatability(&self, relation: u32, column: Option<i64>, with_triggers: bool) -> i32 {
        let Some(table) = self.table_by_id(relation).filter(|_| column.is_none_or(|number| number > 0)) else {
            return 0;
        };
        let is_updatable = table.view.as_ref().is_none_or(|view| view.updatable);
        let writes = is_updatable
            && (1..)
                .zip(&table.columns)
                .any(|(number, it)| !it.read_only && column.is_none_or(|wanted| wanted == number));
        let deletes = is_updatable || table.columns.iter().any(|it| it.read_only);
        let has_trigger = |event: &TriggerEvent| {
            with_triggers
                && self.routines.triggers_of(relation).iter().any(|it| it.per_row && it.events.contains(event))
        };
        let events =
            [(TriggerEvent::Update, 4, writes), (TriggerEvent::Insert, 8, writes), (TriggerEvent::Delete, 16, deletes)];
        events.iter().filter(|(event, _, works)| *works || has_trigger(event)).map(|(_, bit, _)| bit).sum()
    }
}
