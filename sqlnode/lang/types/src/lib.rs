//! The foundations of the SQL layer: types, values, built-in functions and the `Store` trait.
//!
//! This crate deals with single values and rows. Statements, the catalog and plans are in `rockpool-sql`, which relies
//! on this crate for type names, value formats, function evaluation and row encoding.
//!
//! ```text
//!   datum     Type and Value: text and binary formats, casts, ordering
//!   func      functions and operators: one registry, searched by name and argument types
//!   codec     order-preserving key encoding, and lossless row encoding
//!   context   a function's environment: time, settings, catalog, randomness
//!   store     the trait for the ordered key-value store that holds rows
//!   locks     the interface for advisory locks
//!   backends  the interface for listing, signalling and pausing sessions
//!   error     SqlError: an SQLSTATE, a message, a position
//! ```
//!
//! Imports are layered: `func` and `codec` use `datum`, which uses `context`, and everything uses `error`. Nothing
//! reads a clock, uses a global RNG or does I/O. Functions get external state from [`EvalContext`] and catalog data
//! from [`CatalogLookup`].

mod acl;
mod aliases;
mod backends;
pub mod codec;
mod context;
mod database;
mod datum;
mod error;
pub mod func;
mod locks;
mod store;

pub use acl::{AclItem, Privileges, RoleMembership};
pub use aliases::*;
pub use backends::{BackendInfo, BackendSignal, Backends, CursorInfo, StatementInfo};
pub use context::{
    CatalogLookup, DATABASE_OID, EvalContext, INFORMATION_SCHEMA, IntervalStyle, NoCatalog, PG_CATALOG, Random,
    RelationKind, Role, RoutineText, Settings, TextContext,
};
pub use database::DatabaseStore;
pub use datum::TextSearchConfiguration;
pub use datum::{
    ARRAY_DIMENSIONS_MAX, Array, CastContext, DAY_MICROS, Encoding, Interval, JSON_DEPTH_MAX, Json, KEY_WORDS,
    NUMERIC_INTEGER_DIGITS_MAX, NUMERIC_SCALE_MAX, Numeric, Record, SECOND_MICROS, Type, TypeCategory,
    UNIX_OFFSET_MICROS, Value, calendar, can_cast, cast, common_type, date_style_setting, decode_binary,
    decode_from_client, decode_text, encode_binary, encode_for_client, encode_text, find_cast, interval,
    is_immutable_cast, name_parts, quote_identifier, split_name_list, time_zone_of_offset, time_zone_setting,
};
pub use datum::{BaseType, CompositeFields, DerivedType, EnumLabels, TypeKind, check_record_cast};
pub use error::{ErrorClass, ErrorFields, Result, SqlError, SqlState};
pub use locks::{AdvisoryLockInfo, AdvisoryLocks, LockKey, LockMode, LockScope, RowLockInfo};
pub use store::{
    DatabaseId, Direction, LockReason, Pair, RowLockStatus, RowLockStrength, Savepoint, Scan, Scratch, Store,
    StoreError, ValueCursor, ValueScan, scan_values,
};
