//! The empty store against which constants are evaluated during planning.

use rockpool_types::{Direction, Savepoint, Scan, Store, StoreError};

/// A store that is always empty and rejects writes.
pub struct EmptyStore;

impl Store for EmptyStore {
    fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(None)
    }

    fn scan<'a>(&'a self, _: &[u8], _: &[u8], _: Direction) -> Result<Scan<'a>, StoreError> {
        Ok(Box::new(std::iter::empty()))
    }

    fn put(&mut self, _: Vec<u8>, _: Vec<u8>) -> Result<(), StoreError> {
        Err(StoreError::Fatal("can't write to the store during planning".to_owned()))
    }

    fn delete(&mut self, _: Vec<u8>) -> Result<(), StoreError> {
        Ok(())
    }

    fn savepoint(&mut self) -> Savepoint {
        Savepoint(0)
    }

    fn rollback_to(&mut self, _: Savepoint) {}
}
