//! Former names of public items, retained so that existing code still compiles.

use rockpool_types::{Result, Store};

use crate::sequences::{SequenceBlock, SequenceRequest, SequenceValues};
use crate::session::MemoryBudget;

impl MemoryBudget {
    #[doc(hidden)]
    pub fn room(&self) -> usize {
        self.available_bytes()
    }
}

impl SequenceRequest {
    #[doc(hidden)]
    pub fn of(self, count: u32) -> SequenceRequest {
        self.with_count(count)
    }
}

impl SequenceValues {
    #[doc(hidden)]
    pub fn take_here(&mut self, store: &mut dyn Store, request: &SequenceRequest) -> Result<()> {
        self.reserve_in_transaction(store, request)
    }

    #[doc(hidden)]
    pub fn into_rest(self) -> impl Iterator<Item = ((u32, u64), SequenceBlock)> {
        self.into_unused()
    }
}
