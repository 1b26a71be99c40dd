//! What the SQL language stands on: types, values and functions, and the store under them.
//!
//! Everything here is about one value or one row. Statements, the catalog and plans are `rockpool-sql`'s, which asks this
//! crate what a type is called, how a value prints, what `upper` does, and how a row is stored.
//!
//! ```text
//!   datum     Type and Value: their text and binary forms, casts, the order of values
//!   func      functions and operators: one registry, looked up by name and argument types
//!   codec     keys that sort as their values do, and rows that keep them exactly
//!   context   what a function may know besides its arguments: time, settings, names, randomness
//!   store     the contract of the ordered key space that keeps rows, and one in memory
//!   locks     advisory locks, as the functions ask for them
//!   error     SqlError: an SQLSTATE, a sentence, a position
//! ```
//!
//! Imports go one way: `func` and `codec` use `datum`, which uses `context`, and everything uses `error`. Nothing reads a
//! clock, draws randomness or does I/O: what a function asks of the world it asks through [`EvalContext`], what it asks of
//! the catalog through [`CatalogLookup`].

pub mod codec;
mod context;
mod datum;
mod error;
pub mod func;
mod locks;
mod store;

pub use context::{
    CatalogLookup, DATABASE, EvalContext, INFORMATION_SCHEMA, IntervalStyle, NoCatalog, PG_CATALOG, Random,
    RelationKind, Role, Settings, TextContext,
};
pub use datum::{
    ARRAY_DIMENSIONS_MAX, Array, CastContext, Category, DAY_MICROS, Interval, JSON_DEPTH_MAX, Json, KEY_WORDS,
    NUMERIC_INTEGER_DIGITS_MAX, NUMERIC_SCALE_MAX, Numeric, Record, SECOND_MICROS, Type, UNIX_OFFSET_MICROS, Value,
    calendar, can_cast, cast, common_type, decode_binary, decode_text, encode_binary, encode_text, find_cast, interval,
    is_immutable_cast, name_parts, quote_identifier, time_zone_of_offset, time_zone_setting,
};
pub use error::{Class, ErrorFields, Result, SqlError, SqlState};
pub use locks::{AdvisoryLocks, LockKey, LockMode, LockRow, LockScope, LockedRow};
pub use store::{Direction, LockReason, Pair, RowLocked, RowStrength, Savepoint, Scan, Store, StoreError};
