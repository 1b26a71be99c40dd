//! The engine from outside, as one machine among others. One program for all of them: linking is what a test program costs.

mod bounds;
mod catching_up;
mod chaos;
mod common;
mod found;
mod leadership;
mod leases;
mod locks;
mod scripts;
