//! Scheduled backups. The Raft leader takes them, and a new leader continues from the files at the destination.
//!
//! ```text
//!   rows        the schedule and its status, in the table system.cluster
//!   scheduler   the state machine that decides which job runs when
//!   jobs        full backup, incremental backup, and the survey of the destination with retention
//!   driver      every node's task: follows the rows and the leadership, and runs the jobs
//! ```

mod driver;
mod jobs;
mod rows;
mod scheduler;

pub use driver::run_schedule;
pub use jobs::BackupNode;
pub use rows::{Schedule, ScheduleState, request_full_backup, restart_backup_history};
pub(super) use rows::{delete_rows, next_round, read_state, set_schedule};
