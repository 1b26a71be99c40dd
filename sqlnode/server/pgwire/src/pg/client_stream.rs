//! A client's byte stream, which another task can watch for a disconnect while the connection's own task is busy with a
//! statement and reads nothing.
//!
//! The kernel reports a client's FIN even behind unread input. But if that input has filled the TCP window, the FIN
//! cannot arrive. The watcher then sends a harmless message, which a closed socket answers with a reset.

use std::io::{Error, ErrorKind, Result};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::Stream;

/// A ParameterStatus message that repeats a constant. The protocol allows one between any two messages.
const PROBE: &[u8] = b"S\0\0\0\x19server_encoding\0UTF8\0";
/// The amount of unread input from which the TCP window may be full.
const BACKLOG_BYTES: u64 = 8 * 1024;

/// A stream that a [`ClientWatch`] can also reach.
pub(super) struct Shared<S>(Arc<Mutex<S>>);

impl<S> Shared<S> {
    pub(super) fn new(stream: S) -> (Shared<S>, Weak<Mutex<S>>) {
        let shared = Arc::new(Mutex::new(stream));
        let weak = Arc::downgrade(&shared);
        (Shared(shared), weak)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Shared<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Shared<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        Pin::new(&mut *self.0.lock()).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_shutdown(cx)
    }
}

/// The protocol's stream, above TLS. Its user must flush only at the end of a message.
struct ProbedStream {
    stream: Box<dyn Stream>,
    /// True from a write until the next flush.
    in_message: bool,
    /// The rest of a probe that the stream did not take.
    unsent: &'static [u8],
    /// True if the connection has read or written since the watcher last looked.
    used: bool,
    /// Resolves when the session is ended. A write then no longer waits for a client that does not read.
    ended: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl ProbedStream {
    fn poll_probe_written(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, self.unsent))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => self.unsent = &self.unsent[written..],
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Sends a probe as far as that is possible without waiting.
    fn send_probe(&mut self) -> Result<()> {
        if self.unsent.is_empty() {
            self.unsent = PROBE;
        }
        let mut cx = Context::from_waker(Waker::noop());
        if self.poll_probe_written(&mut cx)?.is_ready() {
            let _ = Pin::new(&mut self.stream).poll_flush(&mut cx)?;
        }
        Ok(())
    }

    /// Polls a write operation, and fails it if it has to wait after the session was ended.
    fn poll_unless_ended<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut Box<dyn Stream>>, &mut Context<'_>) -> Poll<Result<T>>,
    ) -> Poll<Result<T>> {
        (self.in_message, self.used) = (true, true);
        if self.poll_probe_written(cx)?.is_ready()
            && let written @ Poll::Ready(_) = write(Pin::new(&mut self.stream), cx)
        {
            return written;
        }
        self.ended.as_mut().poll(cx).map(|()| Err(Error::new(ErrorKind::ConnectionAborted, "the session was ended")))
    }
}

impl AsyncRead for ProbedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        self.used = true;
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for ProbedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        self.poll_unless_ended(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        ready!(self.poll_unless_ended(cx, |stream, cx| stream.poll_flush(cx)))?;
        self.in_message = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.poll_unless_ended(cx, |stream, cx| stream.poll_shutdown(cx))
    }
}

/// Detects that a connection's client has gone. It does not keep the connection open.
pub(super) struct ClientWatch {
    socket: Weak<Mutex<TcpStream>>,
    stream: Weak<Mutex<ProbedStream>>,
    /// True if the last look found the socket closed.
    was_closed: bool,
}

impl ClientWatch {
    /// Wraps the `stream` that runs over `socket`. Writes to the result stop waiting once `ended` is cancelled.
    pub(super) fn wrap(
        stream: Box<dyn Stream>,
        socket: Weak<Mutex<TcpStream>>,
        ended: CancellationToken,
    ) -> (Box<dyn Stream>, ClientWatch) {
        let ended = Box::pin(ended.cancelled_owned());
        let (shared, stream) = Shared::new(ProbedStream { stream, in_message: true, unsent: &[], used: true, ended });
        (Box::new(shared), ClientWatch { socket, stream, was_closed: false })
    }

    /// Returns true if the client had already gone at the previous call. The delay lets the short statements finish
    /// that a client sends just before it closes. `busy` says that a statement is running.
    pub(super) fn has_gone(&mut self, busy: bool) -> bool {
        let closed = self.is_closed(busy);
        let was_closed = self.was_closed;
        self.was_closed |= closed;
        was_closed
    }

    fn is_closed(&self, busy: bool) -> bool {
        let (Some(socket), Some(stream)) = (self.socket.upgrade(), self.stream.upgrade()) else { return false };
        let readiness = socket.lock().ready(Interest::READABLE).now_or_never();
        if readiness.is_some_and(|readiness| readiness.map_or(true, |readiness| readiness.is_read_closed())) {
            return true;
        }
        let mut stream = stream.lock();
        let stalled = !std::mem::take(&mut stream.used) && busy && !stream.in_message;
        let has_backlog = || rustix::io::ioctl_fionread(&*socket.lock()).is_ok_and(|unread| unread >= BACKLOG_BYTES);
        stalled && has_backlog() && stream.send_probe().is_err()
    }
}
