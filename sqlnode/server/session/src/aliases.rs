//! Former names of public items, retained so that existing code still compiles.

#[doc(hidden)]
pub use crate::BufferedRows as Kept;
#[doc(hidden)]
pub use crate::CurrentStatement as Run;
#[doc(hidden)]
pub use crate::FetchedRows as Fetched;
#[doc(hidden)]
pub use crate::ReportedSetting as Reported;
#[doc(hidden)]
pub use crate::RowDestination as RowsTo;
#[doc(hidden)]
pub use crate::StatementResult as Ran;
#[doc(hidden)]
pub use crate::TransactionStatus as Phase;

impl crate::SqlSession {
    #[doc(hidden)]
    pub fn at_hand(&self) -> Option<crate::CurrentStatement<'_>> {
        self.current_statement()
    }

    #[doc(hidden)]
    pub fn is_alone(&self) -> bool {
        self.is_single_statement()
    }

    #[doc(hidden)]
    pub fn is_repeated(&self) -> bool {
        self.is_retry()
    }

    #[doc(hidden)]
    pub fn stamp(&mut self) {
        self.refresh_time_and_seed();
    }
}
