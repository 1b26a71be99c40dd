//! Tests of schema changes that cost a catalog change or run as jobs, on an in-memory store with optimistic commits.

mod catalog_only;
mod concurrent;
mod database;
mod lifecycle;
