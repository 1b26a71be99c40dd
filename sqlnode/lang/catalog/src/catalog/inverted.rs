//! The operator classes and the entries of inverted (GIN) indexes.
//!
//! ```text
//!   <table, index> key column u16, term, primary key   ->  primary key
//! ```
//!
//! Each row has a key of its own under a term, so writers that share a term do not conflict.

use rockpool_types::codec::InvertedClass;
use rockpool_types::{Result, Type, Value};

use super::{Index, IndexColumnOptions, Table, index_entry_key, index_prefix};

/// An operator class as PostgreSQL's catalog lists it.
pub struct InvertedClassInfo {
    pub class: InvertedClass,
    pub name: &'static str,
    pub oid: u32,
    pub family: u32,
    pub type_name: &'static str,
}

pub const INVERTED_CLASSES: &[InvertedClassInfo] = &[
    InvertedClassInfo {
        class: InvertedClass::Array,
        name: "array_ops",
        oid: 10_064,
        family: 2_745,
        type_name: "anyarray",
    },
    InvertedClassInfo {
        class: InvertedClass::Tsvector,
        name: "tsvector_ops",
        oid: 10_073,
        family: 3_659,
        type_name: "tsvector",
    },
    InvertedClassInfo {
        class: InvertedClass::Jsonb,
        name: "jsonb_ops",
        oid: 10_090,
        family: 4_036,
        type_name: "jsonb",
    },
    InvertedClassInfo {
        class: InvertedClass::JsonbPath,
        name: "jsonb_path_ops",
        oid: 10_091,
        family: 4_037,
        type_name: "jsonb",
    },
];

impl InvertedClassInfo {
    pub fn of(form: &IndexColumnOptions) -> Option<&'static Self> {
        INVERTED_CLASSES.iter().find(|info| form.inverted == Some(info.class))
    }

    pub fn is_default(&self) -> bool {
        self.class != InvertedClass::JsonbPath
    }

    pub fn accepts_type(&self, ty: &Type) -> bool {
        match ty.without_domain() {
            Type::Array(element) => {
                self.class == InvertedClass::Array && !matches!(**element, Type::Json | Type::Jsonpath)
            }
            other => other.internal_name() == self.type_name,
        }
    }
}

/// Returns the common start of the keys of a term's entries. `column` counts the index's key columns.
pub fn term_key(table: &Table, index: &Index, column: usize, term: &[u8]) -> Vec<u8> {
    [&index_prefix(table.id, index.id)[..], &(column as u16).to_be_bytes(), term].concat()
}

/// Returns the keys of a row's entries in any kind of index, ascending, each with whether it enforces uniqueness.
pub fn index_entry_keys(
    table: &Table,
    index: &Index,
    row: &[Value],
    suffix: &[u8],
) -> Result<impl Iterator<Item = (Vec<u8>, bool)> + use<>> {
    let only = (!index.is_inverted()).then(|| index_entry_key(table, index, row, suffix)).transpose()?;
    let mut starts = Vec::new();
    for (at, (&column, form)) in index.columns.iter().zip(&index.forms).enumerate() {
        if let Some(class) = form.inverted {
            starts.extend(class.terms(&row[column])?.into_iter().map(|term| term_key(table, index, at, &term)));
        }
    }
    // The primary key can be long, so it is added to one key at a time.
    let suffix = if starts.is_empty() { Vec::new() } else { suffix.to_vec() };
    Ok(only.into_iter().chain(starts.into_iter().map(move |start| ([start.as_slice(), &suffix].concat(), false))))
}
