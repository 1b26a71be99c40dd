//! A recursive descent parser.

mod block;
mod control;
mod cursor;
mod raise;
mod state;
mod statement;

pub use block::parse;
