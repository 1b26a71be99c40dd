//! Carries the modification times of picked files to the pool, which tells them to receivers.

use std::collections::BTreeMap;

use rockpool_device::pool::{Caller, OpenPool};
use rockpool_peer_core::{Command, FileName, Manifest, TransferCommand};

use crate::browser::Picked;

/// The times of the files that are being offered, in nanoseconds since 1970 UTC.
#[derive(Default)]
pub(super) struct FileTimes {
    /// By hashing job and path.
    hashing: BTreeMap<u64, BTreeMap<Vec<FileName>, i64>>,
    hashed: Vec<TransferCommand>,
}

impl FileTimes {
    pub(super) fn record(&mut self, job: u64, picked: &[Picked]) {
        let times = picked.iter().filter_map(|it| {
            let modified_ns = (it.file()?.last_modified()? as i64).checked_mul(1_000_000)?;
            Some((it.path().iter().map(|name| name.as_str().into()).collect(), modified_ns))
        });
        self.hashing.insert(job, times.collect());
    }

    /// Puts a job's times into the order of its manifest, or drops them if it has failed.
    pub(super) fn finish(&mut self, job: u64, manifest: Option<&Manifest>) {
        let (Some(by_path), Some(manifest)) = (self.hashing.remove(&job), manifest) else { return };
        let times = manifest.items().iter().map(|item| by_path.get(&item.path).copied().unwrap_or_default());
        self.hashed.push(TransferCommand::SetFileTimes(manifest.root(), times.collect()));
    }

    /// Call it once the offers are made, since the pool keeps times only for content that it serves.
    pub(super) fn submit(&mut self, open: &mut OpenPool) {
        self.hashed.drain(..).for_each(|times| open.submit(Command::Transfer(times), Caller::nobody()));
    }
}
