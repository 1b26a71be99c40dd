//! A share of the processors for those who have not shown who they are.
//!
//! Handshakes, pings and calls that are refused cost a stranger little and the node much. Instead of a limit for each kind, all
//! work for such a connection is measured in processor time. When its lane has used up its share, the connections take turns:
//!
//! ```text
//!   woken ──> waits for its turn ──> one short step ──> the lane is charged
//!   shows a token, password or certificate ──> the lane gets back what it was charged, and it never waits again
//! ```
//!
//! So a thousand honest devices that come back at once cost their lane nothing in the end.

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

/// A lane has one part in so many of the machine's processors.
const SHARE_DIVISOR: u32 = 32;
/// For how long a lane can save up its share.
const SAVED_MAX: Duration = Duration::from_millis(500);
/// Bytes of a stranger that are looked at in one step.
const STEP_BYTES: usize = 512;

/// The share of one lane of one listener.
pub(super) struct Meter {
    /// For how much time each unit of processor time uses up the share.
    stretch: u32,
    used_until: Mutex<Instant>,
    /// First come, first served.
    turn: tokio::sync::Mutex<()>,
}

impl Meter {
    pub(super) fn new() -> Arc<Meter> {
        let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u32);
        let stretch = (SHARE_DIVISOR / processors).max(1);
        Arc::new(Meter { stretch, used_until: Mutex::new(Instant::now()), turn: Default::default() })
    }

    fn charge(&self, now: Instant, time: Duration) {
        let mut used_until = self.used_until.lock();
        *used_until = now.max(*used_until) + time * self.stretch;
    }

    fn refund(&self, time: Duration) {
        let mut used_until = self.used_until.lock();
        *used_until = used_until.checked_sub(time * self.stretch).unwrap_or(*used_until);
    }

    /// How long the next step has to wait.
    fn wait(&self, now: Instant) -> Duration {
        self.used_until.lock().saturating_duration_since(now + SAVED_MAX)
    }
}

/// What one connection has cost its lane.
pub(crate) struct Tab {
    meter: Arc<Meter>,
    charged_ns: AtomicU64,
    proven: AtomicBool,
}

impl Tab {
    pub(super) fn new(meter: &Arc<Meter>) -> Arc<Tab> {
        Arc::new(Tab { meter: Arc::clone(meter), charged_ns: AtomicU64::new(0), proven: AtomicBool::new(false) })
    }

    /// Whether the connection has shown whose it is.
    pub(crate) fn is_proven(&self) -> bool {
        self.proven.load(Ordering::Relaxed)
    }

    pub(super) fn prove(&self) {
        self.proven.store(true, Ordering::Relaxed);
        self.meter.refund(Duration::from_nanos(self.charged_ns.swap(0, Ordering::Relaxed)));
    }

    /// Does `work` in steps, each when it is this connection's turn.
    pub(crate) async fn paced<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(self.charged(work));
        while !self.is_proven() {
            let turn = self.meter.turn.lock().await;
            let wait = self.meter.wait(Instant::now());
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            if let Poll::Ready(output) = futures::poll!(&mut work) {
                return output;
            }
            drop(turn);
            // Until `work` wakes this task.
            futures::pending!();
        }
        work.await
    }

    /// Does `work` at once, at the lane's cost: for tasks that a paced one has started.
    pub(crate) async fn charged<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|cx| {
            if self.is_proven() {
                return work.as_mut().poll(cx);
            }
            let before = thread_time();
            let step = work.as_mut().poll(cx);
            let took = thread_time().saturating_sub(before);
            if !self.is_proven() {
                self.charged_ns.fetch_add(took.as_nanos() as u64, Ordering::Relaxed);
                self.meter.charge(Instant::now(), took);
            }
            step
        })
        .await
    }
}

/// Processor time, not the wall clock's: a stranger is not charged for a machine that is busy.
pub(crate) fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// A stream that keeps steps short: as long as nobody knows whose it is, a few bytes of it are read in each.
pub(crate) struct Stepwise<S> {
    stream: S,
    tab: Arc<Tab>,
    left_bytes: usize,
}

impl<S> Stepwise<S> {
    pub(crate) fn new(stream: S, tab: &Arc<Tab>) -> Stepwise<S> {
        Stepwise { stream, tab: Arc::clone(tab), left_bytes: STEP_BYTES }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Stepwise<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.tab.is_proven() {
            return Pin::new(&mut self.stream).poll_read(cx, buffer);
        }
        if self.left_bytes == 0 {
            self.left_bytes = STEP_BYTES;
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

impl<S: AsyncWrite + Unpin> AsyncWrite for Stepwise<S> {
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
    async fn strangers_wait_when_their_share_is_used_up_and_who_is_known_costs_them_nothing() {
        // A millisecond is the share of some hours.
        let used_until = Mutex::new(Instant::now());
        let meter = Arc::new(Meter { stretch: 10_000_000, used_until, turn: Default::default() });
        let [busy, known, next] = [(); 3].map(|()| Tab::new(&meter));
        known.prove();
        busy.paced(async {
            let began = thread_time();
            while thread_time() < began + Duration::from_millis(1) {}
        })
        .await;
        assert_eq!([&next, &known].map(|tab| tab.paced(async {}).now_or_never()), [None, Some(())]);
        busy.prove();
        assert_eq!(next.paced(async {}).now_or_never(), Some(()));
    }

    #[tokio::test]
    async fn a_stranger_is_read_a_step_at_a_time() {
        let (said, tab) = (vec![7; 10 * STEP_BYTES], Tab::new(&Meter::new()));
        let (mut stream, mut read) = (Stepwise::new(&said[..], &tab), Vec::new());
        assert!(stream.read_to_end(&mut read).now_or_never().is_none());
        assert_eq!(read.len(), STEP_BYTES);
        tab.prove();
        assert!(stream.read_to_end(&mut read).now_or_never().is_some() && read == said);
    }
}
