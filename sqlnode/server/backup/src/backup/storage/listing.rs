//! The result of listing a folder or a bucket's prefix.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The size of each file in bytes, by name.
    pub(crate) files: BTreeMap<String, u64>,
    pub(crate) folders: BTreeSet<String>,
}
