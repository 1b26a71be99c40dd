//! Console control events. A process without a console gets none: `rockpool close` ends it.

use std::io;

use tokio::signal::windows::{
    CtrlBreak, CtrlC, CtrlClose, CtrlShutdown, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown,
};

/// A listener for the requests to end. After a closed window or a shutdown, the system waits only for seconds.
#[derive(Debug)]
pub struct Termination {
    interrupt: CtrlC,
    quit: CtrlBreak,
    close: CtrlClose,
    shutdown: CtrlShutdown,
}

impl Termination {
    /// Installs the handlers.
    pub fn listen() -> io::Result<Termination> {
        Ok(Termination { interrupt: ctrl_c()?, quit: ctrl_break()?, close: ctrl_close()?, shutdown: ctrl_shutdown()? })
    }

    /// Waits for the next request, and returns whether it was Ctrl-C. Cancel-safe.
    pub async fn next_is_interrupt(&mut self) -> bool {
        tokio::select! {
            _ = self.interrupt.recv() => true,
            _ = self.quit.recv() => false,
            _ = self.close.recv() => false,
            _ = self.shutdown.recv() => false,
        }
    }
}

/// Never reports anything, since a console has no job control.
#[derive(Debug)]
pub struct JobControl(());

impl JobControl {
    /// Always succeeds.
    pub fn listen() -> io::Result<JobControl> {
        Ok(JobControl(()))
    }

    /// Waits for ever.
    pub async fn next_is_quit(&mut self) -> bool {
        std::future::pending().await
    }
}
