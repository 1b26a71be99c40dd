//! The `rockpool-node` binary. All its logic is in the library.

use std::ffi::c_int;
use std::io::Write;
use std::process::ExitCode;

use rockpool_budget::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator<mimalloc::MiMalloc> = CountingAllocator(mimalloc::MiMalloc);

unsafe extern "C" {
    safe fn _exit(status: c_int) -> !;
}

fn main() {
    let code = rockpool_sqlnode::cli::run_with_commit(rockpool_commit::commit!());
    let status = (0..=u8::MAX).find(|status| ExitCode::from(*status) == code).unwrap_or(1);
    let _ = std::io::stdout().flush();
    // After a failure or a second signal, other threads may still be inside RocksDB. A normal exit would run its static
    // destructors, and those threads would then abort the process.
    _exit(status.into())
}
