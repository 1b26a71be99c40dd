//! `rockpool-node ca`: shows, replaces and retires the cluster's certificate authority.

use std::path::Path;
use std::time::{Duration, Instant};

use clap::{Arg, ArgAction, ArgMatches, Command};
use rockpool_admin::rotation::{Progress, member_progress};
use rockpool_cluster::error::StartError;
use rockpool_database::database::time;
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1::ca_rotation_client::CaRotationClient;
use rockpool_proto::cluster::v1::{self as wire, CaMember, CaStatusReply};
use rockpool_types::{TextContext, Type, encode_text};
use serde_json::json;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};

const AFTER_HELP: &str = "\
Steps:
  rockpool-node ca rotate      nodes and devices move to a new CA; the old one stays trusted
                               now give SQL clients the new ca.crt, which holds both
  rockpool-node ca retire      the old CA is refused, and its key is deleted

The cluster serves throughout. After an interruption, `ca status` names the next step. If the key has leaked, follow \
docs/operating/certificates.md.";

/// How long the running members may take to follow a step.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn command(data: Arg) -> Command {
    let switch =
        |name: &'static str, help: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    let step = |name: &'static str, about: &'static str| {
        Command::new(name).about(about).arg(data.clone()).arg(switch("json", "Print JSON instead of text"))
    };
    Command::new("ca")
        .about("Show or replace the cluster's certificate authority")
        .after_help(AFTER_HELP)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(step("status", "Show the trusted CAs, who has followed a rotation, and the next step"))
        .subcommand(step("rotate", "Create a new CA and start using it; the old one stays trusted"))
        .subcommand(
            step("retire", "Stop trusting the old CA, and delete its key").arg(switch(
                "force",
                "Go on although members can't be reached; those without the new CA are locked out",
            )),
        )
}

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let (step, matches) = matches.subcommand().expect("clap requires a subcommand");
    let folder = data_folder(matches);
    let status = block_on(async {
        match step {
            "rotate" => drop(call(&folder, |mut ca| async move { ca.rotate(wire::RotateCaRequest {}).await }).await?),
            "retire" => {
                let request = wire::RetireCaRequest { force: matches.get_flag("force") };
                call(&folder, |mut ca| async move { ca.retire(request).await }).await?;
            }
            _ => return fetch_status(&folder).await,
        }
        wait_for_members(&folder).await
    })?;
    match matches.get_flag("json") {
        true => print_stdout(&format!("{:#}\n", to_json(&status)))?,
        false => print_stdout(&to_text(&status))?,
    }
    if step != "status" && is_any_member_following(&status) {
        let text = "the step is committed, but a running member has not followed it; its log says why";
        return Err(StartError::Unfinished(text.to_owned()));
    }
    Ok(())
}

/// Calls any member. The folder is read for each call, since its credentials change during a rotation.
async fn call<T, F>(folder: &Path, request: impl Fn(CaRotationClient<Channel>) -> F) -> Result<T, StartError>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let (nodes, request) = (KnownNodes::read(folder)?, &request);
    let called = nodes.call_any_node(|client| async move {
        let reply = request(CaRotationClient::new(client.clone().into_channel())).await;
        reply.map(Response::into_inner).map_err(|status| match status.code() {
            Code::Unimplemented => StartError::Undecided("the node runs a release that can't rotate the CA".to_owned()),
            _ => client.to_operator_error(&status),
        })
    });
    called.await
}

async fn fetch_status(folder: &Path) -> Result<CaStatusReply, StartError> {
    call(folder, |mut ca| async move { ca.status(wire::CaStatusRequest {}).await }).await
}

async fn wait_for_members(folder: &Path) -> Result<CaStatusReply, StartError> {
    let deadline = Instant::now() + FOLLOW_TIMEOUT;
    loop {
        let status = fetch_status(folder).await?;
        if !is_any_member_following(&status) || Instant::now() >= deadline {
            return Ok(status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn progress(status: &CaStatusReply, member: &CaMember) -> Progress {
    member_progress(member, &status.current, &status.previous, &status.next)
}

fn is_any_member_following(status: &CaStatusReply) -> bool {
    status.members.iter().any(|member| matches!(progress(status, member), Progress::Behind | Progress::Switched))
}

fn phase(status: &CaStatusReply) -> &'static str {
    match (status.next.is_empty(), status.previous.is_empty()) {
        (false, _) => "preparing",
        (true, false) => "rotating",
        (true, true) => "steady",
    }
}

fn to_json(status: &CaStatusReply) -> serde_json::Value {
    let fingerprint = |bytes: &[u8]| (!bytes.is_empty()).then(|| hex::encode(bytes));
    let known = |at_us: i64| (at_us != 0).then_some(at_us);
    let member = |member: &CaMember| {
        let state = match progress(status, member) {
            Progress::Unreachable => "unreachable",
            Progress::Behind => "behind",
            Progress::Switched => "switched",
            Progress::UpToDate => "up_to_date",
        };
        let error = member.report.is_none().then_some(&member.unreachable);
        json!({ "node_id": member.node_id, "grpc": member.grpc, "state": state, "error": error })
    };
    let device = |device: &wire::UnconfirmedDevice| {
        let last_seen = known(device.last_seen_at_us);
        json!({ "login_name": device.login_name, "device_name": device.device_name, "last_seen_at_us": last_seen })
    };
    json!({
        "phase": phase(status),
        "current": fingerprint(&status.current),
        "previous": fingerprint(&status.previous),
        "expires_at_us": status.expires_at_us,
        "rotated_at_us": known(status.rotated_at_us),
        "members": status.members.iter().map(member).collect::<Vec<_>>(),
        "joined_since": status.joined_since,
        "join_tokens": status.join_tokens,
        "unconfirmed_devices": status.unconfirmed_devices,
        "devices": status.devices.iter().map(device).collect::<Vec<_>>(),
    })
}

fn format_time(at_us: i64) -> String {
    encode_text(&time(at_us - at_us % 1_000_000), &Type::Timestamptz(None), &TextContext::utc())
}

fn to_text(status: &CaStatusReply) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: String| text += &format!("{name:10}{value}\n");
    line("phase", phase(status).to_owned());
    line("current", format!("{}, valid until {}", hex::encode(&status.current), format_time(status.expires_at_us)));
    if !status.previous.is_empty() {
        line("previous", format!("{}, still trusted", hex::encode(&status.previous)));
    }
    if status.rotated_at_us != 0 {
        line("rotated", format_time(status.rotated_at_us));
    }
    for member in &status.members {
        let state = match progress(status, member) {
            Progress::Unreachable => format!("can't be reached: {}", member.unreachable),
            Progress::Behind => "does not use the current CA yet".to_owned(),
            Progress::Switched => "uses the current CA, but has not finished the last step".to_owned(),
            Progress::UpToDate => "up to date".to_owned(),
        };
        line(&NodeId(member.node_id).to_string(), format!("{}  {state}", member.grpc));
    }
    if !status.joined_since.is_empty() {
        let nodes: Vec<String> = status.joined_since.iter().map(|node| NodeId(*node).to_string()).collect();
        line("joined", format!("{} since the rotation, and received the current key", nodes.join(", ")));
    }
    if status.unconfirmed_devices > 0 {
        let count = status.unconfirmed_devices;
        line(
            "devices",
            format!("{count} not known to pin the current CA. They keep working, but may trust an old key:"),
        );
    }
    for device in &status.devices {
        let seen = if device.last_seen_at_us == 0 { "never".to_owned() } else { format_time(device.last_seen_at_us) };
        line("", format!("{:?} of {:?}, last seen {seen}", device.device_name, device.login_name));
    }
    if !status.next.is_empty() {
        text +=
            "\nA rotation was begun, and its CA is not in use. If it was interrupted, run `rockpool-node ca rotate`.\n";
    } else if !status.previous.is_empty() {
        text += &format!(
            "\nNext: give SQL clients the new ca.crt, then run `rockpool-node ca retire`. That cuts off SQL clients that \
             verify with\nthe old ca.crt, nodes without the current CA, and unused join tokens (now {}).\n",
            status.join_tokens
        );
    }
    text
}
