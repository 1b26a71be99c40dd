//! The engine's integration tests, in one binary because linking dominates the build time.

mod batches;
mod catch_up;
mod chaos;
mod common;
mod leadership;
mod learners;
mod leases;
mod limits;
mod locks;
mod log_retention;
mod regressions;
mod scripts;
mod staging;
