//! Connections between the processes of one user, found by a path. Here they are Unix sockets.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tokio::net::{UnixListener, UnixStream};

/// The longest path that fits a socket address on Linux and macOS.
pub const PATH_BYTES_MAX: usize = 100;

/// The reading half of a [`Stream`].
pub type ReadHalf = tokio::net::unix::OwnedReadHalf;
/// The writing half of a [`Stream`].
pub type WriteHalf = tokio::net::unix::OwnedWriteHalf;

/// A listening socket that only this user can connect to. Its file is removed on drop.
#[derive(Debug)]
pub struct Listener {
    listener: UnixListener,
    path: PathBuf,
}

impl Listener {
    /// Listens at `path`, replacing any existing file.
    pub fn bind(path: PathBuf) -> io::Result<Listener> {
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = UnixListener::bind(&path)?;
        std::fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        Ok(Listener { listener, path })
    }

    /// Waits for the next connection. Cancel-safe.
    pub async fn accept(&self) -> io::Result<Stream> {
        Ok(Stream(self.listener.accept().await?.0))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// One end of a connection.
#[derive(Debug)]
pub struct Stream(UnixStream);

impl Stream {
    /// Connects to a [`Listener`]. Without one, the error is `NotFound` or `ConnectionRefused`.
    pub async fn connect(path: &Path) -> io::Result<Stream> {
        match UnixStream::connect(path).await {
            // The listener has ended while this connection was in its queue.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
                Err(io::ErrorKind::ConnectionRefused.into())
            }
            other => other.map(Stream),
        }
    }

    /// Returns whether the other end belongs to this user or to root.
    pub fn is_trusted(&self) -> bool {
        let own = rustix::process::geteuid().as_raw();
        self.0.peer_cred().is_ok_and(|peer| peer.uid() == own || peer.uid() == 0)
    }

    /// Splits the stream for concurrent reading and writing.
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        self.0.into_split()
    }
}
