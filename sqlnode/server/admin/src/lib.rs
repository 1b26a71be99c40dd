//! What operators use: the console, administration, the doctor, CA rotation and the change feed.
//!
//! This crate is internal to `rockpool-sqlnode`. Only what that crate re-exports is stable.

pub mod administration;
pub mod console;
pub mod doctor;
pub mod feed;
pub mod hosting;
pub mod operations;
pub mod rotation;
