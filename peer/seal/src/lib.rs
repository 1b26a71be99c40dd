//! Encryption: a pool's MLS [`Group`], sealing under a [`Key`], and sealing a key to a device.
//!
//! MLS (RFC 9420) and HPKE (RFC 9180) are `mls-rs`'s, the primitives RustCrypto's and dalek's. This crate wires them to one cipher
//! suite whose chance comes from a seed, so a machine can use them and a simulation repeats. Who may be in a group is not
//! decided here: see `rockpool-trust`.

mod group;
mod key;
mod letters;
pub mod link;
mod primitives;
mod recovery;
mod suite;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod vectors;

pub use group::{Group, GroupError, Leaf};
pub use key::{ExchangeSecret, Key, NONCE_BYTES, WRAPPED_BYTES};
pub use recovery::RecoveryKey;
