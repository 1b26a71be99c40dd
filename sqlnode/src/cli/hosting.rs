//! `rockpool-node policy`, `invite` and `console`.

use std::io::{IsTerminal, Write};
use std::path::Path;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use rockpool_admin::hosting::qr_modules;
use rockpool_backup::backup::usage_error;
use rockpool_cluster::error::StartError;
use rockpool_proto::operations::v1::hosting_client::HostingClient;
use rockpool_proto::operations::v1::{
    Empty, OverviewReply, PolicyChange, PolicyChanges, PolicyValue, SignUpInviteRequest,
};
use rockpool_session::duration_up_to;
use serde_json::json;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::folder::KnownNodes;
use super::setup::SERVICE_DATA;
use super::{block_on, data_folder, print_stdout};

const POLICY_AFTER_HELP: &str = "\
Examples:
  rockpool-node policy
  rockpool-node policy sign_ups=invited relay_bytes=5GB
  rockpool-node policy pools=default

The policy holds for all nodes at once, and is part of backups. A quota that is set for one account or pool takes its place.";

pub(super) const OPEN_WARNING: &str = "Anybody who can reach this node can create an account.";

pub(super) fn commands(data: Arg) -> [Command; 3] {
    let switch = |name: &'static str, help| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    let ttl = |text: &str| duration_up_to(text, Duration::MAX, "");
    [
        Command::new("invite")
            .about("Print a link, and on a terminal its QR code, with which somebody can create an account")
            .after_help(
                "It leads to no pool. Members invite people to their pools themselves, which allows a sign-up too.",
            )
            .arg(
                Arg::new("uses")
                    .long("uses")
                    .value_name("COUNT")
                    .value_parser(value_parser!(u32))
                    .default_value("1")
                    .help("How many accounts it may create"),
            )
            .arg(
                Arg::new("ttl")
                    .long("ttl")
                    .value_name("DURATION")
                    .value_parser(ttl)
                    .default_value("7d")
                    .help("How long it is valid, at most 90 days"),
            )
            .arg(switch("end-all", "End all such invites instead").conflicts_with_all(["uses", "ttl"]))
            .arg(data.clone()),
        Command::new("console").about("Print a link that logs in to the console once, as root").arg(data.clone()),
        Command::new("policy")
            .about("Show or change who may sign up, the default quotas and the contact for push services")
            .after_help(POLICY_AFTER_HELP)
            .arg(
                Arg::new("changes")
                    .value_name("NAME=VALUE")
                    .num_args(1..)
                    .help("What to change; the value may be `default`"),
            )
            .arg(switch("json", "Print JSON instead of a table"))
            .arg(data),
    ]
}

/// Finds the node. Without a folder in the current directory, it is the one that `setup` runs as a service.
fn known_nodes(matches: &ArgMatches) -> Result<KnownNodes, StartError> {
    let (folder, service) = (data_folder(matches), Path::new(SERVICE_DATA));
    let is_default =
        matches.value_source("data") == Some(ValueSource::DefaultValue) && !matches.contains_id("config-data");
    KnownNodes::read(if is_default && !folder.exists() && service.exists() { service } else { &folder })
}

pub(super) fn policy(matches: &ArgMatches) -> Result<(), StartError> {
    let changes = matches.get_many::<String>("changes").into_iter().flatten().map(|change| {
        change
            .split_once('=')
            .ok_or_else(|| usage_error(format!("`{change}` is not NAME=VALUE, such as sign_ups=invited")))
    });
    let (changes, nodes) = (changes.collect::<Result<Vec<_>, _>>()?, known_nodes(matches)?);
    let (values, OverviewReply { sign_ups: here, is_public, .. }) =
        block_on(async { Ok((change_policy(&nodes, &changes).await?, overview(&nodes).await?)) })?;
    if here == "open" && is_public {
        let _ = writeln!(std::io::stderr(), "{OPEN_WARNING}");
    }
    if let Some(rule) = values.iter().find(|it| it.name == "sign_ups" && it.value != here && !here.is_empty()) {
        let is_valid = ["open", "invited", "closed"].contains(&rule.value.as_str());
        let why = if is_valid { "by its own setting `sign_ups`" } else { "because the policy's value is invalid" };
        let _ = writeln!(std::io::stderr(), "At this node sign-ups are {here}, {why}.");
    }
    if matches.get_flag("json") {
        let entries =
            values.iter().map(|it| (it.name.clone(), json!({ "value": it.value, "is_default": it.is_default })));
        return print_stdout(&format!("{:#}\n", serde_json::Value::from_iter(entries)));
    }
    let width = values.iter().map(|it| it.value.len()).max().unwrap_or_default();
    print_stdout(&String::from_iter(
        values.iter().map(|it| format!("{:18}{:width$}  {}\n", it.name, it.value, it.meaning)),
    ))
}

pub(super) fn invite(matches: &ArgMatches) -> Result<(), StartError> {
    let nodes = known_nodes(matches)?;
    if matches.get_flag("end-all") {
        block_on(call(&nodes, async |mut node| node.end_sign_up_invites(Empty {}).await))?;
        return print_stdout("All of the operator's invites have ended. Those to pools stay.\n");
    }
    let (uses, ttl) = matches.get_one("uses").zip(matches.get_one("ttl")).expect("both have defaults");
    let link = block_on(create_invite(&nodes, *uses, *ttl))?;
    if !link.starts_with("http") {
        let _ =
            writeln!(std::io::stderr(), "Phones can't open this link. `rockpool-node setup` gives the node a site.");
    }
    let code = if std::io::stdout().is_terminal() { qr_text(&link) } else { String::new() };
    print_stdout(&format!("{code}{link}\n"))
}

pub(super) fn console(matches: &ArgMatches) -> Result<(), StartError> {
    let link = block_on(console_link(&known_nodes(matches)?))?;
    print_stdout(&format!("{link}\n"))?;
    let _ = writeln!(std::io::stderr(), "{}", console_advice(&link));
    Ok(())
}

pub(super) fn console_advice(link: &str) -> String {
    let local = link.strip_prefix("http://").and_then(|rest| rest.split('/').next());
    let tunnel =
        local.map(|address| format!(" From another computer, first run: ssh -L {address}:{address} THIS_HOST"));
    format!("It works once, within 15 minutes.{}", tunnel.unwrap_or_default())
}

/// Draws a QR code, two rows in each line. The light modules are drawn, and on a terminal the colours are fixed.
pub(super) fn qr_text(link: &str) -> String {
    let (colours, usual) = if std::io::stdout().is_terminal() { ("\x1b[97;40m", "\x1b[0m") } else { ("", "") };
    let line = |rows: &[Vec<bool>]| {
        let pairs = rows[0].iter().zip(&rows[rows.len() - 1]);
        let blocks = pairs.map(|(upper, lower)| ['█', '▀', '▄', ' '][2 * usize::from(*upper) + usize::from(*lower)]);
        format!("{colours}{}{usual}\n", String::from_iter(blocks))
    };
    qr_modules(link).chunks(2).map(line).collect()
}

pub(super) async fn overview(nodes: &KnownNodes) -> Result<OverviewReply, StartError> {
    call(nodes, async |mut node| node.overview(Empty {}).await).await
}

pub(super) async fn change_policy(
    nodes: &KnownNodes,
    changes: &[(&str, &str)],
) -> Result<Vec<PolicyValue>, StartError> {
    let change = |&(name, value): &(&str, &str)| PolicyChange {
        name: name.into(),
        value: (value != "default").then(|| value.into()),
    };
    let changes = changes.iter().map(change).collect();
    Ok(call(nodes, async |mut node| node.change_policy(PolicyChanges { changes }).await).await?.values)
}

pub(super) async fn create_invite(nodes: &KnownNodes, uses: u32, ttl: Duration) -> Result<String, StartError> {
    Ok(call(nodes, async |mut node| node.invite_to_sign_up(SignUpInviteRequest { uses, seconds: ttl.as_secs() }).await)
        .await?
        .link)
}

pub(super) async fn console_link(nodes: &KnownNodes) -> Result<String, StartError> {
    Ok(call(nodes, async |mut node| node.console_link(Empty {}).await).await?.link)
}

async fn call<T>(
    nodes: &KnownNodes,
    call: impl AsyncFnOnce(HostingClient<Channel>) -> Result<Response<T>, Status>,
) -> Result<T, StartError> {
    nodes.call_own_node(async |channel| call(HostingClient::new(channel)).await.map(Response::into_inner)).await
}
