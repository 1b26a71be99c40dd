//! One operator's part of the statement's memory, and the rule for when the operator spills to disk.

use rockpool_types::{Result, Scratch};

use super::Context;

/// Memory that is charged to the statement until it is dropped.
pub(super) struct HeldMemory<'a> {
    bytes: usize,
    ctx: &'a Context<'a>,
}

impl<'a> HeldMemory<'a> {
    pub(super) fn new(ctx: &'a Context<'a>) -> Self {
        HeldMemory { bytes: 0, ctx }
    }

    pub(super) fn charge(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        self.ctx.runtime.charge_memory_bytes(bytes)
    }

    pub(super) fn release(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.ctx.runtime.release_memory(bytes);
    }

    /// Returns true if the operator holds more than it leaves for the rest of the statement.
    pub(super) fn is_full(&self) -> bool {
        self.bytes > self.ctx.runtime.available_bytes()
    }

    /// Returns temporary storage if the operator should spill, and the store has any.
    pub(super) fn scratch_if_full(&self) -> Option<Box<dyn Scratch>> {
        self.is_full().then(|| self.ctx.store.scratch(self.bytes))?
    }
}

impl Drop for HeldMemory<'_> {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}
