//! Reads what is left of a Raft log, in either format.

use crate::log::read_log;
use crate::segments::salvage_segments;
use rockpool_engine::SalvagedLog;
use rockpool_proto::GroupId;
use std::path::Path;

/// Reads the intact parts of a group's Raft log in `folder`, without changing any file. A log of cluster version 1 is
/// read whole or not at all.
pub fn salvage_log(folder: &Path, group: GroupId) -> SalvagedLog {
    salvage_segments(folder, group).unwrap_or_else(|| {
        let mut log = SalvagedLog::default();
        match read_log(folder).map(|images| images.into_iter().find(|image| image.group == group)) {
            Ok(Some(image)) => {
                (log.identity, log.commit, log.last_index) =
                    (image.identity, image.hard_state.commit, image.last_index());
                log.entries = image.entries;
            }
            unread => {
                log.damage
                    .push(unread.map_or_else(|error| error.to_string(), |_| "the Raft log is missing".to_owned()));
                log.is_end_lost = true;
            }
        }
        log
    })
}
