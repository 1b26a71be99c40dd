//! `rockpool-node audit`: prints the newest records of the cluster's audit log.

use std::io::Write;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use rockpool_cluster::cluster::{AUDIT_RECORDS_MAX, NodeClient};
use rockpool_cluster::error::StartError;
use rockpool_database::audit::Category;
use rockpool_database::database::time;
use rockpool_proto::cluster::v1::audit_client::AuditClient;
use rockpool_proto::cluster::v1::{AuditRecord, ReadAuditReply, ReadAuditRequest};
use rockpool_session::duration_up_to;
use rockpool_types::{TextContext, Type, encode_text};
use serde_json::json;
use tonic::Code;

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};

const AFTER_HELP: &str = "\
Each line has the time in UTC, the node, the category, the actor and its address, the action, its subject and its outcome. \
The newest record is the last.

  admin    roles, sessions, the console and this program's commands
  schema   schema changes by superusers
  user     what other roles change or attempt
  login    failed logins

Superusers can also query the table system.audit_log.";

const AGE_MAX: Duration = Duration::from_secs(36_500 * 24 * 3_600);
/// Maximum size of the reply, which suffices for the most records of the greatest length.
const REPLY_BYTES_MAX: usize = 32 << 20;

pub(super) fn command(data: Arg) -> Command {
    let category = Arg::new("category").long("category").value_name("NAME").action(ArgAction::Append);
    let since = Arg::new("since").long("since").value_name("DURATION");
    let limit = Arg::new("limit").long("limit").value_name("COUNT").default_value("100");
    Command::new("audit")
        .about("Show who has changed roles, schemas and the cluster, and the failed logins")
        .after_help(AFTER_HELP)
        .arg(data)
        .arg(category.value_parser(Category::ALL.map(Category::name)).help("Only this category; may be repeated"))
        .arg(since.value_parser(parse_age).help("Only records of at most this age, such as 30min, 12h or 7d"))
        .arg(
            limit
                .value_parser(value_parser!(u32).range(1..=i64::from(AUDIT_RECORDS_MAX)))
                .help("Show this many at most"),
        )
        .arg(Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print one JSON object per line"))
}

fn parse_age(text: &str) -> Result<Duration, String> {
    match duration_up_to(text, AGE_MAX, "the maximum is 100 years")? {
        age if age < Duration::from_secs(1) => Err("the minimum is one second; give a unit, as in 12h".to_owned()),
        age => Ok(age),
    }
}

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let request = ReadAuditRequest {
        categories: matches.get_many::<String>("category").unwrap_or_default().cloned().collect(),
        within_us: matches.get_one::<Duration>("since").map_or(0, |age| age.as_secs() * 1_000_000),
        limit: matches.get_one::<u32>("limit").copied().unwrap_or_default(),
    };
    let nodes = KnownNodes::read(&data_folder(matches))?;
    let reply = block_on(nodes.call_any_node(|client| read(client, request.clone())))?;
    if reply.stale {
        let warning = "the node has no majority, so the newest records may be missing";
        let _ = writeln!(std::io::stderr(), "rockpool-node: warning: {warning}");
    }
    let format = if matches.get_flag("json") { json_line } else { text_line };
    print_stdout(&reply.records.iter().map(format).collect::<String>())
}

async fn read(client: NodeClient, request: ReadAuditRequest) -> Result<ReadAuditReply, StartError> {
    let mut audit = AuditClient::new(client.clone().into_channel()).max_decoding_message_size(REPLY_BYTES_MAX);
    audit.read(request).await.map(tonic::Response::into_inner).map_err(|status| match status.code() {
        Code::Unimplemented => StartError::Undecided("the node runs a release without an audit log".to_owned()),
        _ => client.to_operator_error(&status),
    })
}

fn text_line(record: &AuditRecord) -> String {
    let AuditRecord { at_us, node, category, actor, source, action, subject, outcome, detail } = record;
    let at = encode_text(&time(at_us - at_us % 1_000_000), &Type::Timestamptz(None), &TextContext::utc());
    let source = if source.is_empty() { String::new() } else { format!(" from {source}") };
    let detail = if detail.is_empty() { String::new() } else { format!(" {detail:?}") };
    format!("{at} n{node} {category:<6} {actor:?}{source} {action} {subject:?}: {outcome}{detail}\n")
}

fn json_line(record: &AuditRecord) -> String {
    let AuditRecord { at_us, node, category, actor, source, action, subject, outcome, detail } = record;
    let object = json!({
        "at_us": at_us, "node": node, "category": category, "actor": actor, "source": source,
        "action": action, "subject": subject, "outcome": outcome, "detail": detail,
    });
    format!("{object}\n")
}
