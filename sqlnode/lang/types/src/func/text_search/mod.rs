//! Full-text search. The tokenizer splits a text, a dictionary turns tokens into lexemes, and those make up vectors and
//! queries, which are matched, ranked and highlighted.

mod dictionary;
mod excerpt;
pub(super) mod headline;
pub(super) mod inspect;
mod matching;
pub(super) mod queries;
pub(super) mod rank;
mod rewrite;
mod token;
mod tokenizer;
pub(super) mod vectors;
