//! Write timeout for streams: the peer may read slowly, but must make progress.

use std::io::{Error, ErrorKind, Result};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// Stream wrapper whose writes fail if they make no progress within a timeout. Zero means no timeout.
pub struct WriteTimeout<S> {
    stream: S,
    within: Duration,
    /// Timer that runs while a write is blocked.
    waiting: Option<Pin<Box<Sleep>>>,
}

impl<S> WriteTimeout<S> {
    /// Wraps a stream whose peer must read something at least once `within` this time.
    pub fn new(stream: S, within: Duration) -> WriteTimeout<S> {
        WriteTimeout { stream, within, waiting: None }
    }

    fn check_progress<T>(&mut self, written: Poll<Result<T>>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        if written.is_ready() {
            self.waiting = None;
            return written;
        }
        if self.within.is_zero() {
            return Poll::Pending;
        }
        let within = self.within;
        let waiting = self.waiting.get_or_insert_with(|| Box::pin(tokio::time::sleep(within)));
        waiting
            .as_mut()
            .poll(cx)
            .map(|()| Err(Error::new(ErrorKind::TimedOut, "the client is not reading its responses")))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check_progress(written, cx)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.check_progress(flushed, cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.check_progress(closed, cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn write_times_out_for_stalled_reader_but_not_slow_one() {
        let (stream, mut reader) = tokio::io::duplex(8);
        let mut stream = WriteTimeout::new(stream, Duration::from_millis(50));
        stream.write_all(&[1; 8]).await.unwrap();
        let slowly = async {
            for _ in 0..100 {
                reader.read_u8().await.unwrap();
                tokio::task::yield_now().await;
            }
        };
        let (written, ()) = tokio::join!(stream.write_all(&[2; 100]), slowly);
        written.unwrap();
        assert_eq!(stream.write_all(&[3; 100]).await.unwrap_err().kind(), ErrorKind::TimedOut);
    }
}
