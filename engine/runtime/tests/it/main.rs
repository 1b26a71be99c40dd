//! Engines that talk over loopback. One program for all of them: linking is what a test program costs.

mod bad_days;
mod cluster;
mod common;
mod links;
mod scrub;
