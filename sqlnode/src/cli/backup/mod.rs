//! `rockpool-node backup` with its subcommands, and `restore`.

mod common;
mod report;
mod restore;
mod schedule;

pub(super) use schedule::check_destination;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Arg, ArgMatches, Command, value_parser};
use common::{
    destination, destination_arg, identities, identities_arg, progress_printer, recipients, recipients_arg,
    run_until_signal, switch,
};
use report::{describe_inventory, describe_local_backup, describe_manifest};
use rockpool_backup::backup::{
    self, Archive, BackupKeys, BackupTarget, Destination, Inventory, Manifest, Source, Storage,
};
use rockpool_cluster::error::StartError;
use rockpool_database::clock::Timeline;

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};
pub(super) use restore::run as restore;

/// The exit status for a backup that was written or verified, but lacks data that could not be read.
const PARTIAL_BACKUP_STATUS: u8 = 5;

const AFTER_HELP: &str = "\
Examples:
  rockpool-node backup --data /var/lib/rockpool --to /backups/monday
  rockpool-node backup --data /var/lib/rockpool --to s3://bucket/monday --encrypt-to backup.key.pub
  rockpool-node backup --local --data /var/lib/rockpool --to /backups/rescued
  rockpool-node backup verify /backups/monday

The cluster keeps serving. The backup has every write that was acknowledged before the command, and no partial transaction. \
Unless it is encrypted, protect it like a data folder. `rockpool-node restore` creates a new cluster from it.

--local needs no running node and no majority. It says up to which commit the folder reaches, and exits with 5 if the backup \
was written but some data could not be read.

For S3, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE; also AWS_REGION, and AWS_ENDPOINT_URL \
for a server other than AWS.";

const LOCAL_ADVICE: &str = "If the cluster can't be brought back, add --local to read this node's folder alone";

/// Defines the `backup` and `restore` commands. `data` is the flag that names a node's folder.
pub(super) fn commands(data: Arg) -> [Command; 2] {
    let source = || destination_arg().help("A backup, or the destination of scheduled ones: a folder or an s3:// URL");
    let verify = Command::new("verify")
        .about("Verify a backup's checksums; needs no cluster")
        .after_help("With --identity, it also decrypts an encrypted backup and checks its content.")
        .args([source(), identities_arg()]);
    let list = Command::new("list").about("Show the times that backups can restore; needs no cluster").arg(source());
    let key_file = Arg::new("file").value_name("FILE").value_parser(value_parser!(PathBuf)).required(true);
    let keygen = Command::new("keygen")
        .about("Create a key pair for encrypted backups")
        .arg(key_file.help("The new file for the private key. The public key goes to FILE.pub"));
    let backup = Command::new("backup")
        .about("Write a consistent snapshot of the cluster to a folder or a bucket, or schedule backups")
        .after_help(AFTER_HELP)
        .subcommand_negates_reqs(true)
        .args_conflicts_with_subcommands(true)
        .subcommands([verify, list, keygen])
        .subcommands(schedule::commands(&data))
        .arg(destination_arg().long("to").help("An empty or new folder, or s3://BUCKET/PREFIX"))
        .arg(data.clone())
        .arg(switch("without-keys", "Leave out the CA key and root's password; a restore then creates new ones"))
        .arg(recipients_arg())
        .arg(switch("local", "Read the data folder instead of asking the cluster; changes nothing in it"))
        .arg(
            switch("committed-only", "Leave out log entries that the node does not know to be committed")
                .requires("local"),
        );
    [backup, restore::command(data)]
}

pub(super) fn run(matches: &ArgMatches) -> Result<ExitCode, StartError> {
    let done = match matches.subcommand() {
        None => return take(matches),
        Some(("verify", matches)) => return block_on(verify(matches)),
        Some(("list", matches)) => block_on(list(matches)),
        Some(("keygen", matches)) => keygen(matches),
        Some(("schedule", matches)) => schedule::set(matches),
        Some(("status", matches)) => schedule::status(matches),
        Some(_) => unreachable!("clap refuses what isn't listed in commands()"),
    };
    done.map(|()| ExitCode::SUCCESS)
}

fn exit_code(manifest: &Manifest) -> ExitCode {
    if manifest.losses.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(PARTIAL_BACKUP_STATUS) }
}

fn take(matches: &ArgMatches) -> Result<ExitCode, StartError> {
    let (data, destination, progress) = (data_folder(matches), destination(matches)?, progress_printer());
    let mut target =
        BackupTarget { storage: Storage::open(&destination)?, recipients: recipients(matches)?, keys: None };
    let read_keys = || (!matches.get_flag("without-keys")).then(|| BackupKeys::read_from_folder(&data)).transpose();
    let left = match destination {
        Destination::Folder(_) => "nothing of the backup was kept",
        Destination::Bucket { .. } => "the objects written so far are not a backup, and can be deleted",
    };
    let (manifest, details) = if matches.get_flag("local") {
        destination.check_outside(&data)?;
        target.keys = read_keys().map_err(|error| StartError::Damaged {
            path: data.clone(),
            reason: format!("the cluster's keys can't be read ({error}). Check --data, or add --without-keys"),
        })?;
        let committed_only = matches.get_flag("committed-only");
        let local = run_until_signal(backup::take_local_backup(&data, committed_only, &target, &progress), left)?;
        let details = describe_local_backup(&local, committed_only);
        (local.manifest, details)
    } else {
        let nodes = KnownNodes::read(&data)?;
        target.keys = read_keys()?;
        let taking = nodes.call_any_node(|node| backup::take_backup(node, &target, &progress));
        let manifest = run_until_signal(taking, left).map_err(|error| match error {
            StartError::Unreachable(why) | StartError::Undecided(why) => {
                StartError::Unreachable(format!("{why}\n{LOCAL_ADVICE}"))
            }
            other => other,
        })?;
        (manifest, String::new())
    };
    print_stdout(&format!(
        "{} is written{}{}\n{}{details}",
        target.storage.path().display(),
        if manifest.losses.is_empty() { "" } else { ", but it is PARTIAL" },
        if manifest.is_encrypted { "" } else { ". Keep it as secret as a data folder" },
        describe_manifest(&manifest)
    ))?;
    Ok(exit_code(&manifest))
}

async fn verify(matches: &ArgMatches) -> Result<ExitCode, StartError> {
    const NOT_DECRYPTED: &str =
        "Only checksums were verified. To test the private key and the content, add --identity.\n";
    let (storage, identities) = (Storage::open(&destination(matches)?)?, identities(matches)?);
    let (path, progress) = (storage.path(), progress_printer());
    let note = |is_encrypted: bool| if is_encrypted && identities.is_empty() { NOT_DECRYPTED } else { "" };
    match Source::detect(storage).await? {
        Source::Single(storage) => {
            let manifest = Archive::open_and_verify(storage, &identities, &progress).await?.manifest;
            let verdict = if manifest.losses.is_empty() { "whole" } else { "intact, but PARTIAL" };
            let (description, note) = (describe_manifest(&manifest), note(manifest.is_encrypted));
            print_stdout(&format!("{} is {verdict}\n{description}{note}", path.display()))?;
            Ok(exit_code(&manifest))
        }
        Source::Scheduled(clusters) => {
            let mut is_encrypted = false;
            for cluster in clusters {
                let (inventory, timeline) = print_inventory(&cluster).await?;
                backup::verify_scheduled(&cluster, &inventory, &timeline, &identities, &progress).await?;
                is_encrypted |= inventory.fulls.iter().any(|full| full.manifest().is_some_and(|it| it.is_encrypted));
            }
            print_stdout(&format!("{} is whole\n{}", path.display(), note(is_encrypted)))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

async fn list(matches: &ArgMatches) -> Result<(), StartError> {
    match Source::detect(Storage::open(&destination(matches)?)?).await? {
        Source::Single(storage) => {
            let manifest = backup::read_manifest(&storage).await?;
            print_stdout(&format!("{} is one full backup\n{}", storage.path().display(), describe_manifest(&manifest)))
        }
        Source::Scheduled(clusters) => {
            for cluster in clusters {
                print_inventory(&cluster).await?;
            }
            Ok(())
        }
    }
}

async fn print_inventory(cluster: &Storage) -> Result<(Inventory, Timeline), StartError> {
    let inventory = Inventory::read(cluster).await?;
    let timeline = inventory.read_timeline(cluster).await?.unwrap_or_default();
    print_stdout(&describe_inventory(&cluster.path(), &inventory, &timeline))?;
    Ok((inventory, timeline))
}

fn keygen(matches: &ArgMatches) -> Result<(), StartError> {
    let private = matches.get_one::<PathBuf>("file").expect("clap requires it");
    if private.as_os_str() == "-" {
        return Err(backup::usage_error("a key pair is written to two files, not to standard output; name a file"));
    }
    let mut public = private.clone().into_os_string();
    public.push(".pub");
    backup::generate_key_files(private, public.as_ref())?;
    print_stdout(&format!(
        "{} is the private key. Keep copies of it away from the nodes: without it, no backup can be restored.\n\
         {} is the public key, for --encrypt-to.\n",
        private.display(),
        public.display()
    ))
}
