//! One TLS connection to another node, read and written without ever waiting.
//!
//! There is no window but TCP's, which the system sizes by the path. What the system has not sent yet is kept short instead,
//! so that the order of the classes is decided here and not by a full buffer.

use super::frames::{Decoder, Encoder, PING};
use bytes::Bytes;
use mio::net::TcpStream;
use rockpool_engine::{Class, NodeId, Time};
use std::io::{self, BufRead, ErrorKind, Read, Write};

/// Bytes of one read or write.
pub(super) const BUFFER_BYTES: usize = 64 << 10;
/// Reads of one link in one turn.
const READS_MAX: usize = 32;
/// Bytes that may wait unsent in the system's buffer.
const UNSENT_BYTES_MAX: u32 = 128 << 10;
/// After so long without anything to say, a link says that it lives,
const PING_US: u64 = 1_000_000;
/// and one of which nothing was heard for so long is given up.
const SILENCE_US_MAX: u64 = 4_000_000;

pub(crate) struct Link {
    pub(super) node: NodeId,
    pub(super) socket: TcpStream,
    tls: rustls::Connection,
    encoder: Encoder,
    decoder: Decoder,
    /// The system tells of changes only: these hold until a call finds otherwise.
    readable: bool,
    writable: bool,
    closing: bool,
    heard: Time,
    next_ping: Time,
}

impl Link {
    /// Takes over a connection whose handshake is done.
    pub(super) fn new(node: NodeId, socket: tokio::net::TcpStream, mut tls: rustls::Connection) -> io::Result<Link> {
        let socket = socket.into_std()?;
        socket.set_nodelay(true)?;
        // Where the system does not know it, urgent messages wait longer behind a snapshot.
        let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
        // It is given one buffer at a time.
        tls.set_buffer_limit(None);
        let now = crate::clock::now().time;
        Ok(Link {
            node,
            socket: TcpStream::from_std(socket),
            tls,
            encoder: Encoder::default(),
            decoder: Decoder::default(),
            readable: true,
            writable: true,
            closing: false,
            heard: now,
            next_ping: now,
        })
    }

    pub(super) fn ready(&mut self, event: &mio::event::Event) {
        self.closing |= event.is_read_closed() || event.is_error();
        self.readable |= event.is_readable() || self.closing;
        self.writable |= event.is_writable();
    }

    /// Whether there may be more to read.
    pub(super) fn is_readable(&self) -> bool {
        self.readable
    }

    /// Hands what has arrived to `deliver`.
    pub(super) fn read(&mut self, now: Time, buffer: &mut [u8], mut deliver: impl FnMut(Bytes)) -> io::Result<()> {
        // It may be this process that stood still.
        self.readable |= now.since_us(self.heard) > SILENCE_US_MAX;
        for _ in 0..READS_MAX {
            if !self.readable {
                break;
            }
            let length = match self.socket.read(buffer) {
                Ok(0) => return Err(io::Error::other("the other side closed the connection")),
                Ok(length) => length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
                Err(error) => return Err(error),
            };
            // A short read has emptied the socket; only the end of the stream hides behind one.
            self.readable = length == buffer.len() || (self.closing && length > 0);
            if length > 0 {
                self.heard = now;
            }
            self.decrypt(&buffer[..length])?;
            while let Some(message) = self.decoder.next().map_err(io::Error::other)? {
                deliver(message);
            }
        }
        match now.since_us(self.heard) > SILENCE_US_MAX {
            true => Err(io::Error::other("nothing was heard for seconds")),
            false => Ok(()),
        }
    }

    fn decrypt(&mut self, mut records: &[u8]) -> io::Result<()> {
        loop {
            let mut left = self.tls.process_new_packets().map_err(io::Error::other)?.plaintext_bytes_to_read();
            let mut reader = self.tls.reader();
            while left > 0 {
                let plain = reader.fill_buf()?;
                let length = plain.len();
                self.decoder.push(plain);
                reader.consume(length);
                left -= length;
            }
            if records.is_empty() || self.tls.read_tls(&mut records)? == 0 {
                return Ok(());
            }
        }
    }

    /// Sends what `next` yields, for as long as the system takes it: a buffer's worth with each vectored write.
    pub(super) fn write(
        &mut self,
        now: Time,
        buffer: &mut Vec<u8>,
        mut next: impl FnMut(Class) -> Option<Bytes>,
    ) -> io::Result<()> {
        while self.writable {
            if !self.tls.wants_write() {
                buffer.clear();
                self.encoder.fill(buffer, BUFFER_BYTES, &mut next);
                if buffer.is_empty() && now < self.next_ping {
                    break;
                }
                self.next_ping = now.plus_us(PING_US);
                self.tls.writer().write_all(if buffer.is_empty() { &PING } else { buffer })?;
            }
            match self.tls.write_tls(&mut self.socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.writable = false,
                written => drop(written?),
            }
        }
        Ok(())
    }
}
