//! The types `tsvector`, `tsquery`, `regconfig` and `regdictionary`. The first two are bytes that sort like the values.

pub(crate) mod configuration;
pub(crate) mod query;
pub(crate) mod query_syntax;
mod scanner;
pub(crate) mod vector;
pub(super) mod wire;

pub(crate) use scanner::LEXEME_BYTES_MAX;
