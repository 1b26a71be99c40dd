//! One instance per home folder. The first holds a file lock and listens on a Unix socket; later ones send it an
//! [`Activation`] and exit. Both files are in a folder that only the user can enter.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::AsRawFd as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// How long to wait for an instance that is starting or quitting.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(50);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const ACTIVATION_BYTES_MAX: u64 = 16 * 1024;
const ACKNOWLEDGEMENT: &[u8; 2] = b"ok";

/// What a start of the program asks for. An upgraded program sends it to an older one, so keys may only be added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Activation {
    pub show: bool,
    pub link: Option<String>,
    /// The launcher's token that allows the window to take the focus.
    pub startup_id: Option<String>,
}

pub(crate) enum Claim {
    First(Instance),
    /// The running instance has taken the activation.
    Forwarded,
}

pub(crate) struct Instance {
    listener: UnixListener,
    _lock: File,
}

pub(crate) fn claim(folder: &Path, activation: &Activation) -> Result<Claim> {
    let failed = |error| Error::disk("use", folder, &error);
    let lock = File::create(folder.join("instance.lock")).map_err(failed)?;
    // A socket's path is limited to about 100 bytes, so the folder is named by a descriptor.
    let handle = File::open(folder).map_err(failed)?;
    let socket = format!("/proc/self/fd/{}/instance.sock", handle.as_raw_fd());
    let deadline = Instant::now() + CLAIM_TIMEOUT;
    loop {
        match lock.try_lock() {
            Ok(()) => {
                let _ = fs::remove_file(&socket);
                return Ok(Claim::First(Instance {
                    listener: UnixListener::bind(socket).map_err(failed)?,
                    _lock: lock,
                }));
            }
            Err(TryLockError::Error(error)) => return Err(failed(error)),
            Err(TryLockError::WouldBlock) if forward(&socket, activation).is_ok() => return Ok(Claim::Forwarded),
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => std::thread::sleep(RETRY_DELAY),
            Err(TryLockError::WouldBlock) => {
                return Err(Error::unavailable("the app is running but does not answer. End it, then start it again"));
            }
        }
    }
}

fn forward(socket: &str, activation: &Activation) -> io::Result<()> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    stream.write_all(&serde_json::to_vec(activation)?)?;
    stream.shutdown(Shutdown::Write)?;
    stream.read_exact(&mut [0; ACKNOWLEDGEMENT.len()])
}

impl Instance {
    /// Receives activations on a thread that holds the lock until the process ends. `accept` returns false while the
    /// app quits; the sender then retries, and becomes the first instance.
    pub(crate) fn listen(self, accept: impl Fn(Activation) -> bool + Send + 'static) {
        std::thread::spawn(move || {
            let instance = self;
            for stream in instance.listener.incoming() {
                if stream.and_then(|stream| receive(stream, &accept)).is_err() {
                    std::thread::sleep(RETRY_DELAY);
                }
            }
        });
    }
}

fn receive(mut stream: UnixStream, accept: impl Fn(Activation) -> bool) -> io::Result<()> {
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    if accept(serde_json::from_reader((&stream).take(ACTIVATION_BYTES_MAX))?) {
        stream.write_all(ACKNOWLEDGEMENT)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_second_start_forwards_its_link_also_in_a_folder_with_a_long_path() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("x".repeat(200));
        fs::create_dir(&folder).unwrap();
        let Ok(Claim::First(first)) = claim(&folder, &Activation::default()) else { panic!("no instance runs") };
        let (sender, received) = mpsc::channel();
        first.listen(move |activation| sender.send(activation).is_ok());
        let activation = Activation { show: true, link: Some("a link".into()), startup_id: None };
        assert!(matches!(claim(&folder, &activation), Ok(Claim::Forwarded)));
        assert_eq!(received.try_recv(), Ok(activation));
    }

    #[test]
    fn the_socket_of_an_ended_instance_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            assert!(matches!(claim(folder.path(), &Activation::default()), Ok(Claim::First(_))));
        }
    }
}
