//! Progress display: a redrawn line on a terminal, JSON lines with `--json`, and otherwise a line every 10 %.
//!
//! The line fits the terminal's current width. If the terminal was narrowed, it has rewrapped the previous line, so all
//! rows that the line now occupies are cleared.

use super::print;
use crate::api::{Event, ProgressView};
use std::io::{IsTerminal, Write};
use std::time::Duration;

/// The width assumed when the terminal does not report one.
const FALLBACK_COLUMNS: usize = 80;
/// Minimum useful width of the progress bar.
const BAR_COLUMNS_MIN: usize = 8;
const BAR_COLUMNS_MAX: usize = 40;

/// Progress display for hashing and downloads.
pub(super) struct Progress {
    json: bool,
    terminal: bool,
    drawn: DrawnLine,
    reported_percent: u64,
    reported_waiting: bool,
}

impl Progress {
    pub(super) fn new(json: bool) -> Self {
        let terminal = std::io::stderr().is_terminal() && !super::output_redirect::is_active();
        Self { json, terminal, drawn: DrawnLine::default(), reported_percent: 0, reported_waiting: false }
    }

    pub(super) fn show_event(&mut self, event: &Event) {
        if self.json {
            say!("{}", print::to_escaped_json(event));
            return;
        }
        match event {
            Event::Hashing { done_bytes, total_bytes, .. } => self.draw(&ProgressSnapshot {
                what: "reading",
                done: *done_bytes,
                total: *total_bytes,
                speed: 0.0,
                note: "",
            }),
            // The full-screen chat draws its own download progress bar.
            Event::Progress(progress) if progress.waiting.is_none() && super::output_redirect::is_active() => {}
            Event::Progress(progress) => self.show_download(progress),
            other => {
                if let Some(line) = print::format_event(other) {
                    self.clear();
                    note!("{line}");
                }
            }
        }
    }

    fn show_download(&mut self, progress: &ProgressView) {
        let ProgressView { done_files, total_files, seeders, waiting, .. } = progress;
        if !self.terminal && std::mem::replace(&mut self.reported_waiting, waiting.is_some()) != waiting.is_some() {
            match waiting {
                Some(reason) => note!("waiting: {} (it goes on by itself)", print::sanitize_line(reason)),
                None => note!("going on"),
            }
        }
        if waiting.is_some() && !self.terminal {
            return;
        }
        let note = match waiting {
            Some(reason) => format!("waiting: {}", print::sanitize_line(reason)),
            None if *seeders == 0 => String::new(),
            None if *total_files > 1 => format!("{done_files}/{total_files} files, from {seeders}"),
            None => format!("from {seeders}"),
        };
        let (done, total, speed) = (progress.done_bytes, progress.total_bytes, progress.bytes_per_second);
        self.draw(&ProgressSnapshot { what: "getting", done, total, speed, note: &note });
    }

    fn draw(&mut self, snapshot: &ProgressSnapshot<'_>) {
        if self.terminal {
            let columns = rockpool_os::terminal::stderr_size().map_or(0, |(columns, _)| usize::from(columns));
            let columns = if columns == 0 { FALLBACK_COLUMNS } else { columns };
            let line = snapshot.format_line(columns.saturating_sub(1));
            let _ = std::io::stderr().write_all(self.drawn.replace_with(&line, columns).as_bytes());
        } else if snapshot.percent() >= self.reported_percent + 10 {
            self.reported_percent = snapshot.percent() - snapshot.percent() % 10;
            let ProgressSnapshot { what, total, note, .. } = snapshot;
            note!(
                "{}",
                format!("{what} {} % of {}  {note}", self.reported_percent, print::format_bytes(*total)).trim_end()
            );
        }
    }

    /// Erases the progress line.
    pub(super) fn clear(&mut self) {
        if self.drawn != DrawnLine::default() {
            let columns = rockpool_os::terminal::stderr_size().map_or(0, |(columns, _)| usize::from(columns));
            let erased = self.drawn.replace_with("", if columns == 0 { FALLBACK_COLUMNS } else { columns });
            let _ = std::io::stderr().write_all(erased.as_bytes());
            self.drawn = DrawnLine::default();
        }
    }
}

/// The progress line currently on the terminal.
#[derive(Debug, Default, PartialEq, Eq)]
struct DrawnLine {
    /// The line's length in characters.
    length: usize,
}

impl DrawnLine {
    /// Returns the escape sequences and text that replace the current line with `line`.
    fn replace_with(&mut self, line: &str, columns: usize) -> String {
        let rows_above = self.length.saturating_sub(1) / columns.max(1);
        self.length = line.chars().count();
        let up = if rows_above > 0 { format!("\x1b[{rows_above}A") } else { String::new() };
        format!("\r{up}\x1b[J{line}")
    }
}

/// A snapshot of an operation's progress.
pub(super) struct ProgressSnapshot<'a> {
    pub what: &'a str,
    pub done: u64,
    pub total: u64,
    /// Bytes per second; 0 if unknown.
    pub speed: f64,
    pub note: &'a str,
}

impl ProgressSnapshot<'_> {
    fn percent(&self) -> u64 {
        self.done.saturating_mul(100).checked_div(self.total).unwrap_or(100)
    }

    /// Formats as much as fits in `columns`. In order of priority: percentage, note, bytes, speed, time left, bar.
    pub(super) fn format_line(&self, columns: usize) -> String {
        let percent = format!("{} {} %", self.what, self.percent());
        let bytes = format!("{}/{}", print::format_bytes(self.done), print::format_bytes(self.total));
        let speed =
            if self.speed >= 1.0 { format!("{}/s", print::format_bytes(self.speed as u64)) } else { String::new() };
        let left = match self.total.saturating_sub(self.done) as f64 / self.speed {
            seconds if self.speed >= 1.0 && seconds < 1e7 => {
                format!("{:#} left", indicatif::HumanDuration(Duration::from_secs_f64(seconds)))
            }
            _ => String::new(),
        };
        let mut parts = [Some(percent), None, None, None, None];
        let mut length = parts[0].as_ref().map_or(0, |part| part.chars().count());
        for (place, part) in [(4, self.note.to_owned()), (1, bytes), (2, speed), (3, left)] {
            let more = 2 + part.chars().count();
            if more > 2 && length + more <= columns {
                length += more;
                parts[place] = Some(part);
            }
        }
        let room = columns.saturating_sub(length + 4);
        if let (true, Some(first)) = (room >= BAR_COLUMNS_MIN, &mut parts[0]) {
            let wide = room.min(BAR_COLUMNS_MAX);
            let full = usize::try_from(self.percent().min(100)).unwrap_or(100) * wide / 100;
            first.push_str(&format!("  [{}{}]", "#".repeat(full), "-".repeat(wide - full)));
        }
        let line = parts.into_iter().flatten().collect::<Vec<_>>().join("  ");
        line.chars().take(columns).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake terminal that rewraps its lines when narrowed, as most do. The cursor is in the last row.
    struct Terminal {
        columns: usize,
        lines: Vec<String>,
    }

    impl Terminal {
        fn rows(&self) -> Vec<String> {
            let wrapped = self.lines.iter().flat_map(|line| {
                let characters: Vec<char> = line.chars().collect();
                match characters.is_empty() {
                    true => vec![String::new()],
                    false => characters.chunks(self.columns).map(|row| row.iter().collect()).collect(),
                }
            });
            wrapped.collect()
        }

        fn apply_output(&mut self, drawn: &str) {
            let rest = drawn.strip_prefix('\r').unwrap();
            let mut rows = self.rows();
            let mut at = rows.len() - 1;
            let (up, line) = rest.split_once("\x1b[J").unwrap();
            if let Some(up) = up.strip_prefix("\x1b[") {
                at -= up.strip_suffix('A').unwrap().parse::<usize>().unwrap();
            }
            rows.truncate(at);
            rows.push(line.to_owned());
            self.lines = rows;
        }
    }

    fn snapshot(done: u64) -> ProgressSnapshot<'static> {
        ProgressSnapshot { what: "getting", done, total: 3 << 30, speed: 12.5e6, note: "17/4211 files, from 3" }
    }

    #[test]
    fn progress_line_fits_any_terminal_width() {
        for columns in 1..200 {
            let line = snapshot(1 << 30).format_line(columns);
            assert!(line.chars().count() <= columns, "{columns}: {line}");
        }
        assert_eq!(snapshot(1 << 30).format_line(22), "getting 33 %  3m left");
        let wide = snapshot(1 << 30).format_line(120);
        assert!(wide.contains("1.00 GiB/3.00 GiB") && wide.contains("[###") && wide.ends_with("from 3"), "{wide}");
    }

    #[test]
    fn resizing_leaves_no_stale_progress_line() {
        let mut drawn = DrawnLine::default();
        let mut terminal = Terminal { columns: 80, lines: vec!["$ rockpool get 3f".into(), String::new()] };
        for columns in [80, 22, 40, 10, 100, 7, 7, 80] {
            terminal.columns = columns;
            let line = snapshot(columns as u64).format_line(columns - 1);
            let text = drawn.replace_with(&line, columns);
            terminal.apply_output(&text);
            let rows = terminal.rows();
            assert_eq!(rows.last(), Some(&line));
            assert_eq!(rows.iter().filter(|row| row.starts_with("getti")).count(), 1, "{rows:?}");
            terminal.lines = vec!["$ rockpool get 3f".into(), line];
        }
    }
}
