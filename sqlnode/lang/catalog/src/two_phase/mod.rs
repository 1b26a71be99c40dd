//! The stored state of two-phase commit, which the main database keeps for all of them.
//!
//! ```text
//!   01 38                       the list of prepared transactions
//!   01 39 <gid>                 the keys that one of them reserves
//!   01 3a <gid>                 its writes
//!   01 3b <database> <table>    written when a transaction that uses the table is prepared
//! ```

mod list;
mod reservation;

pub use list::{
    LIST_KEY, PreparedList, PreparedTransaction, Writes, decode_writes, encode_writes, guard_key, is_two_phase_key,
};
pub use reservation::{Reservation, is_postponed_write};
