//! Harness for the end-to-end tests and the demo, which drive real processes as a user would.
//!
//! ```text
//!   process   a child process: log, signals, waiting for exit; killed with its test
//!   node      rockpool-node: start, join, ready, status, kill
//!   cluster   several nodes of one cluster
//!   device    rockpool: one home; commands with --json, an open pool whose events are read
//!   sql       a PostgreSQL connection with the folder's pgpass and certificate authority
//!   postgres  PostgreSQL servers with standbys, as the store of stateless nodes
//!   files     generated test files and their hashes
//!   disk      a small disk for disk-full tests
//!   preload   LD_PRELOAD libraries that change a process's disk behaviour, such as slow syncs
//!   lab       devices behind NATs or slow and lossy links, in emulated networks made of `namespace`s
//!   kills     a campaign that kills devices during transfers
//!   machine   baseline speeds of the host
//! ```
//!
//! Instead of sleeping, [`process::wait_until`] polls a condition up to a deadline and reports what it waited for. The
//! binaries are found beside the test's own (in `target`), or in `$ROCKPOOL_BIN_DIR`.

mod aliases;
pub mod cluster;
pub mod device;
pub mod disk;
pub mod files;
pub mod kills;
pub mod lab;
pub mod machine;
pub mod namespace;
pub mod node;
mod ports;
pub mod postgres;
pub mod preload;
pub mod process;
pub mod sql;
pub mod tap;

pub use cluster::Cluster;
pub use device::{Device, OpenPool};
pub use disk::SmallDisk;
pub use machine::Machine;
pub use node::Node;
pub use postgres::Postgres;
pub use process::{Process, wait_until};
