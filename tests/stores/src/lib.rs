//! Stores for tests and the simulator. The engine's keep the contracts of `rockpool_engine::kv`, as RocksDB does.
//!
//! | store | what it adds |
//! |---|---|
//! | [`MemoryState`], [`MemoryLog`] | a crash on purpose loses what was not flushed or synced |
//! | [`Mirror`] | two stores: every answer of one is compared with the other's |
//! | [`Fault`] | works so many times, then fails until it is mended, as a full disk does |
//! | [`MemoryStore`] | SQL without an engine: one transaction on a map |
//!
//! `memory.rs` is compiled into the engine's own unit tests as well, which can't import a crate that imports the engine.

mod fault;
mod memory;
mod mirror;
mod sql;

pub use fault::Fault;
pub use memory::{MemoryLog, MemoryState, PendingFlush, PendingSync};
pub use mirror::Mirror;
pub use sql::MemoryStore;
