//! Integration tests of the node, in one binary to save link time.

mod cluster;
mod console;
mod later_formats;
mod local_snapshots;
mod moved_paths;
mod pg_protocol;
#[path = "../../../tests/e2e/src/ports.rs"]
mod ports;
mod services_grpc;
mod store;
