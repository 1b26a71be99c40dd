//! Former names of public items, so that programs written against earlier releases still compile.

pub use crate::rng::Rng as Stream;
