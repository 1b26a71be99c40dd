//! The terminal of the line-mode chat: one thread reads lines, and another prints above the prompt.

use std::io::{ErrorKind, Write};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use rockpool_os::terminal::{Mode, read_until_pause, supports_cursor_movement};
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::validate::{ValidationContext, ValidationResult};
use rustyline::{CompletionType, Config, ExternalPrinter};
use tokio::sync::{mpsc, oneshot};
use unicode_width::UnicodeWidthStr;
use zeroize::Zeroizing;

use super::chat_input::{ChatInput, parse_input};
use super::{line_wrap, slash};

const PROMPT: &str = "> ";
/// Maximum number of lines queued for printing above the prompt. Further events wait in the daemon.
const TEXTS_QUEUED_MAX: usize = 64;
/// Where Linux cuts a line that it edits itself, as it does for a terminal without cursor movement.
const KERNEL_LINE_BYTES_MAX: usize = 4_095;

type Editor = rustyline::Editor<Hooks, DefaultHistory>;

#[derive(Default)]
struct Printer {
    /// A terminal without cursor movement has none.
    above_prompt: Mutex<Option<Box<dyn ExternalPrinter + Send>>>,
    /// Set from Enter until the typed line is erased, which would take with it whatever was printed below.
    is_paused: Mutex<bool>,
    resumed: Condvar,
}

impl Printer {
    fn print(&self, text: &str) {
        let line = format!("{text}\n");
        // Printing may wait for the editor, so it must not hold the lock that the editor takes.
        self.resumed.wait_while(&mut self.is_paused.lock(), |is_paused| *is_paused);
        if self.above_prompt.lock().as_mut().is_none_or(|printer| printer.print(line).is_err()) {
            say!("{text}");
        }
    }

    fn set_paused(&self, is_paused: bool) {
        *self.is_paused.lock() = is_paused;
        self.resumed.notify_one();
    }
}

pub(super) struct TypedLine {
    pub line: String,
    pub input: ChatInput,
    /// Shows the next prompt, which waits since a command may ask a question.
    pub go_on: oneshot::Sender<()>,
}

pub(super) struct LineTerminal {
    pub typed_lines: mpsc::Receiver<TypedLine>,
    /// Prints above the prompt. The editor handles keys first, and prints nothing between Enter and the next prompt. So
    /// whoever holds a `go_on` must not wait for room here.
    pub texts: mpsc::Sender<String>,
    /// Resolves once `texts` is dropped and everything is printed.
    pub printed: oneshot::Receiver<()>,
}

impl LineTerminal {
    pub(super) fn spawn(pool_id: String) -> rustyline::Result<LineTerminal> {
        let printer = Arc::<Printer>::default();
        let editor = new_editor(DefaultHistory::default(), &printer)?;
        let (texts, mut queued) = mpsc::channel::<String>(TEXTS_QUEUED_MAX);
        let ((done, printed), (lines, typed_lines), shared) = (oneshot::channel(), mpsc::channel(1), printer.clone());
        std::thread::spawn(move || {
            while let Some(text) = queued.blocking_recv() {
                shared.print(&text);
            }
            let _ = done.send(());
        });
        std::thread::spawn(move || read_lines(editor, &printer, &pool_id, &lines));
        Ok(LineTerminal { typed_lines, texts, printed })
    }
}

fn new_editor(history: DefaultHistory, printer: &Arc<Printer>) -> rustyline::Result<Editor> {
    let mut editor = Editor::with_history(Config::builder().completion_type(CompletionType::List).build(), history)?;
    editor.set_helper(Some(Hooks(printer.clone())));
    *printer.above_prompt.lock() = editor.create_external_printer().ok().map(|it| Box::new(it) as _);
    Ok(editor)
}

fn read_lines(
    mut editor: Editor,
    printer: &Arc<Printer>,
    pool_id: &str,
    lines: &mpsc::Sender<TypedLine>,
) -> Option<()> {
    let erases = supports_cursor_movement();
    loop {
        let line = match editor.readline(PROMPT) {
            Err(ReadlineError::Io(error)) if !erases && error.kind() == ErrorKind::InvalidData => None,
            read => Some(read.ok()?).filter(|line| erases || line.len() != KERNEL_LINE_BYTES_MAX),
        };
        let Some(line) = line else {
            say!("! not sent: this terminal has cut the line, or it is not UTF-8. Use: rockpool say -");
            printer.set_paused(false);
            continue;
        };
        let _ = editor.add_history_entry(&line);
        let input = parse_input(&line).resolve_for_pool(pool_id);
        if erases && input.message_text().is_some() {
            erase_entered_line(&line);
        }
        printer.set_paused(false);
        let drops_keys = matches!(&input, ChatInput::Command(command) if slash::drops_keys(command));
        let (go_on, dealt_with) = oneshot::channel();
        lines.blocking_send(TypedLine { line, input, go_on }).ok()?;
        dealt_with.blocking_recv().ok()?;
        if drops_keys {
            // What was typed ahead may be the secret. The editor keeps part of it, and has no way to forget that.
            let history = std::mem::take(editor.history_mut());
            drop(editor);
            let _ = read_until_pause(&mut Zeroizing::new(Vec::new()), 2, 1 << 20);
            editor = new_editor(history, printer).ok()?;
        }
    }
}

/// Erases the line that was just entered from the terminal.
fn erase_entered_line(line: &str) {
    let columns = line_wrap::terminal_columns().unwrap_or(usize::MAX);
    let rows: usize = format!("{PROMPT}{line}").split('\n').map(|line| line.width() / columns + 1).sum();
    let mut out = std::io::stdout();
    let _ = write!(out, "\x1b[{rows}A\r\x1b[J").and_then(|()| out.flush());
}

struct Hooks(Arc<Printer>);

impl rustyline::completion::Completer for Hooks {
    type Candidate = String;

    /// Completes everything with a tab, which the editor would otherwise drop.
    fn complete(&self, _: &str, at: usize, _: &rustyline::Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        Ok((at, vec!["\t".into()]))
    }
}

impl rustyline::hint::Hinter for Hooks {
    type Hint = String;
}
impl rustyline::highlight::Highlighter for Hooks {}
impl rustyline::validate::Validator for Hooks {
    fn validate(&self, _: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        self.0.set_paused(true);
        Ok(ValidationResult::Valid(None))
    }
}
impl rustyline::Helper for Hooks {}

/// Restores the terminal mode on drop, since the line-reading thread may still have it in raw mode when the chat ends.
pub(super) struct ModeGuard {
    before: Option<Mode>,
}

impl ModeGuard {
    pub(super) fn new() -> ModeGuard {
        ModeGuard { before: Mode::current().ok() }
    }
}

impl Drop for ModeGuard {
    fn drop(&mut self) {
        let Some(before) = self.before.take() else { return };
        // Restore the terminal mode only if a prompt is still active. No prompt follows a line that ended the chat.
        if Mode::current().is_ok_and(|now| !now.has_same_line_editing(&before)) {
            let _ = before.apply();
            // Disable bracketed paste, and start a new line for the shell's prompt.
            let mut out = std::io::stdout();
            let _ = out.write_all(b"\x1b[?2004l\r\n").and_then(|()| out.flush());
        }
    }
}
