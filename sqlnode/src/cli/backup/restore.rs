//! `rockpool-node restore`.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::{Arg, ArgMatches, Command};
use rockpool_backup::backup::{self, RestorePoint, RestoreTime, Storage, format_time};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::Keyring;

use super::common::{
    destination, destination_arg, identities, identities_arg, progress_printer, run_until_signal, switch,
};
use super::report::describe_manifest;
use crate::cli::start::shell_quote;
use crate::cli::{data_folder, print_stdout};

const AFTER_HELP: &str = "\
Examples:
  rockpool-node restore --from /backups/monday --data /var/lib/rockpool
  rockpool-node restore --from s3://bucket/rockpool --identity backup.key --at 2026-03-01T14:30:00Z --data /var/lib/rockpool
  rockpool-node start --data /var/lib/rockpool

The other nodes then join with a token and empty folders. Stop the old cluster permanently before the new one takes its \
addresses. To rehearse, or to recover a dropped table while the cluster runs, restore --without-keys and start on other ports: \
no device will mistake that copy for its cluster.";

const RESTORE_WARNING: &str = "\
What happened after the backup is undone, changed passwords too, until devices return it. Ask people to connect each of their
devices once. What comes back and what does not: docs/operating/after-restore.md.";

pub(super) fn command(data: Arg) -> Command {
    let at = Arg::new("at").long("at").value_name("TIME").value_parser(RestoreTime::from_str);
    Command::new("restore")
        .about("Create the first node of a new cluster from a backup")
        .after_help(AFTER_HELP)
        .arg(
            destination_arg()
                .long("from")
                .help("A backup, or the destination of scheduled ones: a folder or an s3:// URL"),
        )
        .arg(data.help("The new node's data folder; one that belongs to a node is refused"))
        .arg(
            at.help(
                "Restore scheduled backups to this time, with its zone, or to this timestamp [default: the latest]",
            ),
        )
        .arg(identities_arg())
        .arg(switch("without-keys", "Create a new CA and root password instead of using the backup's"))
        .arg(
            Arg::new("ca-from")
                .long("ca-from")
                .value_name("DIR")
                .value_parser(clap::value_parser!(PathBuf))
                .help("Use the CA of this data folder instead of the backup's, as when it was rotated since"),
        )
        .arg(switch("allow-partial", "Accept a backup that lacks data because its source was damaged"))
}

pub(in crate::cli) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let (data, progress) = (data_folder(matches), progress_printer());
    let (storage, identities) = (Storage::open(&destination(matches)?)?, identities(matches)?);
    let ca_from = matches.get_one::<PathBuf>("ca-from");
    let keyring = ca_from.map(|folder| read_keyring(folder)).transpose()?;
    let restoring = async {
        let at = matches.get_one("at").copied();
        let point = RestorePoint::find_and_verify(storage.clone(), at, &identities, &progress).await?;
        let losses = &point.base.manifest.losses;
        if !losses.is_empty() && !matches.get_flag("allow-partial") {
            let reason = format!("this backup lacks {}. To restore it anyway, add --allow-partial", losses.join("; "));
            return Err(StartError::Damaged { path: storage.path(), reason });
        }
        let restored = backup::restore(&point, &data, !matches.get_flag("without-keys"), keyring, &progress).await?;
        Ok((point, restored))
    };
    let (point, restored) =
        run_until_signal(restoring, "no node starts on the folder until a restore into it has finished")?;
    let mut source = describe_manifest(&point.base.manifest);
    if !point.increments.is_empty() {
        source += &format!(
            "and from {} incremental backups, up to\n  time         {}\n  timestamp    {}\n  fingerprint  {}\n",
            point.increments.len(),
            format_time(point.timeline.time_of(point.timestamp)),
            point.timestamp.0,
            restored.fingerprint
        );
    }
    for error in &point.skipped {
        source += &format!("A newer full backup was not used: {error}\n");
    }
    if !point.base.manifest.losses.is_empty() {
        source += "The indexes of a table that lost data may not match its rows: copy the rows into a new table.\n";
    }
    let authority = if ca_from.is_some() {
        "The authority is that of --ca-from: devices and SQL clients that know it trust this cluster. Stop the old nodes for good."
    } else if restored.new_authority {
        "The authority is new: devices don't trust this cluster, and SQL clients need its ca.crt."
    } else {
        "The authority is the backup's: devices and SQL clients trust this cluster, unless the CA was rotated after the\n\
         backup (then use --ca-from). Stop the old nodes for good."
    };
    let password = if restored.new_password { "Root has a new password, in pgpass.\n" } else { "" };
    let folder = shell_quote(&data.display().to_string());
    print_stdout(&format!(
        "{folder} is node {} of the new cluster {}, restored from\n{source}\n{authority}\n{password}{RESTORE_WARNING}\n\
         The new cluster has no backup schedule; set one with `rockpool-node backup schedule`.\n\
         If the backup is over an hour old and this host's clock is right, run `rockpool-node confirm-clock` after the start.\n\n\
         If `rockpool-node setup` made the old node, run that in place of the next step.\n\
         Next, with your settings: rockpool-node start --data {folder}\n",
        restored.identity.node_id, restored.identity.cluster_id,
    ))
}

fn read_keyring(folder: &Path) -> Result<Keyring, StartError> {
    if matches!(folder.join("ca.crt").try_exists(), Ok(false)) {
        let folder = folder.display();
        return Err(StartError::Foreign(format!("{folder} has no ca.crt: give --ca-from a node's data folder")));
    }
    Keyring::read(folder)
}
