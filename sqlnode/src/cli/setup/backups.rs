//! Schedules encrypted backups, unless the cluster has a schedule or the operator wants none.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rockpool_backup::backup::BackupStatus;
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::is_stateless;
use rockpool_proto::cluster::v1::BackupSchedule;

use super::plan::Plan;
use super::service::{Service, output_of, this_program};
use crate::cli::backup::check_destination;
use crate::cli::folder::KnownNodes;

const SERVICE_FOLDER: &str = "/var/backups/rockpool";
const SERVICE_KEY: &str = "/etc/rockpool/backup.key";
const FIRST_BACKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the destination for a new schedule. A folder is created, and the service is allowed to write to it.
pub(super) fn prepare(plan: &Plan, service: &mut Service) -> Result<Option<String>, StartError> {
    let destination = match plan.backup_to.as_deref() {
        Some("off") => return Ok(None),
        Some(given) => given.to_owned(),
        None if plan.join.is_some() || refusal_file(service).exists() => return Ok(None),
        None if service.is_systemd => SERVICE_FOLDER.to_owned(),
        None => service.beside_data("-backups").display().to_string(),
    };
    let folder = Path::new(&destination);
    if folder.is_absolute() {
        // Not its parents: a disk that is not mounted must not be replaced by a folder.
        if !folder.exists() {
            let made = fs::DirBuilder::new().mode(0o700).create(folder).and_then(|()| fs::metadata(service.data()));
            made.and_then(|data| lchown(folder, Some(data.uid()), None)).map_err(|error| {
                StartError::Unfinished(format!("can't make {destination}: {error}. Give another --backup-to"))
            })?;
        }
        service.allow_writing(&destination)?;
    }
    Ok(Some(destination))
}

/// Returns the line for the summary. With `may_have_new_ca`, a full backup is taken, since only those hold keys.
pub(super) async fn schedule(
    plan: &Plan,
    to: Option<String>,
    may_have_new_ca: bool,
    service: &Service,
    nodes: &KnownNodes,
) -> Result<String, StartError> {
    if is_stateless(service.data()) {
        return Ok("none: back the database up with its own tools".to_owned());
    }
    let failed = |error| {
        StartError::Unfinished(format!(
            "the node works, but its backups don't: {error}. Give setup another --backup-to"
        ))
    };
    let (existing, key) = (status(nodes).await?.reply.schedule, key_file(service));
    if plan.backup_to.as_deref() == Some("off") {
        let file = refusal_file(service);
        fs::write(&file, "").map_err(StartError::io("write", &file))?;
    }
    let shared = "give setup a shared folder or a bucket with --backup-to";
    let destination = match (to, &existing) {
        (_, Some(existing)) if plan.backup_to.as_ref().is_none_or(|to| *to == existing.destination) => {
            if nodes.members().len() > 1 && check_destination(nodes, &existing.destination).await.is_err() {
                return Ok(format!("AT RISK, since not every node can write to {}: {shared}", existing.destination));
            }
            if may_have_new_ca {
                let mut command = schedule_command(service, &existing.destination, Some(existing))?;
                output_of(command.args(existing.recipients.is_empty().then_some("--unencrypted"))).map_err(failed)?;
            }
            existing.destination.clone()
        }
        (None, Some(_)) => return output_of(base_command(service)?.arg("--off")).map(|_| "off".to_owned()),
        (_, None) if plan.backup_to.is_none() && nodes.members().len() > 1 => return Ok(format!("NONE: {shared}")),
        (None, None) => return Ok("off".to_owned()),
        (Some(to), None) => set_schedule(&to, None, service).map(|()| to).map_err(failed)?,
        (Some(to), Some(old)) => set_schedule(&to, Some(old), service)
            .map(|()| to)
            .map_err(|error| StartError::Unfinished(format!("{error}. Backups still go to {}", old.destination)))?,
    };
    let state = if wait_for_backup(nodes).await.map_err(failed)? { "" } else { "; the first is still running" };
    let advice = format!("\nKeep a copy of these and of their key, {}, on another machine.", key.display());
    Ok(format!("to {destination}{state}{}", if key.exists() { &advice } else { "" }))
}

fn key_file(service: &Service) -> PathBuf {
    if service.is_systemd { SERVICE_KEY.into() } else { service.beside_data("-backup.key") }
}

/// Remembers `--backup-to off`, so that a later run schedules nothing unasked.
fn refusal_file(service: &Service) -> PathBuf {
    key_file(service).with_extension("off")
}

fn base_command(service: &Service) -> Result<Command, StartError> {
    let mut command = Command::new(this_program()?);
    command.args(["backup", "schedule", "--data"]).arg(service.data());
    Ok(command)
}

/// Returns the command that sets the destination. The keys and intervals of an existing schedule stay.
fn schedule_command(service: &Service, to: &str, existing: Option<&BackupSchedule>) -> Result<Command, StartError> {
    let mut command = base_command(service)?;
    command.args(["--to", to]);
    if let Some(old) = existing {
        let times = [("every", old.every_seconds), ("full-every", old.full_every_seconds), ("keep", old.keep_seconds)];
        command
            .args(times.map(|(flag, seconds)| format!("--{flag}={seconds}s")))
            .args(old.without_keys.then_some("--without-keys"));
        command.args(old.recipients.iter().map(|key| format!("--encrypt-to={key}")));
    }
    Ok(command)
}

/// Sets the destination, and makes a key if the schedule has none.
fn set_schedule(to: &str, existing: Option<&BackupSchedule>, service: &Service) -> Result<(), StartError> {
    let (mut command, key) = (schedule_command(service, to, existing)?, key_file(service));
    if existing.is_none_or(|old| old.recipients.is_empty()) {
        // The operator may have moved the private key away.
        let public = key.with_extension("key.pub");
        if !public.exists() {
            output_of(Command::new(this_program()?).args(["backup", "keygen"]).arg(&key))?;
        }
        command.arg("--encrypt-to").arg(public);
    }
    output_of(&mut command).map(drop)
}

/// Returns whether a backup has finished.
async fn wait_for_backup(nodes: &KnownNodes) -> Result<bool, StartError> {
    let deadline = Instant::now() + FIRST_BACKUP_TIMEOUT;
    loop {
        let reply = status(nodes).await?.reply;
        if !reply.errors.is_empty() {
            return Err(StartError::Unfinished(reply.errors.join("; ")));
        }
        if reply.restorable_until > 0 || Instant::now() > deadline {
            return Ok(reply.restorable_until > 0);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

async fn status(nodes: &KnownNodes) -> Result<BackupStatus, StartError> {
    let node = nodes.local_node_client()?;
    BackupStatus::fetch(&node).await.map_err(|status| node.to_operator_error(&status))
}
