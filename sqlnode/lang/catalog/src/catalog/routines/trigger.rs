//! The definition of a trigger.

use rockpool_types::{Type, quote_identifier};

use crate::catalog::{Deferral, StoredExpr, Table, TableColumn};

#[derive(Clone, Debug, Default)]
pub struct Trigger {
    /// The trigger's OID, which is also that of a constraint trigger's constraint.
    pub id: u32,
    pub table: u32,
    pub name: String,
    pub function: u32,
    pub timing: TriggerTiming,
    pub events: Vec<TriggerEvent>,
    /// The positions of the columns of `UPDATE OF`.
    pub columns: Vec<usize>,
    pub per_row: bool,
    /// The WHEN clause, over the columns of [`Trigger::condition_input`].
    pub condition: Option<StoredExpr>,
    pub arguments: Vec<String>,
    pub mode: TriggerMode,
    /// The partitions whose mode differs from that of their parent.
    pub partition_modes: Vec<(u32, TriggerMode)>,
    pub old_table: Option<String>,
    pub new_table: Option<String>,
    /// Set for a constraint trigger.
    pub constraint: Option<Deferral>,
    /// The OID of a constraint trigger's FROM table, or 0.
    pub referenced_table: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TriggerTiming {
    Before,
    #[default]
    After,
    InsteadOf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TriggerEvent {
    Insert,
    Delete,
    Update,
    Truncate,
}

/// The values of `session_replication_role` under which a trigger fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TriggerMode {
    #[default]
    Origin,
    Disabled,
    Replica,
    Always,
}

/// A trigger function that is built in, numbered by its OID.
#[derive(Clone, Copy)]
pub enum BuiltInTrigger {
    SuppressRedundantUpdates = 1_291,
    TsvectorUpdate = 3_752,
    TsvectorUpdateByColumn = 3_753,
}

impl BuiltInTrigger {
    pub fn by_oid(oid: u32) -> Option<Self> {
        [Self::SuppressRedundantUpdates, Self::TsvectorUpdate, Self::TsvectorUpdateByColumn]
            .into_iter()
            .find(|it| *it as u32 == oid)
    }
}

impl TriggerTiming {
    pub const ALL: [TriggerTiming; 3] = [TriggerTiming::Before, TriggerTiming::After, TriggerTiming::InsteadOf];

    pub fn name(self) -> &'static str {
        match self {
            TriggerTiming::Before => "BEFORE",
            TriggerTiming::After => "AFTER",
            TriggerTiming::InsteadOf => "INSTEAD OF",
        }
    }
}

impl TriggerEvent {
    pub const ALL: [TriggerEvent; 4] =
        [TriggerEvent::Insert, TriggerEvent::Delete, TriggerEvent::Update, TriggerEvent::Truncate];

    pub fn of_rows(has_old: bool, has_new: bool) -> TriggerEvent {
        match (has_old, has_new) {
            (false, _) => TriggerEvent::Insert,
            (true, true) => TriggerEvent::Update,
            (true, false) => TriggerEvent::Delete,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            TriggerEvent::Insert => "INSERT",
            TriggerEvent::Delete => "DELETE",
            TriggerEvent::Update => "UPDATE",
            TriggerEvent::Truncate => "TRUNCATE",
        }
    }
}

impl Trigger {
    /// Describes the row that a WHEN clause reads: the whole old and new row, and then each column's old and new value.
    /// In this order, adding a column to the table moves nothing. The OID is 0, and the names are already quoted.
    pub fn condition_input(table: &Table, row_type: &Type) -> Table {
        let columns = table.columns.iter().map(|column| (quote_identifier(&column.name), &column.ty));
        let both = |(name, ty): (String, &Type)| {
            ["old", "new"].map(|row| TableColumn::new(format!("{row}.{name}"), ty.clone()))
        };
        Table {
            id: 0,
            columns: [("*".to_owned(), row_type)].into_iter().chain(columns).flat_map(both).collect(),
            ..table.clone()
        }
    }

    /// Returns the position in [`Trigger::condition_input`] of a column, or of the whole row.
    pub fn condition_position(column: Option<usize>, is_new: bool) -> usize {
        column.map_or(0, |column| 2 * column + 2) + usize::from(is_new)
    }

    pub fn uses_column(&self, column: usize) -> bool {
        let read = self.condition.as_ref().map_or(&[][..], StoredExpr::referenced_columns);
        self.columns.contains(&column)
            || [false, true].iter().any(|new| read.contains(&Trigger::condition_position(Some(column), *new)))
    }

    /// Returns the OIDs of the objects other than its tables that the trigger refers to.
    pub fn dependencies(&self) -> impl Iterator<Item = u32> {
        self.condition.iter().flat_map(StoredExpr::dependencies).chain([self.function])
    }

    pub fn has_transition_table(&self) -> bool {
        self.old_table.is_some() || self.new_table.is_some()
    }

    pub fn level_name(&self) -> &'static str {
        if self.per_row { "ROW" } else { "STATEMENT" }
    }
}
