//! The planner and executor on a one-node engine in memory. Plans are judged by how much they read from its store.

mod database;
mod index_order;
mod plans;
mod random_joins;
mod routines;
mod scans;
mod spilling;
mod statistics;
mod tpch;
#[path = "../../../../../bench/src/analytics/tpch_queries.rs"]
mod tpch_queries;
