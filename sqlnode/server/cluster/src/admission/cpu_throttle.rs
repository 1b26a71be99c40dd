//! CPU throttling for unauthenticated connections.
//!
//! Handshakes, pings and refused calls are cheap for a client and expensive for the node. Instead of limiting each
//! kind, all work for an unauthenticated connection is measured in CPU time and charged to a shared throttle. Once the
//! throttle's share is used up, its connections take turns:
//!
//! ```text
//!   woken ──> waits for its turn ──> one short step ──> the throttle is charged
//!   presents a token, password or certificate ──> its charges are refunded, and it never waits again
//! ```
//!
//! So a thousand legitimate devices that reconnect at once cost the throttle nothing in the end.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The connections that share a throttle may together use the machine's total CPU time divided by this.
const CPU_SHARE_DIVISOR: u32 = 32;
/// Burst allowance: for how long a throttle can accumulate unused CPU budget. This is half a second of each CPU, for the
/// handshakes of a failed node's devices, which are all charged before the first is refunded.
const BURST_ALLOWANCE: Duration = Duration::from_secs(16);
/// Maximum bytes read from an unauthenticated connection each time the throttle lets it run.
const READ_BYTES_PER_STEP: usize = 512;

/// A CPU time budget shared by one listener's unauthenticated connections, either from trusted addresses or from all
/// others.
pub(super) struct CpuThrottle {
    /// The factor from CPU time to wall-clock time: each second of CPU time uses up this many seconds of the throttle's
    /// budget.
    stretch: u32,
    used_until: Mutex<Instant>,
    /// Lets throttled connections run in turn, in FIFO order.
    turn: tokio::sync::Mutex<()>,
}

impl CpuThrottle {
    pub(super) fn new() -> Arc<CpuThrottle> {
        let cpus = std::thread::available_parallelism().map_or(1, |count| count.get() as u32);
        let stretch = (CPU_SHARE_DIVISOR / cpus).max(1);
        Arc::new(CpuThrottle { stretch, used_until: Mutex::new(Instant::now()), turn: Default::default() })
    }

    fn charge(&self, now: Instant, time: Duration) {
        let mut used_until = self.used_until.lock();
        *used_until = now.max(*used_until) + time * self.stretch;
    }

    fn refund(&self, time: Duration) {
        let mut used_until = self.used_until.lock();
        *used_until = used_until.checked_sub(time * self.stretch).unwrap_or(*used_until);
    }

    /// Returns how long the next throttled connection must wait before it runs.
    fn required_delay(&self, now: Instant) -> Duration {
        self.used_until.lock().saturating_duration_since(now + BURST_ALLOWANCE)
    }
}

/// The CPU time that one connection has been charged by its throttle.
pub struct CpuAccount {
    throttle: Arc<CpuThrottle>,
    charged_ns: AtomicU64,
    authenticated: AtomicBool,
}

impl CpuAccount {
    pub(super) fn new(throttle: &Arc<CpuThrottle>) -> Arc<CpuAccount> {
        Arc::new(CpuAccount {
            throttle: Arc::clone(throttle),
            charged_ns: AtomicU64::new(0),
            authenticated: AtomicBool::new(false),
        })
    }

    /// Returns whether the connection has authenticated.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.authenticated.load(Ordering::Relaxed)
    }

    pub(super) fn mark_authenticated(&self) {
        self.authenticated.store(true, Ordering::Relaxed);
        self.throttle.refund(Duration::from_nanos(self.charged_ns.swap(0, Ordering::Relaxed)));
    }

    /// Runs `work` one poll at a time, waiting for this connection's turn before each until it has authenticated.
    pub async fn run_throttled<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(self.run_charging_cpu(work));
        while !self.is_authenticated() {
            let turn = self.throttle.turn.lock().await;
            let wait = self.throttle.required_delay(Instant::now());
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            if let Poll::Ready(output) = futures::poll!(&mut work) {
                return output;
            }
            drop(turn);
            // Yield until `work` wakes this task.
            futures::pending!();
        }
        work.await
    }

    /// Runs `work` without waiting for turns, but charges its CPU time. Used for tasks that a throttled task has
    /// spawned.
    pub(crate) async fn run_charging_cpu<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|cx| {
            if self.is_authenticated() {
                return work.as_mut().poll(cx);
            }
            let before = thread_cpu_time();
            let step = work.as_mut().poll(cx);
            let took = thread_cpu_time().saturating_sub(before);
            if !self.is_authenticated() {
                self.charged_ns.fetch_add(took.as_nanos() as u64, Ordering::Relaxed);
                self.throttle.charge(Instant::now(), took);
            }
            step
        })
        .await
    }
}

/// Returns this thread's CPU time. Wall-clock time would charge a client for a busy machine.
pub fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Stream wrapper that reads only a few bytes at a time until the client has authenticated, so that each of the
/// connection's turns under the CPU throttle is short.
pub(crate) struct ChunkedReader<S> {
    stream: S,
    account: Arc<CpuAccount>,
    left_bytes: usize,
}

impl<S> ChunkedReader<S> {
    pub(crate) fn new(stream: S, account: &Arc<CpuAccount>) -> ChunkedReader<S> {
        ChunkedReader { stream, account: Arc::clone(account), left_bytes: READ_BYTES_PER_STEP }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ChunkedReader<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.account.is_authenticated() {
            return Pin::new(&mut self.stream).poll_read(cx, buffer);
        }
        if self.left_bytes == 0 {
            self.left_bytes = READ_BYTES_PER_STEP;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(self.left_bytes.min(buffer.remaining())));
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
        let read = part.filled().len();
        buffer.advance(read);
        self.left_bytes -= read;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ChunkedReader<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn throttles_unauthenticated_clients_and_refunds_on_authentication() {
        // With this `stretch`, one millisecond of CPU time uses up the throttle's budget for hours.
        let used_until = Mutex::new(Instant::now());
        let throttle = Arc::new(CpuThrottle { stretch: 10_000_000, used_until, turn: Default::default() });
        let [busy, known, next] = [(); 3].map(|()| CpuAccount::new(&throttle));
        known.mark_authenticated();
        busy.run_throttled(async {
            let began = thread_cpu_time();
            while thread_cpu_time() < began + Duration::from_millis(1) {}
        })
        .await;
        assert_eq!([&next, &known].map(|account| account.run_throttled(async {}).now_or_never()), [None, Some(())]);
        busy.mark_authenticated();
        assert_eq!(next.run_throttled(async {}).now_or_never(), Some(()));
    }

    #[tokio::test]
    async fn unauthenticated_stream_is_read_in_small_chunks() {
        let (sent, account) = (vec![7; 10 * READ_BYTES_PER_STEP], CpuAccount::new(&CpuThrottle::new()));
        let (mut stream, mut read) = (ChunkedReader::new(&sent[..], &account), Vec::new());
        assert!(stream.read_to_end(&mut read).now_or_never().is_none());
        assert_eq!(read.len(), READ_BYTES_PER_STEP);
        account.mark_authenticated();
        assert!(stream.read_to_end(&mut read).now_or_never().is_some() && read == sent);
    }
}
