//! Integration tests of the SQL engine on an in-memory store. They share one binary to save link time.

mod cancellation;
mod definitions;
mod dependencies;
mod index_lookups;
mod index_updates;
mod inverted_indexes;
mod limits;
mod memory;
mod privileges;
mod query_cost;
mod routines;
mod schema_jobs;
mod scripts;
mod sequences;
mod subqueries;
mod syntax;
mod user_types;

/// The longest sweeps run one in so many of their cases. `make test-all` runs them all.
fn stride() -> usize {
    if std::env::var_os("ROCKPOOL_ALL_CASES").is_some() { 1 } else { 7 }
}
