//! `rockpool-node changes`: prints the change feed as JSON lines, and carries it on from another node after a failure.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::{Arg, ArgAction, ArgMatches, Command};
use rockpool_cluster::cluster::{NodeClient, root_cause};
use rockpool_cluster::error::StartError;
use rockpool_proto::cluster::v1::change_feed_client::ChangeFeedClient;
use rockpool_proto::cluster::v1::feed_event::Change;
use rockpool_proto::cluster::v1::{FeedEvent, FeedReply, FeedRow, FollowFeedRequest};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::folder::KnownNodes;
use super::{block_on, data_folder};

const AFTER_HELP: &str = "\
Each line is a JSON object whose `event` is insert, update, delete, table, drop or checkpoint. Give any line's \
`cursor` to --after, with the same tables, to get exactly the events after it. Nodes keep changes for --keep-versions.

  rockpool-node changes --table orders --snapshot      all rows, and then every change
  rockpool-node changes --after -5min --until-now      what the last five minutes changed

The command moves to another node when one fails. It exits with 4 if none has answered for a minute, and with 3 if the \
changes are no longer stored.";

/// How long a node may be silent. It sends a reply every second.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the command tries the nodes in turn without any reply.
const GIVE_UP_AFTER: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How often a checkpoint is printed while only other tables change.
const CHECKPOINT_PERIOD: Duration = Duration::from_secs(10);

pub(super) fn command(data: Arg) -> Command {
    let table = Arg::new("table").long("table").value_name("NAME").action(ArgAction::Append);
    let after = Arg::new("after").long("after").value_name("POSITION").allow_hyphen_values(true);
    let flag = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue);
    Command::new("changes")
        .about("Print every committed change to the rows of tables, as JSON")
        .after_help(AFTER_HELP)
        .arg(data)
        .arg(table.help("Only this table; may be repeated [default: all outside the schemas meta and system]"))
        .arg(after.help("Start after this cursor, or at a time such as -5min or 2026-03-01T14:30:00Z [default: now]"))
        .arg(flag("snapshot").help("First print every table and row as of the start"))
        .arg(flag("until-now").help("Exit after the commits that were made before this command"))
}

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let request = FollowFeedRequest {
        tables: matches.get_many::<String>("table").unwrap_or_default().cloned().collect(),
        after: matches.get_one::<String>("after").cloned().unwrap_or_default(),
        snapshot: matches.get_flag("snapshot"),
    };
    let follower = Follower {
        request,
        until_now: matches.get_flag("until-now"),
        has_started: false,
        failing_since: None,
        checkpoint: None,
        has_uncheckpointed_events: false,
    };
    block_on(follower.follow_any_node(&data_folder(matches)))
}

/// Why the feed from one node has ended.
enum FeedEnd {
    Exit(Result<(), StartError>),
    /// Another node, or this one later, may carry it on.
    Interrupted(String),
}

impl From<Status> for FeedEnd {
    fn from(status: Status) -> FeedEnd {
        match status.code() {
            Code::InvalidArgument | Code::OutOfRange | Code::PermissionDenied => {
                FeedEnd::Exit(Err(StartError::Refused(status.message().to_owned())))
            }
            Code::Unimplemented => {
                FeedEnd::Interrupted("it has no change feed: it is stateless, or of an earlier release".to_owned())
            }
            // Only the transport's errors have a source, and their texts are about TLS and HTTP/2.
            Code::Unknown | Code::Internal if std::error::Error::source(&status).is_some() => {
                FeedEnd::Interrupted("the connection broke".to_owned())
            }
            _ => FeedEnd::Interrupted(root_cause(&status)),
        }
    }
}

struct Follower {
    /// The request for the events after those that were printed.
    request: FollowFeedRequest,
    until_now: bool,
    has_started: bool,
    failing_since: Option<Instant>,
    /// The last checkpoint's cursor, and when it was printed.
    checkpoint: Option<(String, Instant)>,
    has_uncheckpointed_events: bool,
}

fn warn(text: &str) {
    let _ = writeln!(std::io::stderr(), "rockpool-node: warning: {text}");
}

impl Follower {
    async fn follow_any_node(mut self, folder: &Path) -> Result<(), StartError> {
        loop {
            // Members and certificates may change while the command runs.
            let (clients, mut failures) = (KnownNodes::read(folder)?.clients()?, Vec::new());
            for (node, client) in clients {
                let reason = match self.follow(client).await {
                    Ok(()) => "it ended the stream".to_owned(),
                    Err(FeedEnd::Interrupted(reason)) => reason,
                    Err(FeedEnd::Exit(result)) => return result,
                };
                if self.has_started && self.failing_since.is_none() {
                    warn(&format!("no changes from {node} ({reason}); trying the nodes in turn"));
                }
                self.failing_since.get_or_insert_with(Instant::now);
                failures.push(format!("{node}: {reason}"));
            }
            if !self.has_started || self.failing_since.is_some_and(|since| since.elapsed() >= GIVE_UP_AFTER) {
                return Err(StartError::Unreachable(format!("no node serves the feed ({})", failures.join("; "))));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn follow(&mut self, client: NodeClient) -> Result<(), FeedEnd> {
        // A reply ends with a whole event, and nothing limits the text of a row.
        let mut feed = ChangeFeedClient::new(client.into_channel()).max_decoding_message_size(usize::MAX);
        let silent = |_| FeedEnd::Interrupted("it does not answer".to_owned());
        let call = tokio::time::timeout(REPLY_TIMEOUT, feed.follow(self.request.clone()));
        let (mut replies, mut is_first) = (call.await.map_err(silent)??.into_inner(), true);
        while let Some(reply) = tokio::time::timeout(REPLY_TIMEOUT, replies.message()).await.map_err(silent)?? {
            // A node that cannot read the changes still sends its first reply.
            if !is_first || !self.has_started {
                self.failing_since = None;
            }
            (is_first, self.has_started) = (false, true);
            self.print(reply)?;
        }
        Ok(())
    }

    fn print(&mut self, reply: FeedReply) -> Result<(), FeedEnd> {
        if let Some(table) = reply.missing_tables.first() {
            // At an earlier position, a table may be yet to come.
            if self.request.after.is_empty() {
                let text = format!("there is no table {table} (a view has no feed: follow its tables)");
                return Err(FeedEnd::Exit(Err(StartError::Refused(text))));
            }
            warn(&format!("at this position there is no table {}", reply.missing_tables.join(", ")));
        }
        let mut lines = String::new();
        for event in &reply.events {
            let unknown = || StartError::Refused("the node sends events that this release does not know".to_owned());
            lines += &format!("{}\n", event_json(event).ok_or_else(|| FeedEnd::Exit(Err(unknown())))?);
            self.has_uncheckpointed_events = true;
        }
        let is_last = self.until_now && reply.caught_up;
        let is_due = self.checkpoint.as_ref().is_none_or(|(cursor, printed)| {
            *cursor != reply.cursor && (is_last || printed.elapsed() >= CHECKPOINT_PERIOD)
        });
        if reply.between_commits && (is_due || self.has_uncheckpointed_events) {
            lines += &format!("{}\n", json!({ "event": "checkpoint", "cursor": reply.cursor }));
            (self.checkpoint, self.has_uncheckpointed_events) = (Some((reply.cursor.clone(), Instant::now())), false);
        }
        (self.request.after, self.request.snapshot) = (reply.cursor, false);
        let mut out = std::io::stdout().lock();
        match out.write_all(lines.as_bytes()).and_then(|()| out.flush()) {
            Ok(()) if !is_last => Ok(()),
            Err(source) if source.kind() != ErrorKind::BrokenPipe => {
                let path = PathBuf::from("standard output");
                Err(FeedEnd::Exit(Err(StartError::Io { action: "write", path, source })))
            }
            _ => Err(FeedEnd::Exit(Ok(()))),
        }
    }
}

/// Returns `None` for a kind of event from a later release, which must not be skipped.
fn event_json(event: &FeedEvent) -> Option<Value> {
    let mut object = match event.change.as_ref()? {
        Change::Defined(table) => {
            let columns = table.columns.iter().map(|column| {
                json!({ "number": column.number, "name": column.name, "type": column.type_name, "fill": column.fill })
            });
            let columns: Vec<Value> = columns.collect();
            json!({ "event": "table", "columns": columns, "key": table.key, "reset": table.reset })
        }
        Change::Dropped(_) => json!({ "event": "drop" }),
        Change::Row(row) => {
            let kind = match (&row.before, &row.after) {
                (None, _) => "insert",
                (_, None) => "delete",
                _ => "update",
            };
            let [key, before, after] = [&row.key, &row.before, &row.after].map(|row| row.as_ref().map(row_json));
            json!({ "event": kind, "key": key, "before": before, "after": after })
        }
    };
    // A timestamp has more digits than many JSON parsers keep in a number.
    object["timestamp"] = json!(event.timestamp.to_string());
    object["table"] = json!(event.table);
    object["cursor"] = json!(event.cursor);
    Some(object)
}

fn row_json(row: &FeedRow) -> Value {
    Value::Object(row.values.iter().map(|value| (value.column.clone(), json!(value.text))).collect())
}
