//! Interleaved transactions on a one-node engine: databases and table locks.

mod cluster;
mod databases;
mod table_locks;
