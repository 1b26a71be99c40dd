//! SQL types and values, with PostgreSQL's names, formats, ordering and casts.
//!
//! ```text
//!   ty         Type: the closed list of types with their modifiers, OIDs and names
//!   value      Value: one datum and its total order
//!   numeric    exact decimals          json          the jsonb tree
//!   calendar   dates, times, zones     datetime      parsing dates and times
//!   interval   parsing intervals       time_tokens   the tokenizer for both
//!   text       the text format         binary        the binary wire format
//!   json_text  json as text            date_style    the `DateStyle` setting
//!   encoding   character encodings     wire          either format, in the client's encoding
//!   bits       bit strings             network       inet and cidr
//!   derived    enums, domains, composite types and ranges; `derived_*` have their formats and casts
//!   zoned_time timetz                  json_path     jsonpath
//!   base       macaddr, money, pg_lsn, point and regrole
//!   text_search   tsvector, tsquery and the text search configurations
//!   cast       casts: which exist, where they are allowed, and their evaluation
//! ```
//!
//! The text and binary formats match PostgreSQL 15 exactly.

mod array_text;
pub(crate) mod base;
mod binary;
pub(crate) mod bits;
pub mod calendar;
mod cast;
mod date_style;
mod datetime;
mod derived;
mod derived_binary;
mod derived_cast;
mod derived_text;
mod encoding;
mod enum_labels;
pub(crate) mod expansion;
pub mod interval;
mod interval_fields;
mod interval_style;
pub(crate) mod json;
pub(crate) mod json_path;
pub(crate) mod json_text;
mod names;
pub(crate) mod network;
mod numeric;
pub(crate) mod range;
pub(crate) mod size_limits;
pub(crate) mod text;
pub(crate) mod text_search;
mod time_tokens;
pub(crate) mod time_zone;
mod ty;
mod value;
mod wire;
pub(crate) mod zoned_time;

pub use array_text::ARRAY_DIMENSIONS_MAX;
pub use base::BaseType;
pub use binary::{decode_binary, encode_binary};
pub use calendar::{DAY_MICROS, SECOND_MICROS, UNIX_OFFSET_MICROS};
pub use cast::{CastContext, can_cast, cast, common_type, find_cast, is_immutable_cast};
pub use date_style::date_style_setting;
pub use derived::{CompositeFields, DerivedType, TypeKind};
pub use derived_cast::check_record_cast;
pub use encoding::Encoding;
pub use enum_labels::EnumLabels;
pub use json::{JSON_DEPTH_MAX, Json};
pub use names::{KEY_WORDS, name_parts, quote_identifier, split_name_list};
pub use numeric::{NUMERIC_INTEGER_DIGITS_MAX, NUMERIC_SCALE_MAX, Numeric};
pub use text::{decode_text, encode_text};
pub use text_search::configuration::TextSearchConfiguration;
pub use time_zone::{time_zone_of_offset, time_zone_setting};
pub use ty::{Type, TypeCategory};
pub use value::{Array, Interval, Record, Value};
pub use wire::{decode_from_client, encode_for_client};
