//! Measures the local machine: CPU speed, memory, disk space and UDP sockets.

use std::hint::black_box;
use std::io::{self, Write};
use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use rockpool_seal::Key;

/// The number of UDP sockets needed to link to eight devices, with two WebRTC connections each, from a device with four
/// IP addresses.
pub(super) const PORTS_NEEDED: usize = 64;
const BLOCK_BYTES: usize = 64 << 10;
const BENCHMARK_DURATION: Duration = Duration::from_millis(50);

/// Measurements of the local machine. A value is `None` if the system does not report it.
#[derive(Default)]
pub(super) struct Machine {
    pub(super) hashing_mb_per_s: f64,
    pub(super) codec_mb_per_s: f64,
    pub(super) memory_bytes: Option<u64>,
    pub(super) disk_bytes: Option<u64>,
    /// The error from a test write to the home folder, if it failed.
    pub(super) disk_error: Option<String>,
    pub(super) ports: usize,
}

pub(super) fn measure(home: &Path) -> Machine {
    let (block, key) = (vec![1; BLOCK_BYTES], Key::new([0; 32]));
    let sockets = (0..PORTS_NEEDED).map_while(|_| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok());
    Machine {
        hashing_mb_per_s: mb_per_s(|| blake3::hash(black_box(&block))),
        codec_mb_per_s: mb_per_s(|| key.open(&[], &key.seal(Default::default(), &[], black_box(&block)))),
        memory_bytes: rockpool_os::machine::available_memory_bytes(),
        disk_bytes: rockpool_os::folder::free_bytes_at(home).ok(),
        disk_error: write_durably(home, &block).err().map(|error| error.to_string()),
        // Collect the sockets, so that all are open at once.
        ports: Vec::from_iter(sockets).len(),
    }
}

/// Measures throughput from the fastest of many runs over one block, which filters out other load on the machine.
fn mb_per_s<T>(work: impl Fn() -> T) -> f64 {
    let (started, mut fastest) = (Instant::now(), Duration::MAX);
    loop {
        let run = Instant::now();
        black_box(work());
        fastest = fastest.min(run.elapsed());
        if started.elapsed() > BENCHMARK_DURATION {
            return BLOCK_BYTES as f64 / 1e6 / fastest.as_secs_f64();
        }
    }
}

fn write_durably(home: &Path, block: &[u8]) -> io::Result<()> {
    let path = home.join(format!("doctor-{}", std::process::id()));
    let mut file = std::fs::File::create_new(&path)?;
    std::fs::remove_file(&path)?;
    file.write_all(block)?;
    file.sync_data()
}
