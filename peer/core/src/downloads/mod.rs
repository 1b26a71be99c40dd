//! The download manager: a sans-IO state machine for the life cycle of a device's downloads.
//!
//! ```text
//!   requests --> +-----------------+ -- Command, Input --> Peer, which transfers and verifies ranges
//!   answers <--- | DownloadManager | <-- its file commands and download events --
//!                +-----------------+ -- DiskAction --> the driver, which reads, writes and syncs
//! ```
//!
//! The manager owns the records, their states and the waiting requests. A download goes through these steps:
//!
//! ```text
//!   new:      save -> fetch manifest -> place -> audit -> save -> allocate -> transfer -> complete -> save -> answer
//!   resumed:  save -> audit -> fetch manifest ----------> save -> allocate -> transfer -> complete -> save -> answer
//! ```
//!
//! Each download awaits one step at a time and queues whatever would conflict with it. Its invariants are:
//!
//! * Every request is answered exactly once.
//! * A stored journal lists only synced data. It is checked against the disk and saved again before any file is
//!   allocated, so it never vouches for a file that was recreated empty.
//! * A download is reported as finished only when its files and its record are durable.
//! * Files are removed before their record, and only when no write is in flight.
//! * Files that were in the folder before the download are never deleted.

mod disk;
mod download;
mod manager;
mod manifest_fetches;
mod options;
mod outbox;
mod record;
mod request;
#[cfg(test)]
mod tests;

pub use disk::{DiskAction, FileJob, FileState, Outcome, Reused, Token};
pub use manager::{DownloadManager, LIST_PAGE_MAX, ManagerInput, Watchers};
pub use options::{Options, Replace};
pub use outbox::ManagerOutput;
pub use record::{Destination, DownloadRecord, Placement, RecordState};
pub use request::{Answer, Listing, Offer, Request, RequestError, RequestId, Status};
