//! Case folding of SQL identifiers.

use rockpool_types::{Result, SqlError};
use sqlparser::ast::{ArrayElemTypeDef, DataType, Ident, ObjectName, ObjectNamePart};

/// The only item of a select list that was written empty. No statement can spell this name.
pub const EMPTY_LIST_MARKER: &str = "\0empty";

/// Lowercases an identifier unless it is quoted, as PostgreSQL does. It is also the budget's checkpoint in every loop over
/// a statement's names.
pub fn case_fold_ident(ident: &Ident) -> String {
    rockpool_budget::checkpoint();
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_lowercase(),
    }
}

/// Returns the case-folded parts of a qualified name.
pub fn name_parts(name: &ObjectName) -> Result<Vec<String>> {
    let part = |part: &ObjectNamePart| match part.as_ident() {
        Some(ident) => Ok(case_fold_ident(ident)),
        None => Err(SqlError::unsupported("a computed name")),
    };
    name.0.iter().map(part).collect()
}

/// Returns the element type, if a type is written as an array.
pub fn array_element(ty: &DataType) -> Option<&DataType> {
    match ty {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _) | ArrayElemTypeDef::Qualified(element, _)) => {
            Some(array_element(element).unwrap_or(element))
        }
        _ => None,
    }
}

/// Returns the case-folded parts of the name of a type, or of its elements.
pub fn written_type_name(ty: &DataType) -> Vec<String> {
    match array_element(ty).unwrap_or(ty) {
        DataType::Custom(name, _) => name_parts(name).unwrap_or_default(),
        // The parser also knows the types of other databases, such as `datetime`.
        other => vec![other.to_string().to_lowercase()],
    }
}
