//! Backward-compatibility tests: records a release's stored data and public interface, and checks the working tree
//! against them (`docs/internals/releases.md`).
//!
//! The same code runs a release's binaries when recording, and the working tree's when checking. It finds them beside
//! its own binary, or in `$ROCKPOOL_BIN_DIR`.
//!
//! ```text
//!   test_env  a node and devices whose JSON output is recorded
//!   fixture   stored data: written, archived, unpacked, and read back
//!   tour      runs commands, requests and routes to observe their output
//!   surface   the public interface as a list, and its comparison between releases
//! ```

pub mod fixture;
pub mod surface;
mod test_env;
#[cfg(test)]
mod tests;
mod tour;
