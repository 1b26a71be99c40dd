//! Checks that only read the repository. They depend on none of its crates, so they build in seconds.

mod architecture;
mod documents;
mod ec2;
mod features;
mod layering;
mod licences;
mod portability;
mod setup;
