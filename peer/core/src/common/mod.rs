//! Definitions that several subsystems share: content hashes, durable records, time, randomness, and the validation of
//! names.

pub mod confusables;
pub(crate) mod content;
pub(crate) mod local_device;
pub mod names;
pub mod patterns;
pub mod record;
pub(crate) mod rng;
pub(crate) mod segment_set;
#[cfg(test)]
pub(crate) mod test_seeds;
pub(crate) mod time;
