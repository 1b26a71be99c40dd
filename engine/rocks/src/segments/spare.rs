//! The thread that makes the next segment ready and takes old ones back, so that a commit never waits for either.

use super::file::{SegmentFile, segment_path, sync_folder};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{fs, io};

/// Old segments kept to be used again: about what is cut off the log at a time.
const RECYCLED_MAX: usize = 8;
/// How long no segment is asked for after one could not be made.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

enum Order {
    Prepare { number: u64, stamp: u64, size_bytes: usize },
    Retire(u64),
    Stop,
}

/// The writer's end of the thread. One segment is on order at most.
pub(super) struct Spares {
    orders: Sender<Order>,
    made: Receiver<io::Result<SegmentFile>>,
    on_order: bool,
    failed_at: Option<Instant>,
    thread: Option<JoinHandle<()>>,
}

impl Spares {
    pub(super) fn start(folder: PathBuf) -> io::Result<Self> {
        let ((orders, taken), (deliver, made)) = (channel(), channel());
        let thread =
            std::thread::Builder::new().name("log-segments".into()).spawn(move || run(&folder, taken, deliver))?;
        Ok(Spares { orders, made, on_order: false, failed_at: None, thread: Some(thread) })
    }

    /// Asks for a segment, unless that was done.
    pub(super) fn order(&mut self, number: u64, stamp: u64, size_bytes: usize) {
        if !self.on_order && self.failed_at.is_none_or(|at| at.elapsed() > PAUSE_AFTER_FAILURE) {
            self.on_order = self.orders.send(Order::Prepare { number, stamp, size_bytes }).is_ok();
        }
    }

    /// The segment asked for, if it is ready or, with `wait`, gets so. Why it failed is of no interest: the writer goes on in
    /// the file that it has, and meets the cause there if it lasts.
    pub(super) fn take(&mut self, wait: bool) -> Option<SegmentFile> {
        let made = if wait && self.on_order { self.made.recv().ok() } else { self.made.try_recv().ok() }?;
        self.on_order = false;
        self.failed_at = made.is_err().then(Instant::now);
        made.ok()
    }

    /// Gives back a segment that the head names no more.
    pub(super) fn retire(&self, number: u64) {
        // What is left lying is found at the next start.
        let _ = self.orders.send(Order::Retire(number));
    }
}

impl Drop for Spares {
    fn drop(&mut self) {
        // Either fails only if the thread has ended already.
        let _ = self.orders.send(Order::Stop);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn run(folder: &Path, orders: Receiver<Order>, deliver: Sender<io::Result<SegmentFile>>) {
    let mut recycled = Vec::new();
    for order in orders {
        match order {
            Order::Prepare { number, stamp, size_bytes } => {
                let path = segment_path(folder, number);
                let made = prepare(folder, &path, recycled.pop(), stamp, size_bytes);
                if made.is_err() {
                    // On a full disk, half a segment is room that others need.
                    let _ = fs::remove_file(path);
                }
                let _ = deliver.send(made);
            }
            Order::Retire(number) if recycled.len() < RECYCLED_MAX => recycled.push(segment_path(folder, number)),
            Order::Retire(number) => drop(fs::remove_file(segment_path(folder, number))),
            Order::Stop => return,
        }
    }
}

fn prepare(folder: &Path, path: &Path, old: Option<PathBuf>, stamp: u64, size_bytes: usize) -> io::Result<SegmentFile> {
    match old {
        Some(old) => fs::rename(old, path)?,
        // An earlier attempt, of which nobody knows what reached the disk.
        None if path.try_exists()? => fs::remove_file(path)?,
        None => {}
    }
    let segment = SegmentFile::prepare(path.to_owned(), stamp, size_bytes)?;
    sync_folder(folder)?;
    Ok(segment)
}
