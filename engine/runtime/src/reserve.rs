//! Measures the free disk space and sizes the reserve file, as [`SpacePolicy`] directs.

use crate::clock;
use crate::error::EngineError;
use crate::folder::{LOG_SUBFOLDER, STATE_SUBFOLDER, size_bytes};
use crate::outage::DiskOutage;
use parking_lot::Mutex;
use rockpool_engine::{DiskUsage, SpacePolicy};
use rockpool_rocks::file_system_bytes;
use rustix::fs::{FallocateFlags, fallocate};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The name of the reserve file in the engine's folder. Its content is never read.
const RESERVE_FILE: &str = "reserve";
/// The interval between measurements, which is shorter while less than `AMPLE_BYTES` are free.
const MEASURE_PERIOD: Duration = Duration::from_secs(1);
const MEASURE_PERIOD_SHORT: Duration = Duration::from_millis(100);
const AMPLE_BYTES: u64 = 4 << 30;
/// Adding up the sizes of the stores' files may take one part in this many of the time.
const SIZING_ONE_IN: u32 = 100;

/// The state of the file system that holds the engine's folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskSpace {
    /// True while the node has released its reserve, and accepts only commits that free space.
    pub full: bool,
    /// The size of the reserve that the node holds.
    pub reserve_bytes: u64,
    /// The free space besides the reserve.
    pub free_bytes: u64,
}

/// The space policy and its latest results, shared by the engine's threads and callers.
pub(crate) struct SharedSpace {
    folder: PathBuf,
    pub(crate) policy: Mutex<SpacePolicy>,
    pub(crate) status: Mutex<DiskSpace>,
    /// The space that the Raft log may take.
    pub(crate) log_bytes: AtomicU64,
}

impl SharedSpace {
    pub(crate) fn full_error(&self) -> EngineError {
        let [log, state] = [LOG_SUBFOLDER, STATE_SUBFOLDER].map(|store| self.folder.join(store));
        let why = format!(
            "the disk is full, the Raft log in {} and the state in {} can't grow. Drop or truncate tables, delete rows, or \
             make room, and the node goes on by itself; nothing that was acknowledged is lost",
            log.display(),
            state.display()
        );
        EngineError::Disk { full: true, why: why.into() }
    }

    pub(crate) fn too_large_error(&self, bytes: u64) -> EngineError {
        let why = format!(
            "the disk is too full for a transaction of {bytes} bytes in {}. Write or delete fewer rows at a time, drop or \
             truncate tables, or make room",
            self.folder.display()
        );
        EngineError::Disk { full: true, why: why.into() }
    }
}

/// The state of the thread that measures the disk.
pub(crate) struct SpaceMonitor {
    pub(crate) shared: Arc<SharedSpace>,
    usage: DiskUsage,
    next_sizing: Instant,
    /// False once the file system has refused to allocate a reserve for a reason other than space.
    can_reserve: bool,
}

impl SpaceMonitor {
    /// Takes the first measurement.
    pub(crate) fn start(folder: &Path) -> SpaceMonitor {
        let (policy, status) = (Mutex::default(), Mutex::default());
        let shared = Arc::new(SharedSpace { folder: folder.to_owned(), policy, status, log_bytes: AtomicU64::new(0) });
        let mut monitor =
            SpaceMonitor { shared, usage: DiskUsage::default(), next_sizing: Instant::now(), can_reserve: true };
        monitor.update();
        monitor
    }

    /// Measures periodically until the engine stops.
    pub(crate) fn run(mut self, outage: &DiskOutage) {
        let period = |free_bytes| if free_bytes < AMPLE_BYTES { MEASURE_PERIOD_SHORT } else { MEASURE_PERIOD };
        while outage.sleep_unless_stopping(period(self.usage.free_bytes)) {
            if let Some(EngineError::Disk { full: true, .. }) = outage.cause() {
                self.shared.policy.lock().on_no_space(clock::now().time);
            }
            self.update();
        }
    }

    fn measure(&mut self) {
        let (folder, usage, begun) = (&self.shared.folder, &mut self.usage, Instant::now());
        if self.next_sizing <= begun {
            usage.log_bytes = size_bytes(&[folder.join(LOG_SUBFOLDER)]);
            usage.store_bytes = usage.log_bytes + size_bytes(&[folder.join(STATE_SUBFOLDER)]);
            self.next_sizing = begun + begun.elapsed() * SIZING_ONE_IN;
        }
        // A file system that reports no size counts as large. Failed writes still show when it is full.
        (usage.total_bytes, usage.free_bytes) = file_system_bytes(folder).unwrap_or((AMPLE_BYTES, AMPLE_BYTES));
        usage.reserve_bytes = reserve_bytes(folder);
    }

    fn update(&mut self) {
        self.measure();
        let (shared, now) = (&*self.shared, clock::now().time);
        let plan = shared.policy.lock().plan(now, self.usage);
        shared.log_bytes.store(plan.log_bytes, Ordering::Relaxed);
        let wanted = if self.can_reserve { plan.reserve_bytes } else { 0 };
        if wanted != self.usage.reserve_bytes
            && let Err(error) = resize_reserve(&shared.folder, wanted)
        {
            if is_out_of_space(&error) {
                shared.policy.lock().on_no_space(now);
            } else if std::mem::take(&mut self.can_reserve) {
                tracing::warn!(%error, "no disk space can be reserved; other programs can leave this node without any");
            }
            // A failed allocation may have taken all the space that was left.
            let _ = resize_reserve(&shared.folder, 0);
        }
        let (full, reserve_bytes) = (shared.policy.lock().is_full(), reserve_bytes(&shared.folder));
        let free_bytes = (self.usage.free_bytes.saturating_add(self.usage.reserve_bytes)).saturating_sub(reserve_bytes);
        match (std::mem::replace(&mut *shared.status.lock(), DiskSpace { full, reserve_bytes, free_bytes }).full, full)
        {
            (false, true) => {
                tracing::error!(cause = %shared.full_error(), "writes have stopped, and the reserve is released")
            }
            (true, false) => tracing::info!(reserve_bytes, "the disk has room again, and the reserve is restored"),
            _ => {}
        }
    }
}

/// Deletes the reserve in a stopped engine's folder if its disk is full, so that a start can write its files.
pub fn release_reserve_if_full(folder: &Path) {
    if file_system_bytes(folder).is_some_and(|(_, free_bytes)| free_bytes < reserve_bytes(folder) / 2) {
        // If this fails, the next write reports the full disk.
        let _ = resize_reserve(folder, 0);
    }
}

/// Returns the space that deleting the reserve would free. A copy of the file may be sparse.
fn reserve_bytes(folder: &Path) -> u64 {
    folder.join(RESERVE_FILE).metadata().map_or(0, |file| file.len().min(file.blocks() * 512))
}

/// Allocates the reserve without writing to it, which takes no time on common file systems.
fn resize_reserve(folder: &Path, bytes: u64) -> io::Result<()> {
    let path = folder.join(RESERVE_FILE);
    if bytes == 0 {
        return fs::remove_file(path);
    }
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
    file.set_len(bytes)
}

fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}
