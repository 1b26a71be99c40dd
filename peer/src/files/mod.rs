//! File I/O on worker threads: reads offered files and writes downloads.
//!
//! ```text
//!   walk      paths -> files to offer            sources       reading ranges of offered files
//!   hash      files -> hash trees                receive       .part files, fsync, rename
//!   spool     uploaded bytes -> files            destination   a download's folder and safety options
//!   probe     the file system's naming rules     layout        local names for an offer's files
//!   filter    excluded and ignored files         trash         replaced and removed files
//! ```
//!
//! `Workers` executes the core's file commands. Reads and writes run concurrently on a few threads, in any order.
//! Renames and syncs run in order on one other thread, so that an fsync never stalls the network. The core limits the
//! work in flight, and every command is answered exactly once.

mod destination;
mod error;
mod filter;
mod hash;
mod layout;
mod modes;
mod probe;
mod receive;
mod sources;
mod spool;
mod trash;
mod walk;
mod walk_error;

use std::sync::Arc;
use std::sync::mpsc;
use std::thread;

use parking_lot::Mutex;

#[doc(hidden)]
pub use crate::aliases::files::*;
pub use destination::Destination;
pub use error::DiskError;
pub(crate) use filter::Filter;
pub use hash::{HashProgress, HashedFile, OutboardFolder, RootCache, hash_file, hash_files};
pub use layout::RenameReason;
pub use receive::{Download, ItemDiskState};
pub(crate) use sources::FileCheck;
pub use sources::{Source, SourceFile, Sources};
pub use spool::Spool;
pub(crate) use trash::{Trash, TrashBatch, TrashItem, TrashKind, remove_tree};
pub use walk::{FileStamp, Walk, WalkEntry, walk};
pub(crate) use walk::{open_regular, walk_filtered};
pub use walk_error::WalkError;

/// The name prefix of a file that is still being received.
const PARTIAL_FILE_PREFIX: &str = ".rockpool-";
/// The name suffix of a file that is still being received.
const PARTIAL_FILE_SUFFIX: &str = ".part";

/// Number of threads that read, hash and write. Two saturate disk and network; more only compete with the network
/// thread.
const WORKER_THREADS: usize = 2;
/// The nice value of the file worker threads. They can yield, because they run megabytes ahead of the network thread,
/// which has only one flow-control window of slack.
const WORKERS_NICENESS: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

/// Threads for blocking file work. Dropping this waits for all queued jobs.
#[derive(Debug)]
pub struct Workers {
    quick: Option<mpsc::Sender<Job>>,
    ordered: Option<mpsc::Sender<Job>>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl Workers {
    pub fn start() -> std::io::Result<Workers> {
        let (quick, quick_jobs) = mpsc::channel();
        let (ordered, ordered_jobs) = mpsc::channel();
        let quick_jobs = Arc::new(Mutex::new(quick_jobs));
        let mut threads = Vec::with_capacity(WORKER_THREADS + 1);
        for number in 0..WORKER_THREADS {
            threads.push(spawn_worker(format!("rockpool-file{number}"), WORKERS_NICENESS, quick_jobs.clone())?);
        }
        threads.push(spawn_worker("rockpool-disk".into(), 0, Arc::new(Mutex::new(ordered_jobs)))?);
        Ok(Workers { quick: Some(quick), ordered: Some(ordered), threads })
    }

    /// Returns workers without threads, which run each job at once.
    pub(crate) fn inline() -> Workers {
        Workers { quick: None, ordered: None, threads: Vec::new() }
    }

    /// Runs a job that may take minutes on a thread of its own.
    pub(crate) fn apart(
        &self,
        name: &str,
        job: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<Option<thread::JoinHandle<()>>> {
        if self.threads.is_empty() {
            job();
            return Ok(None);
        }
        thread::Builder::new().name(name.into()).spawn(job).map(Some)
    }

    /// Runs a job on any of the parallel workers, in no particular order.
    pub fn quick(&self, job: impl FnOnce() + Send + 'static) {
        submit(self.quick.as_ref(), Box::new(job));
    }

    /// Runs a job on the ordered thread, after all jobs submitted there before it.
    pub fn in_order(&self, job: impl FnOnce() + Send + 'static) {
        submit(self.ordered.as_ref(), Box::new(job));
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        (self.quick, self.ordered) = (None, None);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

fn submit(queue: Option<&mpsc::Sender<Job>>, job: Job) {
    match queue {
        Some(queue) => drop(queue.send(job)),
        None => job(),
    }
}

fn spawn_worker(
    name: String,
    niceness: i32,
    jobs: Arc<Mutex<mpsc::Receiver<Job>>>,
) -> std::io::Result<thread::JoinHandle<()>> {
    thread::Builder::new().name(name).spawn(move || {
        rockpool_os::process::lower_thread_priority(niceness);
        loop {
            // A worker holds the job queue's lock while it waits for the next job, and the other workers wait for the
            // lock.
            let job = jobs.lock().recv();
            match job {
                Ok(job) => job(),
                Err(mpsc::RecvError) => return,
            }
        }
    })
}
