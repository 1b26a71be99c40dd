//! Former names of public items, retained so that existing code still compiles.

use crate::Prepared;

#[doc(hidden)]
pub use crate::{
    FetchDirection as Leap, MemoryBudget as Memory, MemoryReservation as HeldMemory, SequenceBlock as Allotment,
    SequenceRequest as Wanted, SequenceValues as Numbers, TableAccess as Touched, clear_deferred as forget_deferred,
    count_session_output as count_remarks, parse_with_budget as parse_within, replan_if_stale as refreshed,
    reserve_sequence_values as allot, truncate_session_output as forget_remarks,
};
#[doc(hidden)]
pub use rockpool_types::{Class, LockRow};

impl Prepared {
    #[doc(hidden)]
    pub fn names_locks(&self) -> bool {
        self.has_locking_clause()
    }
}
