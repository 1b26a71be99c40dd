//! `rockpool-node backup schedule` and `backup status`.

use std::path::Path;
use std::time::Duration;

use clap::{Arg, ArgGroup, ArgMatches, Command};
use futures::future::join_all;
use rockpool_backup::backup::{
    BackupStatus, Schedule, backups_client, check_shared, format_time, is_hidden_from_here, usage_error,
};
use rockpool_cluster::cluster::NodeClient;
use rockpool_cluster::error::StartError;
use rockpool_proto::cluster::v1 as wire;
use rockpool_runtime::Timestamp;
use rockpool_session::duration_up_to;
use serde_json::json;
use tonic::{Code, Status};

use super::common::{recipients, recipients_arg, switch};
use super::report::{format_age, format_moment};
use crate::cli::folder::KnownNodes;
use crate::cli::{block_on, data_folder, print_stdout};

const AFTER_HELP: &str = "\
Examples:
  rockpool-node backup schedule --to s3://bucket/rockpool --encrypt-to backup.key.pub
  rockpool-node backup schedule --off

This replaces the whole schedule, and starts a full backup. The leader writes the backups, so every node needs access to the \
destination: the same shared folder, or S3 credentials in its own environment. Each node is tested first.";

const UNITS_SECONDS: [(&str, u64); 4] = [("d", 86_400), ("h", 3_600), ("min", 60), ("s", 1)];

pub(super) fn commands(data: &Arg) -> [Command; 2] {
    let duration = |name: &'static str, default: &'static str| {
        Arg::new(name).long(name).value_name("DURATION").default_value(default).value_parser(parse_seconds)
    };
    let settings = ["encrypt-to", "unencrypted", "every", "full-every", "keep", "without-keys"];
    let schedule = Command::new("schedule")
        .about("Have the cluster back itself up continuously, for restores to any point in time")
        .after_help(AFTER_HELP)
        .arg(Arg::new("to").long("to").value_name("DIR").help("An absolute path, or s3://BUCKET/PREFIX"))
        .arg(recipients_arg())
        .arg(switch("unencrypted", "Do not encrypt the backups").conflicts_with("encrypt-to"))
        .arg(duration("every", "1min").help("The interval of incremental backups: the most that a disaster loses"))
        .arg(duration("full-every", "1d").help("The interval of full backups"))
        .arg(duration("keep", "7d").help("How far back a restore stays possible; older backups are deleted"))
        .arg(switch("without-keys", "Leave out the CA key and root's password; a restore then creates new ones"))
        .arg(switch("off", "Stop scheduled backups. Their files stay").conflicts_with_all(settings))
        .group(ArgGroup::new("action").args(["to", "off"]).required(true))
        .arg(data.clone());
    let status = Command::new("status")
        .about("Show the backup schedule, and how recent the last backup is")
        .after_help(
            "Exits with 4 if the last attempt failed, backups are overdue, or the latest are not at the destination.",
        )
        .arg(data.clone())
        .arg(switch("json", "Print JSON instead of text"));
    [schedule, status]
}

fn parse_seconds(text: &str) -> Result<u64, &'static str> {
    let has_unit = text.trim_end().ends_with(|letter: char| letter.is_ascii_alphabetic());
    let duration = duration_up_to(text, Duration::MAX, "").ok().filter(|it| has_unit && it.subsec_nanos() == 0);
    duration
        .map(|duration| duration.as_secs())
        .ok_or("expected a whole number with a unit, such as 30s, 5min, 2h or 7d")
}

fn format_seconds(seconds: u64) -> String {
    let (name, unit) = UNITS_SECONDS.into_iter().find(|(_, unit)| seconds.is_multiple_of(*unit)).unwrap_or(("s", 1));
    format!("{}{name}", seconds / unit)
}

fn call_error(node: &NodeClient, status: &Status) -> StartError {
    match status.code() {
        Code::Unimplemented => {
            StartError::Refused("its release has no scheduled backups; upgrade every node".to_owned())
        }
        _ => node.to_operator_error(status),
    }
}

fn schedule_from_arguments(matches: &ArgMatches) -> Result<Option<wire::BackupSchedule>, StartError> {
    let Some(destination) = matches.get_one::<String>("to") else { return Ok(None) };
    let seconds = |name| *matches.get_one::<u64>(name).expect("it has a default");
    let schedule = Schedule::from_wire(wire::BackupSchedule {
        destination: destination.clone(),
        recipients: recipients(matches)?.keys().to_vec(),
        every_seconds: seconds("every"),
        full_every_seconds: seconds("full-every"),
        keep_seconds: seconds("keep"),
        without_keys: matches.get_flag("without-keys"),
    })?;
    if schedule.recipients.is_empty() && !matches.get_flag("unencrypted") {
        return Err(usage_error(
            "backups hold the cluster's secrets: add --encrypt-to with a key from `rockpool-node backup keygen`, or \
             --unencrypted",
        ));
    }
    Ok(Some(schedule.to_wire()))
}

pub(super) fn set(matches: &ArgMatches) -> Result<(), StartError> {
    let schedule = &schedule_from_arguments(matches)?;
    let nodes = KnownNodes::read(&data_folder(matches))?;
    let untested = block_on(async {
        let untested = match schedule {
            Some(schedule) => check_destination(&nodes, &schedule.destination).await?,
            None => String::new(),
        };
        let set = |node: NodeClient| async move {
            let reply =
                backups_client(&node).set_schedule(wire::SetScheduleRequest { schedule: schedule.clone() }).await;
            reply.map_err(|status| call_error(&node, &status))
        };
        nodes.call_any_node(set).await.map(|_| untested)
    })?;
    print_stdout(&match schedule {
        Some(schedule) => format!(
            "Backups are scheduled\n{}{untested}A full backup starts now. Follow it with `rockpool-node backup status`.\n",
            describe_schedule(schedule)
        ),
        None => "No backups are scheduled. Those at the destination stay, and no longer expire.\n".to_owned(),
    })
}

/// Has every member test the destination, since each may become the leader. Returns a line for each that is down.
pub(in crate::cli) async fn check_destination(nodes: &KnownNodes, destination: &str) -> Result<String, StartError> {
    let checks = nodes.clients()?.into_iter().map(|(id, node)| async move {
        let request = wire::CheckDestinationRequest { destination: destination.to_owned() };
        let checked =
            backups_client(&node).check_destination(request).await.map_err(|status| call_error(&node, &status));
        (id, checked.map(|_| node))
    });
    let (mut untested, mut tested) = (String::new(), Vec::new());
    for (id, checked) in join_all(checks).await {
        match checked {
            Ok(node) => tested.push((id, node)),
            Err(StartError::Refused(why)) => {
                return Err(StartError::Refused(format!(
                    "{id} can't write backups, so the schedule is unchanged: {why}"
                )));
            }
            Err(error) => untested += &format!("The access of {id} to the destination is not tested: {error}\n"),
        }
    }
    if let Some((id, node)) = tested.first()
        && Path::new(destination).is_absolute()
        && is_hidden_from_here(node, destination).await
    {
        let hidden = format!("{id} writes to a {destination} that this command does not see");
        if ["/tmp", "/var/tmp"].iter().any(|temporary| Path::new(destination).starts_with(temporary)) {
            return Err(StartError::Refused(format!(
                "{hidden}. A service's temporary folders are private, and deleted when it stops: choose another folder. \
                 The schedule is unchanged"
            )));
        }
        untested += &format!("Warning: {hidden}. In a container, make sure that it is a volume.\n");
    }
    let shared = check_shared(&tested, destination).await;
    shared.map(|()| untested).map_err(|error| StartError::Refused(format!("{error}. The schedule is unchanged")))
}

fn describe_schedule(schedule: &wire::BackupSchedule) -> String {
    let encryption = match schedule.recipients.len() {
        0 => "none: keep the destination as secret as a data folder".to_owned(),
        1 => "to 1 public key".to_owned(),
        count => format!("to {count} public keys"),
    };
    format!(
        "  destination  {}\n  encryption   {encryption}\n  backups      incremental every {}, full every {}, {} the \
         cluster's keys\n  kept for     {}\n",
        schedule.destination,
        format_seconds(schedule.every_seconds),
        format_seconds(schedule.full_every_seconds),
        if schedule.without_keys { "without" } else { "with" },
        format_seconds(schedule.keep_seconds),
    )
}

pub(super) fn status(matches: &ArgMatches) -> Result<(), StartError> {
    let nodes = KnownNodes::read(&data_folder(matches))?;
    let status = block_on(nodes.call_any_node(|node| async move {
        BackupStatus::fetch(&node).await.map_err(|status| call_error(&node, &status))
    }))?;
    print_stdout(&if matches.get_flag("json") { status_json(&status) } else { status_text(&status) })?;
    let reply = status.reply;
    if reply.errors.is_empty() {
        return Ok(());
    }
    Err(StartError::Unreachable(format!("scheduled backups fail on n{}: {}", reply.node, reply.errors.join("; "))))
}

fn status_text(BackupStatus { reply, restorable_ms }: &BackupStatus) -> String {
    let Some(schedule) = &reply.schedule else {
        return "No backups are scheduled. See `rockpool-node backup schedule --help`.\n".to_owned();
    };
    let progress = match reply.restorable_until {
        0 if !reply.errors.is_empty() => format!("  restorable   nothing: {}\n", reply.errors.join("; ")),
        0 => "  restorable   nothing yet: no full backup has finished\n".to_owned(),
        _ => format!(
            "  restorable   up to {}\n  last full    {}\n  written by   n{}\n",
            format_moment(*restorable_ms),
            format_age(reply.last_full_at_us),
            reply.node
        ),
    };
    let age_seconds =
        std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().saturating_sub(restorable_ms / 1_000);
    let was_idle = reply.restorable_until > 0 && reply.errors.is_empty() && age_seconds / 2 > schedule.every_seconds;
    let note =
        if was_idle { "Fewer backups are written while nothing changes. The next one is due now.\n" } else { "" };
    format!("Backups are scheduled\n{}{progress}{note}", describe_schedule(schedule))
}

fn status_json(BackupStatus { reply, restorable_ms }: &BackupStatus) -> String {
    let schedule = reply.schedule.as_ref().map(|schedule| {
        json!({
            "destination": schedule.destination,
            "recipients": schedule.recipients,
            "every_seconds": schedule.every_seconds,
            "full_every_seconds": schedule.full_every_seconds,
            "keep_seconds": schedule.keep_seconds,
            "without_keys": schedule.without_keys,
        })
    });
    let until = Some(Timestamp(reply.restorable_until)).filter(|until| *until > Timestamp::ZERO);
    let status = json!({
        "schedule": schedule,
        "restorable_until": until.map(|_| format_time(*restorable_ms)),
        // A string, because it exceeds the integers that JSON readers keep exact.
        "restorable_timestamp": until.map(|until| until.0.to_string()),
        "last_full_at_us": until.map(|_| reply.last_full_at_us),
        "node": (reply.node > 0).then_some(reply.node),
        "errors": reply.errors,
    });
    format!("{status:#}\n")
}
