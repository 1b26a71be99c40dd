//! [`RangeJob`]: work that the peer hands to its driver's worker threads.

use super::input::Input;
use crate::transfer::work::{RangeWork, read_partial, read_relayed, verify};
use crate::transfer::{Root, Ticket};

/// Reading, hashing or copying for another device: serving an unfinished download, or relaying. The driver runs the job
/// on a worker thread, and gives the peer the resulting input.
#[derive(Debug)]
pub struct RangeJob {
    ticket: Ticket,
    work: RangeWork,
}

impl RangeJob {
    pub(crate) fn new(ticket: Ticket, work: RangeWork) -> RangeJob {
        RangeJob { ticket, work }
    }

    /// Returns the manifest root of the download whose files the job reads, or `None` if it reads no file.
    pub fn download(&self) -> Option<Root> {
        match &self.work {
            RangeWork::ReadPartial(range, _) => Some(range.manifest_root),
            RangeWork::ReadRelayed(..) | RangeWork::Verify(_) => None,
        }
    }

    /// Does the work. `read_at` fills a buffer from an offset in one of the download's files, which it names by its
    /// index in the manifest. The job verifies what it reads.
    pub fn run(self, read_at: impl FnMut(u32, u64, &mut [u8]) -> Result<(), String>) -> Input {
        match self.work {
            RangeWork::ReadPartial(range, siblings) => {
                Input::RangeRead(self.ticket, read_partial(&range, &siblings, read_at))
            }
            RangeWork::ReadRelayed(range, pieces) => Input::RangeRead(self.ticket, read_relayed(&range, &pieces)),
            RangeWork::Verify(pieces) => Input::RangeStored(self.ticket, verify(&pieces)),
        }
    }
}
