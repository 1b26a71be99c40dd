//! The type `jsonpath`. A value holds the UTF-8 bytes of a valid path as it was written.

mod lexer;
mod parser;
mod print;
mod syntax;

use std::cell::RefCell;
use std::rc::Rc;

use crate::error::Result;
pub(crate) use syntax::{Arithmetic, Comparison, LAST_LEVEL, Method, Node, Operator, Path, Step};

const CACHED_PATHS_MAX: usize = 8;
/// Maximum length of a cached path, which no session's memory accounts for.
const CACHED_BYTES_MAX: usize = 1_024;

thread_local! {
    /// The paths parsed last. A statement usually applies the same path to every row.
    static CACHE: RefCell<Vec<(Vec<u8>, Rc<Path>)>> = const { RefCell::new(Vec::new()) };
}

pub(crate) fn parse(source: &[u8]) -> Result<Rc<Path>> {
    CACHE.with_borrow_mut(|recent| {
        if let Some((_, path)) = recent.iter().find(|(known, _)| known == source) {
            return Ok(Rc::clone(path));
        }
        let path = Rc::new(parser::parse(&String::from_utf8_lossy(source))?);
        if source.len() <= CACHED_BYTES_MAX {
            recent.truncate(CACHED_PATHS_MAX - 1);
            recent.insert(0, (source.to_vec(), Rc::clone(&path)));
        }
        Ok(path)
    })
}

pub(super) fn print(source: &[u8]) -> String {
    parse(source).map_or_else(|_| String::from_utf8_lossy(source).into_owned(), |path| path.to_string())
}
