//! Schedules encrypted backups, unless the cluster has a schedule or the operator wants none.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rockpool_backup::backup::{BackupStatus, Identities};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{is_stateless, read_identity, write_atomically};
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
        None if has_had_schedule(service)? => return Ok(None),
        None => default_folder(service).display().to_string(),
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
    let before = status(nodes).await?.reply;
    let (existing, is_retry) = (before.schedule, plan.backup_to.is_some() && !before.errors.is_empty());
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
            if may_have_new_ca || is_retry {
                let mut command = schedule_command(service, &existing.destination, Some(existing))?;
                output_of(command.args(existing.recipients.is_empty().then_some("--unencrypted"))).map_err(failed)?;
            }
            existing.destination.clone()
        }
        (None, Some(_)) => return output_of(base_command(service)?.arg("--off")).map(|_| "off".to_owned()),
        (_, None) if plan.backup_to.is_none() && nodes.members().len() > 1 => return Ok(format!("NONE: {shared}")),
        (None, None) => return Ok("off; `backup schedule` starts them".to_owned()),
        (Some(to), _) if (existing.is_none() || to.starts_with('/')) && may_hold_backups(&to, service)? => {
            return Err(StartError::Unfinished(format!(
                "the node works, but its schedule is unchanged: a shorter one would delete earlier backups at {to}. \
                 Choose an empty folder, or run `backup schedule` with your --keep"
            )));
        }
        (Some(to), None) => set_schedule(&to, None, service).map(|()| to).map_err(failed)?,
        (Some(to), Some(old)) => set_schedule(&to, Some(old), service)
            .map(|()| to)
            .map_err(|error| StartError::Unfinished(format!("{error}. Backups still go to {}", old.destination)))?,
    };
    remember_schedule(service);
    let state = if wait_for_backup(nodes).await.map_err(failed)? { "" } else { "; the first is still running" };
    let recipients = status(nodes).await?.reply.schedule.unwrap_or_default().recipients;
    Ok(format!("to {destination}{state}\n{}", key_advice(&recipients, &key_file(service))))
}

/// Names `key` only if it opens the backups. The operator may have scheduled them with another.
fn key_advice(recipients: &[String], key: &Path) -> String {
    let is_recipient = |public: &str| recipients.iter().any(|it| it.eq_ignore_ascii_case(public));
    match Identities::read([key.to_owned()].iter()) {
        _ if recipients.is_empty() => "They are not encrypted. Keep a copy on another machine.".to_owned(),
        Ok(keys) if keys.public_keys().any(is_recipient) => {
            format!(
                "Keep a copy of new backups and of their key, {}, on another machine. Keep earlier keys too.",
                key.display()
            )
        }
        Ok(_) => format!(
            "Their key is not in {}. Test yours with `backup verify`, and keep copies on another machine.",
            key.display()
        ),
        Err(_) => "Keep a copy of these and of their private key on another machine.".to_owned(),
    }
}

fn default_folder(service: &Service) -> PathBuf {
    if service.is_systemd { SERVICE_FOLDER.into() } else { service.beside_data("-backups") }
}

/// Returns whether this cluster has had a schedule. If that was ended, a default one could expire its backups early.
fn has_had_schedule(service: &Service) -> Result<bool, StartError> {
    Ok(cluster_id(service)?.is_some_and(|id| {
        has_entries(&default_folder(service).join(&id))
            || fs::read_to_string(scheduled_file(service)).is_ok_and(|known| known == id)
    }))
}

/// Returns whether this cluster's backups may be at a destination. Only the node has a bucket's credentials.
fn may_hold_backups(destination: &str, service: &Service) -> Result<bool, StartError> {
    match Path::new(destination) {
        folder if folder.is_absolute() => Ok(cluster_id(service)?.is_some_and(|id| has_entries(&folder.join(id)))),
        _ => has_had_schedule(service),
    }
}

fn has_entries(folder: &Path) -> bool {
    fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some())
}

/// Does its best, since the summary is worth more than this note on a full disk.
fn remember_schedule(service: &Service) {
    if let Ok(Some(id)) = cluster_id(service)
        && write_atomically(&scheduled_file(service), id.as_bytes(), 0o600).is_ok()
    {
        let _ = fs::remove_file(refusal_file(service));
    }
}

/// Holds the id of the cluster that has had a schedule. A restored cluster has another id, and gets a new schedule.
fn scheduled_file(service: &Service) -> PathBuf {
    key_file(service).with_extension("scheduled")
}

fn cluster_id(service: &Service) -> Result<Option<String>, StartError> {
    Ok(read_identity(service.data())?.map(|record| record.identity.cluster_id.to_string()))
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
        if !public.exists() && key.exists() {
            let lines = String::from_iter(Identities::read([key].iter())?.public_keys().map(|it| format!("{it}\n")));
            write_atomically(&public, lines.as_bytes(), 0o644)?;
        } else if !public.exists() {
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
