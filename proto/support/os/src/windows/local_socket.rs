//! Connections between the processes of one user, over a named pipe that admits only that user, on this machine.
//!
//! The path is a file with the pipe's name, which is new for each listener. All users share one namespace of pipes, so
//! a fixed name could be taken by another, or be kept in use by a client of the last listener.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use interprocess::ConnectWaitMode;
use interprocess::os::windows::named_pipe::PipeListenerOptions;
use interprocess::os::windows::named_pipe::pipe_mode::Bytes;
use interprocess::os::windows::named_pipe::tokio::{DuplexPipeStream, PipeListener, RecvPipeStream, SendPipeStream};
use interprocess::os::windows::security_descriptor::SecurityDescriptor;
use widestring::U16CString;

use super::acl;

/// The longest path of any file.
pub const PATH_BYTES_MAX: usize = 32_767;

const PIPE_PREFIX: &str = r"\\.\pipe\rockpool-";
const BUFFER_BYTES: u32 = 64 * 1024;
/// How long to wait while the listener is busy with other new clients.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The reading half of a [`Stream`].
pub type ReadHalf = RecvPipeStream<Bytes>;
/// The writing half of a [`Stream`]. The other end sees no end of input until both halves are dropped.
pub type WriteHalf = SendPipeStream<Bytes>;

/// A listening pipe that only this user can connect to. Its file is removed on drop.
#[derive(Debug)]
pub struct Listener {
    listener: PipeListener<Bytes, Bytes>,
    path: PathBuf,
}

impl Listener {
    /// Listens, and writes the pipe's name to `path`.
    pub fn bind(path: PathBuf) -> io::Result<Listener> {
        // The keys of a `RandomState` come from the system's generator.
        let name = format!("{PIPE_PREFIX}{:016x}", RandomState::new().hash_one(&path));
        let descriptor = U16CString::from_str(acl::owner_only_descriptor()?).map_err(io::Error::other)?;
        let listener = PipeListenerOptions::new()
            .path(name.as_str())
            .accept_remote(false)
            .security_descriptor(Some(SecurityDescriptor::deserialize(&descriptor)?))
            .input_buffer_size_hint(BUFFER_BYTES)
            .output_buffer_size_hint(BUFFER_BYTES)
            .create_tokio_duplex::<Bytes>()?;
        std::fs::write(&path, &name)?;
        Ok(Listener { listener, path })
    }

    /// Waits for the next connection. Cancel-safe.
    pub async fn accept(&self) -> io::Result<Stream> {
        self.listener.accept().await.map(Stream)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// One end of a connection.
#[derive(Debug)]
pub struct Stream(DuplexPipeStream<Bytes>);

impl Stream {
    /// Connects to a [`Listener`]. Without one, the error is `NotFound` or `ConnectionRefused`.
    pub async fn connect(path: &Path) -> io::Result<Stream> {
        let name = String::from_utf8(std::fs::read(path)?).unwrap_or_default();
        // A listener may be writing the file.
        if !name.strip_prefix(PIPE_PREFIX).is_some_and(|rest| u64::from_str_radix(rest, 16).is_ok()) {
            return Err(ErrorKind::ConnectionRefused.into());
        }
        let wait = ConnectWaitMode::Timeout(CONNECT_TIMEOUT);
        match DuplexPipeStream::<Bytes>::connect_by_path_with_wait_mode(name, wait).await {
            // The listener has ended meanwhile, and its last connections keep the pipe busy.
            Err(_) if !path.exists() => Err(ErrorKind::NotFound.into()),
            other => other.map(Stream),
        }
    }

    /// Returns whether the other end belongs to this user. The pipe's list has checked a client. A server is checked by
    /// the pipe's owner, since anybody can take over the name that a killed listener has left.
    pub fn is_trusted(&self) -> bool {
        self.0.is_server()
            || matches!((acl::pipe_owner(&self.0), acl::own_sid()), (Ok(Some(owner)), Ok(own)) if owner == own)
    }

    /// Splits the stream for concurrent reading and writing.
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        self.0.split()
    }
}
