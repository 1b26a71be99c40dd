//! Renders the chat state. Colour is never the only cue, and parts that do not fit a small terminal are omitted.

use ratatui::Frame;
use ratatui::layout::{Rect, Size};
use ratatui::style::{Color, Modifier, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Borders, Padding};

use super::editor::ActiveCompletion;
use super::rows::{self, Row};
use super::state::State;
use crate::api::{DeviceView, ProblemKind, StatusView};
use crate::cli::print::{self, sanitize_line};
use crate::cli::progress::ProgressSnapshot;

const MEMBER_LIST_COLUMNS: u16 = 26;
/// Minimum terminal width at which the member list is shown by default.
const MEMBER_LIST_SCREEN_COLUMNS_MIN: u16 = 80;
/// Below this height, only the conversation and the input line are shown.
const FULL_LAYOUT_ROWS_MIN: u16 = 6;
/// The newest entries in which a link brings up the hint about F3.
const HINTED_LINK_ENTRIES: usize = 5;
const PROMPT: &str = "> ";

/// Draws the whole screen and returns the size of the conversation pane.
pub(super) fn draw(state: &State, frame: &mut Frame<'_>, colours: bool) -> Size {
    let mut rest = frame.area();
    let (columns, height, tall) =
        (usize::from(rest.width), usize::from(rest.height), rest.height >= FULL_LAYOUT_ROWS_MIN);

    let (mut typing, (column, row)) = input_rows(state, columns);
    let most = (height / 3).max(1);
    let above = (row + 1).saturating_sub(most);
    typing = typing.into_iter().skip(above).take(most).collect();
    let area = draw_rows_at_bottom(frame, &mut rest, typing);
    frame.set_cursor_position((column.min(columns.saturating_sub(1)) as u16, area.y + (row - above) as u16));

    if tall {
        draw_rows_at_bottom(frame, &mut rest, vec![hint_row(state, columns)]);
        draw_rows_at_bottom(frame, &mut rest, truncate_rows(transfer_rows(state, columns), height / 5));
        frame.render_widget(title_row(state), Rect { height: 1, ..rest });
        (rest.y, rest.height) = (rest.y + 1, rest.height.saturating_sub(1));
    }
    if let Some(status) =
        state.status.as_ref().filter(|_| (rest.width >= MEMBER_LIST_SCREEN_COLUMNS_MIN) != state.members_toggled)
    {
        let width = MEMBER_LIST_COLUMNS.min(rest.width * 2 / 3);
        rest.width -= width;
        let block = Block::new().borders(Borders::LEFT).border_style(Modifier::DIM).padding(Padding::left(1));
        let area = Rect { x: rest.right(), width, ..rest };
        draw_rows(frame, block.inner(area), truncate_rows(member_rows(state, status), area.height.into()));
        frame.render_widget(block, area);
        rest.width = rest.width.saturating_sub(1);
    }
    let pane = rest.as_size();
    draw_rows_at_bottom(frame, &mut rest, state.scroll.visible_rows(&state.transcript, pane));
    if !colours {
        frame.buffer_mut().content.iter_mut().for_each(|cell| (cell.fg, cell.bg) = (Color::Reset, Color::Reset));
    }
    pane
}

fn draw_rows(frame: &mut Frame<'_>, area: Rect, rows: Vec<Row>) {
    for (row, y) in rows.iter().zip(area.top()..area.bottom()) {
        frame.buffer_mut().set_line(area.x, y, row, area.width);
    }
}

/// Draws rows at the bottom of `rest`, shrinks `rest` accordingly, and returns the area used.
fn draw_rows_at_bottom(frame: &mut Frame<'_>, rest: &mut Rect, rows: Vec<Row>) -> Rect {
    let height = rows.len().min(rest.height.into()) as u16;
    rest.height -= height;
    let area = Rect { y: rest.bottom(), height, ..*rest };
    draw_rows(frame, area, rows);
    area
}

fn truncate_rows(mut rows: Vec<Row>, most: usize) -> Vec<Row> {
    if rows.len() > most {
        rows.truncate(most.saturating_sub(1));
        rows.push(Line::from("… and more: /status").dim());
    }
    rows
}

fn title_row(state: &State) -> Row {
    let Some(status) = &state.status else { return Line::from(" opening").reversed() };
    let problem = status.problem.as_ref().filter(|problem| problem.kind != ProblemKind::Unreachable);
    let parts = [
        problem.map(|problem| if problem.can_write { "waiting" } else { "read-only" }.to_owned()),
        (!status.cluster_connected).then(|| "cluster unreachable".to_owned()),
        match status.unreachable() {
            [] => None,
            [only] => Some(format!("can't reach {}", sanitize_line(&only.device.author))),
            several => Some(format!("can't reach {} devices", several.len())),
        },
        (status.gaps || !status.unheard.is_empty()).then(|| "messages may be missing".to_owned()),
        Some(format!("{} here", status.present.len())),
        (state.activity.undelivered > 0).then(|| format!("{} only on this device", state.activity.undelivered)),
        (!state.offers.is_empty()).then(|| format!("{} on offer", state.offers.len())),
        state.page.as_ref().map(|page| format!("page at {page}")),
    ];
    let parts = parts.into_iter().flatten().map(|part| Span::from(format!(" · {part}")));
    Line::from_iter([format!(" {}", sanitize_line(&status.pool)).bold()].into_iter().chain(parts)).reversed()
}

/// Returns the rows of the input line or current prompt, and the cursor's column and row.
fn input_rows(state: &State, columns: usize) -> (Vec<Row>, (usize, usize)) {
    if let Some(question) = state.questions.front() {
        let answer = if question.secret { String::new() } else { sanitize_line(&question.answer) };
        let rows = rows::wrap(
            &[sanitize_line(&question.text.replace('\n', " ")).bold(), answer.into()],
            columns.saturating_sub(1),
        );
        let cursor = (rows.last().map_or(0, Line::width), rows.len() - 1);
        return (rows, cursor);
    }
    let (rows, (column, row)) = state.editor.wrapped_rows(columns.saturating_sub(PROMPT.len() + 1));
    let led = |(at, row): (usize, String)| Line::from(vec![if at == 0 { PROMPT } else { "  " }.bold(), row.into()]);
    (rows.into_iter().enumerate().map(led).collect(), (PROMPT.len() + column, row))
}

/// Returns the separator above the input line, with the most relevant hint.
fn hint_row(state: &State, columns: usize) -> Row {
    let rule = |words: &str| rows::horizontal_rule(words, columns);
    if let Some(question) = state.questions.front() {
        let hidden = if question.secret { " · what you type is not shown" } else { "" };
        rule(&format!("Enter answers · Esc cancels{hidden}")).yellow()
    } else if let Some(completion) = &state.editor.completion {
        completion_row(completion, columns)
    } else if state.unread > 0 {
        let mine = if state.unread_for_me > 0 { format!(", {} for you", state.unread_for_me) } else { String::new() };
        rule(&format!("{} unread{mine} · Esc goes to the end", state.unread)).red().bold()
    } else if !state.scroll.is_following_newest() {
        rule("more below · Esc goes to the end").yellow()
    } else if let Some(name) = state.commands.values().next_back() {
        rule(&format!("/{} is running · Ctrl-C stops it", sanitize_line(name)))
    } else if let Some(typing) = state.activity.typing_text() {
        rule(&typing).dim()
    } else if state.output.contains("://") || !state.recent_links(HINTED_LINK_ENTRIES).is_empty() {
        rule("F3 shows the address in one piece, for copying")
    } else {
        rule("/help · F1 keys · Tab completes · Ctrl-D leaves").dim()
    }
}

/// Renders the completion candidates, scrolled just enough to keep the selected one visible.
fn completion_row(completion: &ActiveCompletion, columns: usize) -> Row {
    let label = |at: usize| {
        let label = Span::from(format!(" {} ", completion.choices[at].label));
        if at == completion.chosen { label.reversed() } else { label }
    };
    let mut used = 0;
    let fitting = (0..=completion.chosen).rev().take_while(|at| {
        used += label(*at).width();
        used <= columns
    });
    (fitting.last().unwrap_or(completion.chosen)..completion.choices.len()).take(columns).map(label).collect()
}

fn transfer_rows(state: &State, columns: usize) -> Vec<Row> {
    let hashing = state.hashing.values().map(|&(done, total)| {
        ProgressSnapshot { what: "↑ reading", done, total, speed: 0.0, note: "Ctrl-C stops it" }.format_line(columns)
    });
    let downloads = state.downloads.values().map(|progress| {
        let offer = state.offers.iter().find(|offer| offer.id == progress.offer);
        let what = format!("↓ {:.16}", offer.map_or(progress.offer.clone(), |offer| sanitize_line(&offer.name)));
        let note = progress.waiting.as_ref().map(|why| format!("waiting: {}", sanitize_line(why))).unwrap_or_default();
        // A download that has not started has no total yet, so use the offer's size.
        let total = progress.total_bytes.max(offer.map_or(1, |offer| offer.bytes));
        ProgressSnapshot {
            what: &what,
            done: progress.done_bytes,
            total,
            speed: progress.bytes_per_second,
            note: &note,
        }
        .format_line(columns)
    });
    let uploads = state.uploads.iter().flat_map(|upload| {
        upload.receivers.iter().map(move |receiver| {
            let (what, note) = (
                format!("↑ {:.16}", sanitize_line(&upload.name)),
                format!("to {}", sanitize_line(&receiver.device.author)),
            );
            let (done, total) = (receiver.sent_bytes.min(upload.bytes), upload.bytes);
            ProgressSnapshot { what: &what, done, total, speed: 0.0, note: &note }.format_line(columns)
        })
    });
    hashing.chain(downloads).chain(uploads).map(|line| Line::from(line).cyan()).collect()
}

/// Renders the member list: online members with their devices and routes, then offline members.
fn member_rows(state: &State, status: &StatusView) -> Vec<Row> {
    let mut present: Vec<&DeviceView> = status.present.iter().collect();
    present.sort_by_key(|device| (&device.author, &device.device));
    let mut rows = Vec::new();
    for devices in present.chunk_by(|one, next| one.author == next.author) {
        let name = &devices[0].author;
        rows.push(Line::from(vec!["● ".green(), sanitize_line(name).fg(rows::colour_for_name(name)).bold()]));
        rows.extend(devices.iter().map(|device| {
            let way = match status.paths.iter().find(|path| path.to.device_id == device.device_id) {
                _ if device.this_device => "this one",
                _ if status.unreachable().iter().any(|it| it.device.device_id == device.device_id) => "no link",
                Some(path) => &path.way,
                None if status.linked.contains(&device.device_id) => "linked",
                None if status.connecting.contains(&device.device_id) => "connecting",
                None => "via others",
            };
            Line::from(vec![format!("  {:<11.11} ", sanitize_line(&device.device)).into(), sanitize_line(way).dim()])
        }));
    }
    let is_here = |id: &String| present.iter().any(|device| device.device_id == *id);
    let away = state.people.iter().filter(|person| {
        !person.me && person.role != "banned" && !person.devices.iter().any(|device| is_here(&device.device_id))
    });
    rows.extend(away.map(|person| {
        Line::from(format!("○ {}", print::format_person_name(&person.display_name, &person.login_name))).dim()
    }));
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use ratatui::crossterm::event::{Event, KeyCode};

    #[test]
    fn chat_renders_at_tiny_terminal_sizes() {
        let mut state = State::new("aa", Some("http://127.0.0.1:7470/潮だまり"));
        let me = serde_json::json!({ "device_id": "a", "device": "机", "author": "ann", "this_device": true });
        let status = serde_json::json!({
            "pool_id": "aa", "pool": "reef", "me": me, "cluster_connected": false, "present": [me], "linked": [],
            "messages": 0, "gaps": true, "unheard": [], "offers": 0, "downloads": [], "pid": 1,
        });
        state.status = Some(serde_json::from_value(status).unwrap());
        state.hashing.extend([(1, (1, 2)), (2, (0, 0))]);
        state.editor.insert("潮だまり\n\nof several lines");
        for (width, height) in (1..30).flat_map(|width| (1..9).map(move |height| (width, height))) {
            let mut terminal = ratatui::Terminal::new(ratatui::backend::TestBackend::new(width, height)).unwrap();
            for key in [KeyCode::PageUp, KeyCode::F(2), KeyCode::PageDown] {
                state.handle_input(Event::Key(key.into()), |_| Vec::new());
                terminal.draw(|frame| state.pane = draw(&state, frame, true)).unwrap();
                let cursor = terminal.get_cursor_position().unwrap();
                assert!(cursor.x < width && cursor.y == height - 1, "{cursor} in {width} by {height}");
            }
        }
    }
}
