//! Reads and writes partitioned tables, and tables that others inherit from.
//!
//! A statement is planned against the table that it names, so that table's privileges and policies apply. Only the
//! steps that touch storage go on to the leaves. A row's partition follows from its values, so no plan carries it.

mod inheritance;
mod pruning;
mod routing;
mod scan;
mod write;

pub(crate) use routing::TableRow;
pub(super) use routing::{convert_row, find_leaf, leaf_for_columns, matching_position};
pub use routing::{is_within_bounds, partition_key, references_partition};
pub(super) use scan::open_partitioned_scan;
pub(super) use write::{
    check_bounds, compute_generated_of_child, move_referencing_row, route, route_update, stored_key, storing_table,
    write_updates_to_leaves,
};
