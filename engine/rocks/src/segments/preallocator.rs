//! A background thread that preallocates the next segment and recycles old ones, so that commits do not wait for
//! either.

use super::file::{BLOCK_BYTES, SegmentFile, segment_path, sync_folder};
use crate::disk::file_system_bytes;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{fs, io};

/// The maximum number of old segments retained for reuse, about as many as one log truncation frees.
const RECYCLED_SEGMENTS_MAX: usize = 8;
/// Old segments are retained for reuse only while this much space is free, or else half of the file system.
const RECYCLING_FREE_BYTES_MIN: u64 = 2 << 30;
/// The interval for checking the free space while segments are retained for reuse.
const SPACE_CHECK_PERIOD: Duration = Duration::from_secs(1);
/// A new segment takes at most one part in this many of the free space.
const FREE_SPACE_ONE_IN: u64 = 16;
/// The size of the first segment. Sizes double from there, so that a small store stays small.
pub(super) const SEGMENT_BYTES_MIN: usize = 128 << 10;
/// The delay before requesting another segment after a preallocation failed.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

enum PreallocRequest {
    Prepare { number: u64, stamp: u64, size_bytes: usize },
    Retire { number: u64, is_sound: bool },
    Stop,
}

/// The writer's handle to the preallocation thread. At most one request is outstanding.
pub(super) struct Preallocator {
    orders: Sender<PreallocRequest>,
    made: Receiver<io::Result<SegmentFile>>,
    requested: bool,
    failed_at: Option<Instant>,
    thread: Option<JoinHandle<()>>,
}

impl Preallocator {
    pub(super) fn start(folder: PathBuf) -> io::Result<Self> {
        let ((orders, taken), (deliver, made)) = (channel(), channel());
        let thread =
            std::thread::Builder::new().name("log-segments".into()).spawn(move || run(&folder, taken, deliver))?;
        Ok(Preallocator { orders, made, requested: false, failed_at: None, thread: Some(thread) })
    }

    /// Requests a segment, unless a request is outstanding or recently failed.
    pub(super) fn request_segment(&mut self, number: u64, stamp: u64, size_bytes: usize) {
        if !self.requested && self.failed_at.is_none_or(|at| at.elapsed() > PAUSE_AFTER_FAILURE) {
            self.requested = self.orders.send(PreallocRequest::Prepare { number, stamp, size_bytes }).is_ok();
        }
    }

    /// Returns the requested segment if it is ready, blocking if `wait` is set. Errors are dropped: the writer
    /// continues in its current file, and hits any lasting problem there.
    pub(super) fn take_segment(&mut self, wait: bool) -> Option<SegmentFile> {
        let made = if wait && self.requested { self.made.recv().ok() } else { self.made.try_recv().ok() }?;
        self.requested = false;
        self.failed_at = made.is_err().then(Instant::now);
        made.ok()
    }

    /// Releases a segment that the log's `head` file no longer lists. It is deleted unless it `is_sound` and is recycled.
    pub(super) fn retire_segment(&self, number: u64, is_sound: bool) {
        // If the preallocation thread is gone, the retired segment's file stays until the next start finds it.
        let _ = self.orders.send(PreallocRequest::Retire { number, is_sound });
    }
}

impl Drop for Preallocator {
    fn drop(&mut self) {
        // Stopping and joining the preallocation thread fail only if it has already ended.
        let _ = self.orders.send(PreallocRequest::Stop);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn run(folder: &Path, orders: Receiver<PreallocRequest>, deliver: Sender<io::Result<SegmentFile>>) {
    let mut recycled = Vec::new();
    loop {
        let order = match recycled.is_empty() {
            true => orders.recv().map_err(RecvTimeoutError::from),
            false => orders.recv_timeout(SPACE_CHECK_PERIOD),
        };
        let (total_bytes, free_bytes) = file_system_bytes(folder).unwrap_or((u64::MAX, u64::MAX));
        match order {
            Ok(PreallocRequest::Prepare { number, stamp, size_bytes }) => {
                let affordable = (size_bytes as u64).min(free_bytes / FREE_SPACE_ONE_IN) as usize;
                let size_bytes = affordable.max(SEGMENT_BYTES_MIN).next_multiple_of(BLOCK_BYTES);
                let made = prepare_segment_file(folder, number, recycled.pop(), stamp, size_bytes);
                if made.is_err() {
                    // Delete the partial segment, since the disk may be full.
                    let _ = fs::remove_file(segment_path(folder, number));
                }
                let _ = deliver.send(made);
            }
            Ok(PreallocRequest::Retire { number, is_sound: true }) if recycled.len() < RECYCLED_SEGMENTS_MAX => {
                recycled.push(segment_path(folder, number))
            }
            Ok(PreallocRequest::Retire { number, .. }) => drop(fs::remove_file(segment_path(folder, number))),
            Err(RecvTimeoutError::Timeout) => {}
            Ok(PreallocRequest::Stop) | Err(RecvTimeoutError::Disconnected) => return,
        }
        if free_bytes < RECYCLING_FREE_BYTES_MIN.min(total_bytes / 2) {
            recycled.drain(..).for_each(|path| drop(fs::remove_file(path)));
        }
    }
}

pub(super) fn prepare_segment_file(
    folder: &Path,
    number: u64,
    old: Option<PathBuf>,
    stamp: u64,
    size_bytes: usize,
) -> io::Result<SegmentFile> {
    let path = segment_path(folder, number);
    match old {
        Some(old) => fs::rename(old, &path)?,
        // Delete a segment file left by an earlier preallocation attempt, since its durable content is unknown.
        None if path.try_exists()? => fs::remove_file(&path)?,
        None => {}
    }
    let segment = SegmentFile::preallocate(path, stamp, size_bytes)?;
    sync_folder(folder)?;
    Ok(segment)
}
