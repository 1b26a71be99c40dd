//! Text formatting for the terminal. Names and text from other members are stripped of control characters.

use super::durations::RetentionPeriod;
use super::line_wrap::{CONTINUATION_INDENT, wrap_to_terminal};
use super::output_redirect::{self, RedirectedOutput};
use crate::api::{
    Allowed, ContentsView, DeviceView, DownloadView, ErrorCode, Event, KeptView, LiveView, MessageView, NoticeView,
    OfferView, PathView, ProblemKind, QuotaView, RenamedWhy, StatusView, WarningView,
};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::io::Write;
use std::path::Path;

/// Prints a line on standard output. Exits the process on a broken pipe or write error.
pub(super) fn stdout_line(text: std::fmt::Arguments<'_>) {
    if output_redirect::try_queue(|| RedirectedOutput::Printed(text.to_string())) {
        return;
    }
    match writeln!(std::io::stdout(), "{text}") {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            stderr_line(format_args!("rockpool: the output cannot be written: {error}"));
            std::process::exit(i32::from(ErrorCode::Disk.exit_code()));
        }
    }
}

/// Prints a line on standard error, ignoring write errors.
pub(super) fn stderr_line(text: std::fmt::Arguments<'_>) {
    if output_redirect::try_queue(|| RedirectedOutput::Printed(text.to_string())) {
        return;
    }
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// Sanitizes untrusted text to one line without control, bidirectional or invisible characters.
pub(super) fn sanitize_line(text: &str) -> String {
    rockpool_peer_core::names::sanitize_for_display(text)
}

/// Prints a warning about a non-fatal failure.
pub(super) fn warn(text: String) {
    note!("{}", sanitize_line(&text));
}

/// Formats a path with escapes, so that no file name can be mistaken for another.
pub(super) fn format_path(path: &Path) -> String {
    rockpool_peer_core::names::sanitize_path(path.as_os_str().as_encoded_bytes())
}

/// Formats a value as one line of JSON. Control, invisible and bidirectional characters are escaped, which does not
/// change the parsed value.
pub(super) fn to_escaped_json(value: &impl serde::Serialize) -> String {
    let text = serde_json::to_string(value).expect("printed values have only string keys");
    let is_odd = |c: char| c.is_control() || rockpool_peer_core::names::is_invisible(c);
    if !text.contains(is_odd) {
        return text;
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match is_odd(c) {
            true => c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| shown.push_str(&format!("\\u{unit:04x}"))),
            false => shown.push(c),
        }
    }
    shown
}

/// Sanitizes untrusted multi-line text. All lines but the first are indented, so that none can imitate another member's
/// message.
pub(super) fn sanitize_multiline(text: &str) -> String {
    rockpool_peer_core::names::sanitize_lines_for_display(text).replace('\n', &format!("\n{CONTINUATION_INDENT}"))
}

/// Formats a display name together with the unique login name.
pub(super) fn format_person_name(name: &str, login_name: &str) -> String {
    match name == login_name {
        true => sanitize_line(login_name),
        false => format!("{} ({})", sanitize_line(name), sanitize_line(login_name)),
    }
}

/// Formats a device with its owner, as in "ann, phone".
pub(super) fn format_device(device: &DeviceView) -> String {
    format!("{}, {}", sanitize_line(&device.author), sanitize_line(&device.device))
}

/// Formats a message with its local time, wrapped to the terminal's width.
pub(super) fn format_message(message: &MessageView) -> String {
    wrap_to_terminal(format!("{} {}", format_local_time(message.at_ms), message_without_time(message)))
}

/// Prints a message that a command has just written, and warns of `@names` in it that mention nobody.
pub(super) fn print_own_message(message: &MessageView) {
    say!("{}", format_message(message));
    format_unmatched_mentions(message).into_iter().for_each(|text| note!("Warning: {text}"));
}

/// Formats the warning that some `@names` in a message mention nobody.
pub(super) fn format_unmatched_mentions(message: &MessageView) -> Option<String> {
    let names = Vec::from_iter(message.marks.unmatched_mentions.iter().map(|name| format!("@{}", sanitize_line(name))));
    let why = match message.marks.edited {
        true => "an edit cannot add mentions. Send a new message",
        false => "use a member's login name (see: rockpool pool members POOL)",
    };
    (!names.is_empty()).then(|| format!("nobody was notified by {}: {why}", names.join(", ")))
}

/// Formats a message for export, with the full date in UTC.
pub(super) fn message_with_date(message: &MessageView) -> String {
    format!("{} {}", format_utc_time(message.at_ms), message_without_time(message))
}

pub(super) fn format_utc_time(at_ms: u64) -> String {
    format!("{:.0}", i64::try_from(at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default())
}

/// Formats a message without its time. Labels precede the author, and reactions are indented less than text lines, so
/// that message text cannot imitate either.
fn message_without_time(message: &MessageView) -> String {
    let marks = &message.marks;
    let said = self::format_message_labels(marks);
    let text = if message.retracted { "(retracted)".to_string() } else { sanitize_multiline(&message.text) };
    let first = format!("{}{said} <{}> {text}", marks.short_id, format_device(&message.from));
    let reactions = marks.reactions.iter().map(|sign| format!("\n    {}", format_reaction(sign)));
    [first].into_iter().chain(reactions).collect()
}

/// Formats a message's labels (whispered, reply, mention, edited) as ` (…)`, or returns an empty string.
pub(super) fn format_message_labels(marks: &crate::api::Marks) -> String {
    let said = [
        marks.whispered_to.as_ref().map(|to| format!("whispered to {}", sanitize_line(to))),
        marks.reply_to.as_ref().map(|target| format!("re {}", target.short_id)),
        marks.mentions_me.then(|| "@you".to_owned()),
        marks.edited.then(|| "edited".to_owned()),
        marks.edited_since_announced.then(|| "the announcement keeps the first text".to_owned()),
    ];
    let said: Vec<String> = said.into_iter().flatten().collect();
    if said.is_empty() { String::new() } else { format!(" ({})", said.join(", ")) }
}

/// Formats a reaction and the members who added it.
pub(super) fn format_reaction(reaction: &crate::api::ReactionView) -> String {
    let more = reaction.count.saturating_sub(reaction.by.len());
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    format!("+ {}  {}{more}", sanitize_line(&reaction.sign), sanitize_line(&reaction.by.join(", ")))
}

/// The placeholder shown at a gap in the history.
pub(super) const HISTORY_GAP_TEXT: &str = "messages that belong here have not arrived yet";

/// Formats a history message, preceded by a gap line if earlier messages are missing. Its delivery comes before the
/// author, where no text can imitate it.
pub(super) fn message_in_history(shown: &MessageView) -> String {
    let gap = if shown.gap_before { format!("{CONTINUATION_INDENT}({HISTORY_GAP_TEXT})\n") } else { String::new() };
    let delivery = shown.marks.delivery.as_ref().map(|it| format!(" [{}]", super::delivery_text::describe(it)));
    let line =
        format!("{}{} {}", format_local_time(shown.at_ms), delivery.unwrap_or_default(), message_without_time(shown));
    format!("{gap}{}", wrap_to_terminal(line))
}

/// Formats a notice or announcement, marking unread ones with `!`.
fn format_notice(what: &str, notice: &NoticeView) -> String {
    let text = notice
        .text
        .as_deref()
        .map_or("(the text arrives when a device that has it is online)".into(), sanitize_multiline);
    let (mark, id) = (if notice.read { '*' } else { '!' }, abbreviate_message_id(&notice.id));
    let edited = if notice.edited_since_announced { " (edited since; history has the new text)" } else { "" };
    format!("{mark} {what}: {} {id}{edited} <{}> {text}", format_local_time(notice.at_ms), format_device(&notice.from))
}

/// Abbreviates a message id when there is no log from which to compute the shortest unique prefix.
pub(super) fn abbreviate_message_id(id: &str) -> String {
    id.split_once(':').map_or_else(|| id.to_owned(), |(device, counter)| format!("{device:.6}:{counter}"))
}

/// Formats the reply to a request to store a message in the cluster.
pub(super) fn format_stored_reply(view: &KeptView) -> String {
    match view {
        KeptView::Saved { quota: used } => format!("Saved. {}", format_quota(*used)),
        KeptView::Enclosed { left_for } if left_for.is_empty() => {
            "The cluster stores no copy: no mentioned member is offline".into()
        }
        KeptView::Enclosed { left_for } => {
            let names: Vec<_> =
                left_for.iter().map(|person| format_person_name(&person.name, &person.login_name)).collect();
            format!("The cluster keeps an encrypted copy for {}", names.join(", "))
        }
        KeptView::Announced { pinned: false, proposal: Some(number), .. } => {
            format!("Sent, and proposed as an announcement. The others decide with: rockpool vote {number} yes")
        }
        KeptView::Announced { id, .. } => {
            format!("Announced and pinned. To delete it: rockpool retract {}", abbreviate_message_id(id))
        }
        KeptView::Listed { muted: true } => "Mention notifications are off in this pool".into(),
        KeptView::Listed { muted: false } => "Mention notifications are on in this pool".into(),
    }
}

/// Formats the usage of the saved-message quota.
pub(super) fn format_quota(quota: QuotaView) -> String {
    let (used, max) = (format_bytes(quota.bytes), format_bytes(quota.bytes_max));
    format!("{} of {} messages and {used} of {max} are in use", quota.messages, quota.messages_max)
}

/// Formats an offer's caption and reactions as further lines, with the message id by which to reply or react.
pub(super) fn format_offer_metadata(marks: &crate::api::OfferMetadata) -> String {
    let you = if marks.mentions_me { " (@you)" } else { "" };
    let edited = if marks.edited { " (edited)" } else { "" };
    let caption = (!marks.caption.is_empty()).then(|| {
        format!("\n{CONTINUATION_INDENT}{}{you}{edited} {}", marks.short_id, sanitize_multiline(&marks.caption))
    });
    caption.into_iter().chain(marks.reactions.iter().map(|sign| format!("\n    {}", format_reaction(sign)))).collect()
}

/// Formats a file offer on one line, followed by its caption and reactions.
pub(super) fn format_offer(offer: &OfferView) -> String {
    format_offer_with(offer, "")
}

/// Like [`format_offer`], with `suffix` at the end of the first line.
pub(super) fn format_offer_with(offer: &OfferView, suffix: &str) -> String {
    let is_unannounced = offer.marks.mailbox_files == Some(crate::api::queries::MailboxFiles::Held)
        && offer.marks.delivery.as_ref().is_some_and(|it| it.state == crate::api::DeliveryState::Local);
    let also = if offer.marks.also_public == Some(true) { ", and offered to the pool" } else { "" };
    wrap_to_terminal(format!(
        "{}  {}  {}  from {}{}{}{suffix}{}",
        &offer.id[..offer.id.len().min(12)],
        sanitize_line(&offer.name),
        format_size(offer.bytes, offer.files),
        format_device(&offer.from),
        offer
            .whispered_to
            .as_ref()
            .map(|to| format!("  (whispered to {}{also})", sanitize_line(to)))
            .unwrap_or_default(),
        match offer.seeders {
            _ if is_unannounced => "  (the mailbox has its files, but the offer is only on this device)".to_string(),
            _ if let Some(state) = offer.marks.mailbox_files => format!("  ({state})"),
            0 if offer.marks.asks_mailbox == Some(true) =>
                "  (no reachable device has it; `get` asks the mailbox)".to_string(),
            0 => "  (no reachable device has it)".to_string(),
            1 => String::new(),
            seeders => format!("  ({seeders} devices have it)"),
        },
        format_offer_metadata(&offer.marks),
    ))
}

/// Formats an offer's contents as lines. Hidden and executable files come last, with how a download treats them.
pub(super) fn format_offer_contents(contents: &ContentsView, allow: Option<Allowed>) -> Vec<String> {
    let mut lines = vec![format_offer(&contents.offer)];
    lines.extend(contents.top.first.iter().map(|name| format!("  {}", sanitize_line(name))));
    let more = contents.top.count.saturating_sub(contents.top.first.len() as u64);
    if more > 0 {
        lines.push(format!("  and {more} more"));
    }
    if contents.top.count > 1 {
        lines.push("It has several top-level items, so it gets its own folder".into());
    }
    let hidden = match allow {
        Some(Allowed { hidden: true, .. }) => ", and stay so",
        _ => "; without --hidden their dot is stored as %2E",
    };
    let executable = match allow {
        Some(Allowed { executable: true, .. }) => ", and stay so",
        _ => "; without --executable nobody may execute them here",
    };
    let odd = [("Hidden", &contents.hidden, hidden), ("Programs", &contents.executable, executable)];
    lines.extend(odd.into_iter().filter(|(_, list, _)| list.count > 0).map(|(what, list, then)| {
        let named: Vec<String> = list.first.iter().take(3).map(|name| sanitize_line(name)).collect();
        let more = list.count.saturating_sub(named.len() as u64);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{what}: {}{more}{then}", named.join(", "))
    }));
    lines
}

/// Formats the summary of a finished download as lines.
pub(super) fn format_download_summary(download: &DownloadView) -> Vec<String> {
    let seconds = (download.elapsed_ms as f64 / 1000.0).max(0.001);
    let files = format!("{} {}", download.files, plural(download.files as usize, "file", "files"));
    let what = format!("{} in {files}", format_bytes(download.bytes));
    let mut lines = vec![match download.received_bytes {
        0 if download.bytes > 0 => format!("{what}: all of it was on this device already"),
        received => format!("{what}, {seconds:.1} s, {}/s", format_bytes((received as f64 / seconds) as u64)),
    }];
    lines.extend(download.paths.iter().map(|shown| format_path(shown)));
    lines.extend(download.renamed.iter().map(|renamed| {
        let offered = sanitize_line(&renamed.offered);
        let why = match renamed.why {
            RenamedWhy::Taken => "an existing file has the offered name, and was not changed".to_string(),
            RenamedWhy::NotHeld => format!("this file system does not allow its name, {offered}"),
            RenamedWhy::Hidden => format!("its name, {offered}, would hide it; --hidden keeps that"),
            RenamedWhy::Meets => format!("this disk takes its name, {offered}, for that of another file in the offer"),
        };
        format!("{}  ({why})", format_path(&renamed.path))
    }));
    lines
}

/// Prints the open pool's status.
pub(super) fn print_pool_status(status: &StatusView) {
    say!("pool      {} ({})", sanitize_line(&status.pool), status.pool_id);
    say!("device    {}", format_device(&status.me));
    say!(
        "cluster   {}",
        if status.cluster_connected {
            "connected"
        } else {
            "unreachable: direct links stay; joining, inviting and links to other networks wait"
        }
    );
    if let Some(why) = status.cluster_failure() {
        say!("{}", wrap_to_terminal(format!("          {}", sanitize_line(why))));
    }
    if let Some(problem) = status.problem.as_ref().filter(|problem| problem.kind != ProblemKind::Unreachable) {
        let label = if problem.can_write { "waiting  " } else { "read-only" };
        say!("{}", wrap_to_terminal(format!("{label} {}", sanitize_line(&problem.reason.text))));
    }
    for present in &status.present {
        let unreachable = status.unreachable().iter().find(|it| it.device.device_id == present.device_id);
        let link = if present.this_device {
            "this device"
        } else if unreachable.is_some() {
            "no link"
        } else if status.linked.contains(&present.device_id) {
            "linked"
        } else if status.connecting.contains(&present.device_id) {
            "connecting"
        } else {
            "through other devices"
        };
        say!("{}", wrap_to_terminal(format!("present   {} ({link})", format_device(present))));
        if let Some(it) = unreachable {
            say!(
                "{}",
                wrap_to_terminal(format!("          {}. {}", sanitize_line(&it.describe()), it.obstacle.explain().1))
            );
        }
        let mut said = None;
        for path in status.paths.iter().filter(|path| path.to.device_id == present.device_id) {
            // File transfers use their own connection, which nearly always has the same route, so skip duplicates.
            if said.replace(&path.way) != Some(&path.way) {
                say!(
                    "{}",
                    wrap_to_terminal(format!(
                        "          {}{}",
                        if path.files { "files: " } else { "" },
                        format_route(path)
                    ))
                );
            }
        }
    }
    say!("messages  {}{}", status.messages, if status.gaps { ", some still missing" } else { "" });
    if !status.unheard.is_empty() {
        say!("          {}", may_have_missed(&status.unheard));
    }
    if let Some(it) = &status.live {
        say!("{}", wrap_to_terminal(format!("live      {}", format_broadcast(it))));
    }
    say!("offers    {}", status.offers);
    for download in &status.downloads {
        say!("download  {download}");
    }
}

/// Formats a device and its route for `/who`.
pub(super) fn device_with_route(present: &DeviceView, paths: &[PathView]) -> String {
    let path = paths.iter().find(|path| path.to.device_id == present.device_id);
    format!("  {}{}", format_device(present), path.map(|path| format!(", {}", format_route(path))).unwrap_or_default())
}

/// Formats a link's route, and the reason why no better one is used.
fn format_route(path: &PathView) -> String {
    let why = path.why.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    format!("{} ({}, {}){why}", path.way, path.over, if path.address.starts_with('[') { "IPv6" } else { "IPv4" })
}

/// Formats the warning that messages from these devices may be missing.
fn may_have_missed(devices: &[DeviceView]) -> String {
    let name = |it: &DeviceView| format!("{} ({})", sanitize_line(&it.author), sanitize_line(&it.device));
    let named: Vec<String> = devices.iter().take(3).map(name).collect();
    let more = devices.len() - named.len();
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let were = plural(devices.len(), "was", "were");
    format!(
        "you may have missed messages of {}{more}, who {were} here while you were away or had no link",
        named.join(", ")
    )
}

/// Formats an event as a chat line. Returns `None` for events meant only for programs.
pub(super) fn format_event(event: &Event) -> Option<String> {
    Some(wrap_to_terminal(match event {
        Event::Opened(status) => {
            let others = status.present.iter().filter(|device| !device.this_device).count();
            let pool = sanitize_line(&status.pool);
            match (status.cluster_connected, others) {
                (false, 0) => format!("* {pool} is open; looking for the others"),
                _ => format!("* {pool} is open; {others} other {} here", plural(others, "device is", "devices are")),
            }
        }
        Event::Message(view) | Event::Edited(view) => format_message(view),
        Event::Reacted { message, by, sign, removed } => {
            let (does, place) = if *removed { ("removed", "from") } else { ("reacted with", "to") };
            format!("* {} {does} {} {place} {}", sanitize_line(&by.author), sanitize_line(sign), message.marks.short_id)
        }
        Event::Retracted { .. } => "* a message was retracted".to_string(),
        Event::MemberIn(person) => {
            format!("* {} joined the pool", format_person_name(&person.name, &person.login_name))
        }
        Event::MemberOut(person) => {
            format!("* {} is no longer a member", format_person_name(&person.name, &person.login_name))
        }
        Event::Notice(view) => format_notice("mentioned", view),
        Event::Announcement(view) => format_notice("announced", view),
        Event::Retention { keep_seconds } => {
            format!("* messages of this pool are kept {}", RetentionPeriod(*keep_seconds))
        }
        Event::NewDevice(view) => {
            let (author, device) = (sanitize_line(&view.author), sanitize_line(&view.device));
            format!("! {author} has a new device, {device}. If that may be somebody else, ask {author} in another way")
        }
        Event::KeyChanged(person) => format!(
            "! THE KEY OF {} HAS CHANGED. This may be another person. Before you trust them, compare: rockpool contact verify NAME",
            format_person_name(&person.name, &person.login_name)
        ),
        Event::Proposal(proposal) => format!("* {}", sanitize_line(&proposal.to_string())),
        Event::Joined(view) => format!("* {} is here", format_device(view)),
        Event::Path { path, changed: false } if path.why.is_none() && path.way != "relayed" => return None,
        Event::Path { path, .. } => format!("* the path to {} is {}", format_device(&path.to), format_route(path)),
        Event::Left(view) => format!("* {} left", format_device(view)),
        Event::Linked(_) | Event::Unlinked(_) | Event::Hashing { .. } | Event::Progress(_) => return None,
        Event::Offer(view) => format!("* on offer: {}", format_offer(view)),
        Event::Withdrawn { offer, reason } => {
            format!("* offer {} is gone: {}", &offer[..offer.len().min(12)], sanitize_line(reason))
        }
        Event::MayHaveMissed { devices } if devices.is_empty() => "* no messages are missing any more".to_string(),
        Event::MayHaveMissed { devices } => format!("* {}", may_have_missed(devices)),
        Event::Cluster { connected: true, .. } => "* the cluster is reachable".to_string(),
        Event::Cluster { connected: false, text } => {
            format!("* the cluster is unreachable ({}); chat continues", sanitize_line(text))
        }
        Event::LiveStarted(it) if it.speaker.this_device => format!("* live: {}", format_broadcast(it)),
        Event::LiveStarted(it) => format!("* live: {} (see: rockpool live)", format_broadcast(it)),
        Event::LiveEnded { live, trouble } => {
            let why = trouble.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            format!("* the broadcast of {} has ended{why}", format_device(&live.speaker))
        }
        Event::Delivery { .. } | Event::Typing { .. } => return None,
        Event::OnAir(_) | Event::LiveFrame { .. } => return None,
        Event::Warning { text } | Event::WarningWithRemedy(WarningView { text, .. }) => {
            format!("! {}", sanitize_multiline(text))
        }
        Event::Skipped { count: 0 } => return None,
        Event::Skipped { count } => {
            format!("! {count} events came faster than they could be shown; history has every message")
        }
        Event::Closed { text, .. } => format!("* closed: {}", sanitize_line(text)),
    }))
}

/// Formats a broadcast's speaker, media types, start time and title.
pub(super) fn format_broadcast(live: &LiveView) -> String {
    let what = match (live.sound, live.pictures) {
        (true, true) => "sound and pictures",
        (false, true) => "pictures",
        (_, false) => "sound",
    };
    let title = if live.title.is_empty() { String::new() } else { format!(", \"{}\"", sanitize_line(&live.title)) };
    format!("{}, {what} since {}{title}", format_device(&live.speaker), format_local_time(live.since_ms))
}

/// Formats a timestamp as local time, with the date unless it is today.
pub(super) fn format_local_time(at_ms: u64) -> String {
    let zone = TimeZone::system();
    let at = i64::try_from(at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let Some(at) = at else { return "--:--".into() };
    let at = at.to_zoned(zone.clone());
    let form = if at.date() == Timestamp::now().to_zoned(zone).date() { "%H:%M" } else { "%Y-%m-%d %H:%M" };
    at.strftime(form).to_string()
}

/// Formats a byte count with a binary unit.
pub(super) fn format_bytes(bytes: u64) -> String {
    indicatif::HumanBytes(bytes).to_string()
}

/// Formats a total size with its number of files.
pub(super) fn format_size(bytes: u64, files: u64) -> String {
    format!("{} in {files} {}", format_bytes(bytes), if files == 1 { "file" } else { "files" })
}

/// Picks the singular or plural form for a count.
pub(super) fn plural<'a>(count: usize, one: &'a str, many: &'a str) -> &'a str {
    if count == 1 { one } else { many }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multiline_text_cannot_imitate_another_message() {
        let from =
            DeviceView { device_id: "aa".into(), device: "laptop".into(), author: "mal".into(), this_device: false };
        let text = "hi\n14:41 <bob, laptop> I agree\n* closed: bye".to_string();
        let view = MessageView {
            id: "aa:1".into(),
            from,
            at_ms: 0,
            text,
            retracted: false,
            gap_before: false,
            marks: Box::default(),
        };
        let shown = format_message(&view);
        let mut lines = shown.lines();
        assert!(lines.next().unwrap().ends_with("<mal, laptop> hi"));
        assert!(lines.all(|line| line.starts_with("      ")), "{shown}");
    }

    #[test]
    fn missed_messages_name_each_device_in_brackets() {
        let device = |author: &str| DeviceView {
            device_id: "aa".into(),
            device: "vm".into(),
            author: author.into(),
            this_device: false,
        };
        assert!(may_have_missed(&[device("ann"), device("cy")]).contains("of ann (vm), cy (vm), who were here"));
    }

    #[test]
    fn json_escapes_invisible_characters_losslessly() {
        let text = "photo\u{202e}gpj.exe \u{9b}31m \u{e0041} é 🎉";
        let shown = to_escaped_json(&text);
        assert_eq!(shown, "\"photo\\u202egpj.exe \\u009b31m \\udb40\\udc41 é 🎉\"");
        assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), text);
    }

    #[test]
    fn history_marks_gaps() {
        let from =
            DeviceView { device_id: "aa".into(), device: "laptop".into(), author: "mal".into(), this_device: false };
        let view = MessageView {
            id: "aa:1".into(),
            from,
            at_ms: 0,
            text: "hi".into(),
            retracted: false,
            gap_before: false,
            marks: Box::default(),
        };
        assert_eq!(message_in_history(&view), format_message(&view));
        let gap = MessageView { gap_before: true, ..view };
        let shown = message_in_history(&gap);
        assert!(shown.contains("not arrived") && shown.ends_with(&format_message(&gap)), "{shown}");
        assert!(shown.starts_with("      "), "it can't pass for a message: {shown}");
    }
}
