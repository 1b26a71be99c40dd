//! Runs `rockpool web` and reports its address and its end.
//!
//! If the page is already served, the command prints that server's next login address and exits. The app then watches
//! that server's port, and leaves it running when it quits.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use serde_json::Value;

use crate::error::{Error, Result};
use crate::home::Home;
use crate::navigation::PageUrl;
use crate::notification::single_line;
use crate::supervisor::Input;

const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for closing the pool before the process is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
const PORT_POLL_INTERVAL: Duration = Duration::from_secs(2);
const OUTPUT_BYTES_MAX: u64 = 64 * 1024;
const REASON_CHARS_MAX: usize = 600;

#[derive(Clone)]
pub(crate) struct Server {
    program: PathBuf,
    home: Home,
    child: Arc<Mutex<Option<Child>>>,
}

impl Server {
    /// Uses the `rockpool` in the folder of the program `app`, since it is of the same release, or else that in `$PATH`.
    pub(crate) fn new(app: &Path, home: Home) -> Server {
        let program = Some(app.with_file_name("rockpool")).filter(|path| path.is_file());
        Server { program: program.unwrap_or_else(|| "rockpool".into()), home, child: Arc::default() }
    }

    /// Reports [`Input::Serving`] at most once, and then [`Input::ServerEnded`].
    pub(crate) fn start(&self, report: impl Fn(Input) + Send + 'static) {
        let server = self.clone();
        std::thread::spawn(move || {
            let Err(error) = server.run(|url| report(Input::Serving(url)));
            report(Input::ServerEnded(error));
        });
    }

    /// Ends the process that the app started, and waits until it has closed its pool.
    pub(crate) fn stop(&self) -> Option<ExitStatus> {
        let mut child = self.child();
        let _ = kill_process(Pid::from_child(child.as_ref()?), Signal::TERM);
        wait_or_kill(child.take()?)
    }

    fn run(&self, on_serving: impl FnOnce(PageUrl)) -> Result<std::convert::Infallible> {
        let mut child = self.spawn()?;
        let output = BufReader::new(child.stdout.take().expect("the output is piped"));
        *self.child() = Some(child);
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            let mut output = output.take(OUTPUT_BYTES_MAX);
            for line in (&mut output).lines().map_while(io::Result::ok) {
                let _ = sender.send(serde_json::from_str::<Value>(&line).unwrap_or_default());
            }
            let _ = io::copy(&mut output.into_inner(), &mut io::sink());
        });

        let first = lines.recv_timeout(START_TIMEOUT).unwrap_or_default();
        let Some(url) = first["url"].as_str().and_then(PageUrl::parse) else {
            let status = self.stop();
            return Err(self.failure("did not start", &first, status));
        };
        let port = url.port();
        on_serving(url);

        // The output ends with the process.
        let last = lines.iter().last().unwrap_or_default();
        let status = self.child().take().and_then(wait_or_kill);
        if status.is_some_and(|status| status.success()) {
            while TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok() {
                std::thread::sleep(PORT_POLL_INTERVAL);
            }
        }
        Err(self.failure("has ended", &last, status))
    }

    fn spawn(&self) -> Result<Child> {
        let path = self.log_path();
        let _ = fs::rename(&path, path.with_extension("log.old"));
        let log = File::create(&path).map_err(|error| Error::disk("write", &path, &error))?;
        let mut command = Command::new(&self.program);
        command.arg("--home").arg(self.home.root()).args(["--json", "web", "--no-browser"]);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
        // The server must not outlive an app that was killed. The signal is sent when the spawning thread ends, and
        // this one waits for the child.
        // SAFETY: the closure makes one system call and does not allocate.
        unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
        command.spawn().map_err(|error| {
            Error::unavailable(format!(
                "cannot run {}: {error}. Install the package rockpool, or put that program beside this one or in $PATH",
                self.program.display()
            ))
        })
    }

    /// Words the end of the process from its JSON error, or else from its status.
    fn failure(&self, what: &str, line: &Value, status: Option<ExitStatus>) -> Error {
        let log = self.log_path();
        let reason = match (line["error"]["message"].as_str(), status) {
            (Some(message), _) => single_line(message, REASON_CHARS_MAX),
            // The status of a command line that the program does not understand.
            (None, Some(status)) if status.code() == Some(2) => {
                format!("{} is of another version. Install the same version of both programs", self.program.display())
            }
            (None, Some(status)) => format!("{status}. Its log is {}", log.display()),
            (None, None) => format!("its log is {}", log.display()),
        };
        Error::unavailable(format!("\"rockpool web\" {what}: {reason}"))
    }

    fn log_path(&self) -> PathBuf {
        self.home.app_folder().join("web.log")
    }

    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn wait_or_kill(mut child: Child) -> Option<ExitStatus> {
    let deadline = Instant::now() + STOP_TIMEOUT;
    while child.try_wait().ok()?.is_none() {
        if Instant::now() >= deadline {
            child.kill().ok()?;
        }
        std::thread::sleep(EXIT_POLL_INTERVAL);
    }
    child.wait().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns why `program` does not serve.
    fn failure_of(program: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        let server =
            Server { program: program.into(), home: Home::open(Some(folder.path())).unwrap(), child: Arc::default() };
        let Err(error) = server.run(|_| panic!("nothing serves"));
        error.message
    }

    #[test]
    fn explains_why_the_server_does_not_start() {
        assert!(failure_of("/nonexistent/rockpool").contains("Install the package rockpool"));
        assert!(failure_of("false").contains("exit status: 1. Its log is"));
        // Like a release without the command, grep refuses the arguments with status 2.
        assert!(failure_of("grep").contains("grep is of another version"), "{}", failure_of("grep"));
    }
}
