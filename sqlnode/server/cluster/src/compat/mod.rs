//! Compatibility with data folders and cluster members of other releases.
//!
//! ```text
//!   preflight   refuses a folder of a later release before anything is written to it
//!   catalog     migrates the first release's catalog, once no member needs the old format
//! ```
//!
//! The SQL crate converts the catalog's entries; `rockpool-metadata` migrates the metadata tables afterwards.

mod catalog;
mod preflight;
#[cfg(test)]
mod tests;

pub use catalog::{Rollout, is_catalog_outdated, migrate, query_rollout_progress};
pub use preflight::check_formats;
