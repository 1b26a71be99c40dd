//! RocksDB behind the two contracts. One program for all of them: linking is what a test program costs.

mod crash;
mod garbage;
mod point;
mod random;
mod scripts;
mod segments;
