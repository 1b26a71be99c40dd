//! The scrub: a replica reads its whole state, compares it with the others', and mends its own.
//!
//! ```text
//!   read a slice ─► ask the voters for ─┬─ a majority has what I have ───────────────────────► next slice
//!        ▲          their fingerprints  ├─ a majority has something else ─► fetch, write ────► next slice
//!        └───────────── halve it ───────┼─ no majority, several pairs
//!                                       ├─ no majority, one pair ─► it is lost: the node stops
//!                                       └─ too few answer ─► later
//! ```
//!
//! Nothing goes through the log. A version never changes, so a replica that has applied more can still say what it held at
//! the asker's index: it leaves out later commits. For the same reason a repair can't collide with what is being applied.
//! When a file of the store is damaged, the pass writes every slice into new files, and ends by changing over to them.
//!
//! [`Scrub`] is a machine beside the node's, with a thread of its own in production; the node only carries its messages. It
//! also says when the store collects garbage, since a repair must not bring back what was swept after its slice was read.

mod machine;
mod piece;
mod report;
mod task;
#[cfg(test)]
mod tests;
mod verdict;

pub use machine::{Scrub, ScrubInput, ScrubOutput, ScrubSettings};
pub use report::{ScrubReport, ScrubStatus};
pub use task::{ScrubDone, ScrubTask, ScrubWorker};
