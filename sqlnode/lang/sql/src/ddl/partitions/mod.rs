//! Schema changes of partitioned tables.
//!
//! ```text
//!   define    PARTITION BY and PARTITION OF, with their keys and bounds
//!   attach    ATTACH PARTITION and DETACH PARTITION
//!   alter     which changes a member of a tree allows, and how they reach its partitions
//!   inherit   gives a partition the columns, indexes and constraints of its parent
//! ```

mod alter;
mod attach;
mod define;
mod inherit;

use std::collections::BTreeMap;

use rockpool_catalog::Table;

use super::fail;

/// The new definitions of the partitions that a statement has changed so far, by OID.
type Changed = BTreeMap<u32, Table>;
