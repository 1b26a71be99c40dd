//! The definitions of indexes, foreign keys and checks.

use rockpool_types::codec::InvertedClass;

use super::{IndexTuning, StoredExpr};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Index {
    /// The index's OID, also used in storage keys.
    pub id: u32,
    /// The index's name, unique within the table's schema.
    pub name: String,
    /// Positions of the key columns in the table, in key order.
    pub columns: Vec<usize>,
    /// True if no two rows may have the same key.
    pub unique: bool,
    /// True for the index on the primary key or the hidden row id.
    pub primary: bool,
    /// True if the index backs a constraint, so that it can only be dropped with the constraint.
    pub constraint: bool,
    /// The predicate of a partial index.
    pub predicate: Option<StoredExpr>,
    /// Declared options per key column. Columns past the end of the list have none.
    pub forms: Vec<IndexColumnOptions>,
    /// Positions of the INCLUDE columns, stored only for display. Queries still read them from the row.
    pub included: Vec<usize>,
    /// When the index's unique constraint is checked.
    pub deferral: Deferral,
    /// True for `NULLS NOT DISTINCT`, under which keys that contain a NULL conflict too.
    pub nulls_not_distinct: bool,
    pub tuning: IndexTuning,
}

impl Index {
    /// Returns true for the index of an exclusion constraint.
    pub fn is_exclusion(&self) -> bool {
        self.forms.first().is_some_and(|form| form.exclusion.is_some())
    }

    /// Returns true for a GIN index, which has an entry for each term of a row, and no order.
    pub fn is_inverted(&self) -> bool {
        self.forms.first().is_some_and(|form| form.inverted.is_some())
    }

    /// Returns true if the index can never have more than one entry for a key without NULLs. Point lookups rely on
    /// this.
    pub fn is_immediately_unique(&self) -> bool {
        self.unique && self.deferral == Deferral::Never
    }

    /// Returns true if this index lets a foreign key reference the given columns, in any order.
    pub fn can_be_referenced_by(&self, columns: &[usize]) -> bool {
        self.is_immediately_unique()
            && self.predicate.is_none()
            && self.columns.len() == columns.len()
            && self.columns.iter().all(|column| columns.contains(column))
    }
}

/// The declared options of an index column. Entries are always stored ascending, and can be scanned in either
/// direction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexColumnOptions {
    /// The operator class, unless it is the type's default.
    pub class: Option<String>,
    /// The OID of the declared collation. It is only shown: entries are ordered by bytes.
    pub collation: Option<u32>,
    pub descending: bool,
    pub nulls_first: bool,
    /// How the column is split into terms. Either all columns of an index have this, or none.
    pub inverted: Option<InvertedClass>,
    /// The operator of an exclusion constraint. Either all columns of an index have one, or none.
    pub exclusion: Option<String>,
}

/// When a constraint is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deferral {
    /// Not deferrable: always checked at the end of each statement.
    #[default]
    Never,
    /// `DEFERRABLE`: checked at the end of each statement, unless SET CONSTRAINTS defers it to commit.
    Immediate,
    /// `DEFERRABLE INITIALLY DEFERRED`: checked at commit, unless SET CONSTRAINTS makes it immediate.
    Deferred,
}

/// A foreign key's ON DELETE or ON UPDATE action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReferentialAction {
    /// Fails at the end of the statement if referencing rows remain.
    NoAction,
    /// Fails immediately if referencing rows exist.
    Restrict,
    /// Deletes the referencing rows, or updates them to the new key.
    Cascade,
    SetNull,
    SetDefault,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ForeignKey {
    /// The constraint's OID.
    pub id: u32,
    pub name: String,
    /// Positions of the referencing columns.
    pub columns: Vec<usize>,
    /// The OID of the referenced table.
    pub parent: u32,
    /// Positions of the referenced columns.
    pub parent_columns: Vec<usize>,
    /// The action when a referenced row is deleted.
    pub on_delete: ReferentialAction,
    /// The columns to which `ON DELETE SET NULL` or `SET DEFAULT` is limited. Empty means all.
    pub set_on_delete: Vec<usize>,
    /// The action when a referenced key is updated.
    pub on_update: ReferentialAction,
    /// True for `MATCH FULL`, under which a key must have no NULL or only NULLs.
    pub match_full: bool,
    /// When the foreign key is checked.
    pub deferral: Deferral,
    /// False for `NOT VALID`: rows from before the constraint may violate it.
    pub valid: bool,
}

/// A CHECK constraint.
#[derive(Clone, Debug, PartialEq)]
pub struct Check {
    /// The constraint's OID.
    pub id: u32,
    pub name: String,
    pub condition: StoredExpr,
    /// False if the table has the check only because it inherits it.
    pub is_local: bool,
    pub no_inherit: bool,
    /// False for `NOT VALID`: rows from before the constraint may violate it.
    pub valid: bool,
}

impl Check {
    pub fn new(id: u32, name: String, condition: StoredExpr, valid: bool) -> Check {
        Check { id, name, condition, valid, is_local: true, no_inherit: false }
    }
}
