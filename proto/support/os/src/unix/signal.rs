//! Requests from the terminal and the system. While a process listens for one, it no longer has its default effect.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// A listener for the requests to end: SIGINT, SIGTERM and SIGHUP.
#[derive(Debug)]
pub struct Termination {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Termination {
    /// Installs the handlers.
    pub fn listen() -> io::Result<Termination> {
        Ok(Termination {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the next request, and returns whether it was Ctrl-C. Cancel-safe.
    pub async fn next_is_interrupt(&mut self) -> bool {
        tokio::select! {
            _ = self.terminate.recv() => false,
            _ = self.interrupt.recv() => true,
            _ = self.hangup.recv() => false,
        }
    }
}

/// A listener for what a full-screen program must also handle: SIGQUIT, and SIGCONT after it was suspended.
#[derive(Debug)]
pub struct JobControl {
    continued: Signal,
    quit: Signal,
}

impl JobControl {
    /// Installs the handlers.
    pub fn listen() -> io::Result<JobControl> {
        let continued = signal(SignalKind::from_raw(rustix::process::Signal::CONT.as_raw()))?;
        Ok(JobControl { continued, quit: signal(SignalKind::quit())? })
    }

    /// Waits until the process is to quit (`true`) or has been continued (`false`). Cancel-safe.
    pub async fn next_is_quit(&mut self) -> bool {
        tokio::select! {
            _ = self.continued.recv() => false,
            _ = self.quit.recv() => true,
        }
    }
}
