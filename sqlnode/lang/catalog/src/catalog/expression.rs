//! Expressions stored in the catalog: column defaults, checks and index predicates.

use std::sync::Arc;

use rockpool_types::{TextContext, Type, Value, decode_text, encode_text};

/// A serialized bound expression, with the columns and relations that it depends on. `plan::stored` encodes and decodes
/// it.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredExpr {
    columns: Vec<usize>,
    relations: Vec<u32>,
    types: Vec<Type>,
    tree: Arc<[u8]>,
}

impl StoredExpr {
    pub fn new(columns: Vec<usize>, relations: Vec<u32>, tree: Vec<u8>) -> Self {
        StoredExpr { columns, relations, types: vec![], tree: tree.into() }
    }

    pub fn with_user_types(self, types: Vec<Type>) -> Self {
        StoredExpr { types, ..self }
    }

    /// Returns the user-defined types to which the tree refers by OID.
    pub fn user_types(&self) -> &[Type] {
        &self.types
    }

    pub(super) fn user_types_mut(&mut self) -> &mut [Type] {
        &mut self.types
    }

    /// Returns the distinct positions of the columns that the expression reads. A whole-row reference adds none.
    pub fn referenced_columns(&self) -> &[usize] {
        &self.columns
    }

    /// Returns the OIDs of the relations and routines that it references, such as the sequence of a `nextval`.
    pub fn referenced_relations(&self) -> &[u32] {
        &self.relations
    }

    /// Returns the OIDs of the relations, routines and types that the expression uses.
    pub fn dependencies(&self) -> impl Iterator<Item = u32> {
        self.relations.iter().copied().chain(self.types.iter().filter_map(|ty| Some(ty.user_defined()?.oid)))
    }

    /// Returns the serialized expression tree.
    pub fn serialized_tree(&self) -> &[u8] {
        &self.tree
    }

    /// Returns the expression as the `pg_node_tree` value that system tables show and `pg_get_expr` reads.
    pub fn to_pg_node_tree(&self) -> Value {
        Value::text(encode_text(&Value::bytes(&self.tree), &Type::Bytea, &TextContext::utc()))
    }
}

/// Decodes a `pg_node_tree` text into the serialized expression tree.
pub fn read_node_tree(text: &str) -> Option<Arc<[u8]>> {
    match decode_text(text, &Type::Bytea, &TextContext::utc()) {
        Ok(Value::Bytea(tree)) => Some(tree),
        _ => None,
    }
}
