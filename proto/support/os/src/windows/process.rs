//! This process's settings, and the processes that it starts.

use std::io;
use std::os::windows::io::AsRawHandle;
use std::os::windows::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use filedescriptor::{FileDescriptor, StdioDescriptor};

use super::terminal::enable_escape_sequences;

/// The program that opens a file in the user's browser.
pub const BROWSER_COMMAND: &str = "explorer.exe";
/// Whether services can be systemd units.
pub const HAS_SYSTEMD: bool = false;

const DETACHED_PROCESS: u32 = 0x8;
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;

/// Sets up the process at its start. Crash dumps are the system's setting, and stay as they are.
pub fn prepare() {
    // These fail where the stream is no console.
    let _ = enable_escape_sequences(io::stdout());
    let _ = enable_escape_sequences(io::stderr());
}

/// Returns false: a shell runs its scripts in its own process, so nothing tells them from typed commands.
#[doc(hidden)]
pub fn is_part_of_script() -> bool {
    false
}

/// Does nothing: all threads keep the normal priority.
pub fn lower_thread_priority(_niceness: i32) {}

/// Starts a process without a console, which outlives this one.
pub fn spawn_detached(command: &mut Command) -> io::Result<Child> {
    stop_passing_on_standard_handles();
    command.creation_flags(DETACHED_PROCESS | CREATE_NEW_PROCESS_GROUP).spawn()
}

/// Does nothing: the parent has detached this process.
pub fn finish_detaching() -> io::Result<()> {
    Ok(())
}

/// Opens an HTML file with [`BROWSER_COMMAND`].
pub fn open_in_browser(file: &Path) -> io::Result<()> {
    let mut opener = Command::new(BROWSER_COMMAND);
    spawn_detached(opener.arg(file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null())).map(drop)
}

/// A child inherits every inheritable handle, whatever its own streams are. It would hold our output pipe open, and
/// whoever reads that would wait until the child ends. So each stream is replaced by a copy that is not inheritable.
fn stop_passing_on_standard_handles() {
    let originals = [
        FileDescriptor::redirect_stdio(&io::stdin(), StdioDescriptor::Stdin),
        FileDescriptor::redirect_stdio(&io::stdout(), StdioDescriptor::Stdout),
        FileDescriptor::redirect_stdio(&io::stderr(), StdioDescriptor::Stderr),
    ];
    let mut closed = Vec::new();
    for original in originals.into_iter().flatten() {
        // Two streams may be one handle, which must be closed only once.
        match closed.contains(&original.as_raw_handle()) {
            true => std::mem::forget(original),
            false => closed.push(original.as_raw_handle()),
        }
    }
}
