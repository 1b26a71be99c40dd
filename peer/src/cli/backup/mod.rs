//! The `backup` and `restore` commands: a device's keys, login and history in one encrypted file.

pub(super) mod archive;
mod passphrase;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use rockpool_peer_core::Record;
use serde_json::json;
use zeroize::Zeroizing;

use self::archive::{ArchiveReader, ArchiveWriter, Item, ReadError};
use super::stored_pools::Snapshot;
use super::{Context, paths, print};
use crate::api::{ApiError, ErrorCode};
use crate::home::HomeFolder;
use crate::private_file::{self, private_open_options};
use crate::store::{Store, StoreError};

const PASSPHRASE_CHARS_MIN: usize = 8;
/// The size of the rows that a restore writes in one transaction.
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The folder in the home that holds a restore's files until all of them are verified.
const STAGING_FOLDER: &str = "restore.new";

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  rockpool backup laptop.age\n  rockpool backup laptop.age --passphrase-file FILE")]
pub(super) struct BackupArgs {
    /// A new file, created readable only by you
    #[arg(value_parser = paths::value_parser())]
    file: PathBuf,
    /// Read the passphrase from the first line of this file; "-" reads standard input [default: ask]
    #[arg(long, value_name = "FILE", value_parser = paths::value_parser())]
    passphrase_file: Option<PathBuf>,
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  rockpool restore laptop.age\n  rockpool --home ~/restored restore laptop.age")]
pub(super) struct RestoreArgs {
    /// A file made by `rockpool backup`
    #[arg(value_parser = paths::value_parser())]
    file: PathBuf,
    /// Read the passphrase from the first line of this file; "-" reads standard input [default: ask]
    #[arg(long, value_name = "FILE", value_parser = paths::value_parser())]
    passphrase_file: Option<PathBuf>,
}

pub(super) async fn back_up(context: &Context, args: BackupArgs) -> Result<(), ApiError> {
    let (home, shown) = (&context.home, print::format_path(&args.file));
    let invalid = |text: String| ApiError::new(ErrorCode::Invalid, text);
    let exists = || invalid(format!("{shown} exists: name a new file"));
    if home.existing_device_secret()?.is_none() && !home.store_path().exists() {
        return Err(invalid(format!("{} holds no device to back up", home.root().display())));
    }
    if args.file.symlink_metadata().is_ok() {
        return Err(exists());
    }
    let passphrase = passphrase::read(args.passphrase_file.as_deref(), true)?;
    if passphrase.chars().count() < PASSPHRASE_CHARS_MIN {
        return Err(invalid(format!("a passphrase has at least {PASSPHRASE_CHARS_MIN} characters")));
    }
    let snapshot = Snapshot::take(home, None).await?;
    let names = saved_file_names(home).map_err(|error| disk_error("read", home.root(), &error))?;
    super::following::end_following(context, [&args.file])?;
    let file = rockpool_os::private::create_new(&args.file).map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => exists(),
        _ => disk_error("write", &args.file, &error),
    })?;
    // An incomplete file could be mistaken for a backup.
    let bytes = write_backup(home, &names, &snapshot, (file, &args.file), &passphrase)
        .inspect_err(|_| drop(fs::remove_file(&args.file)))?;
    let pools = snapshot.store.as_ref().map_or(Ok(0), |store| store.pools().map(|pools| pools.len()));
    let pools = pools.map_err(|error| snapshot.error(error))?;
    context.print(&json!({ "file": args.file.to_string_lossy(), "pools": pools, "bytes": bytes }), |_| {
        say!("This device and {pools} {} are in {shown}", print::plural(pools, "pool", "pools"));
    });
    Ok(())
}

/// Writes and syncs a backup, and returns its size.
fn write_backup(
    home: &HomeFolder,
    names: &[String],
    snapshot: &Snapshot,
    (file, path): (File, &Path),
    passphrase: &str,
) -> Result<u64, ApiError> {
    let failed = |error: io::Error| disk_error("write", path, &error);
    let mut archive = ArchiveWriter::new(file, &passphrase::with_plain_spaces(passphrase)).map_err(failed)?;
    for name in names {
        let source = home.root().join(name);
        match private_file::read(&source) {
            Ok(contents) => archive.add_file(name, &Zeroizing::new(contents)).map_err(failed)?,
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(disk_error("read", &source, &error)),
        }
    }
    if let Some(store) = &snapshot.store {
        let mut written = Ok(());
        let read = store.for_each_row(|table, key, value| {
            written = archive.add_row(table, key, value);
            written.is_ok()
        });
        read.map_err(|error| snapshot.error(error))?;
        written.map_err(failed)?;
    }
    let file = archive.finish().map_err(failed)?;
    file.sync_all().and_then(|()| rockpool_os::folder::sync_path(&path.with_file_name("."))).map_err(failed)?;
    file.metadata().map(|file| file.len()).map_err(failed)
}

fn saved_file_names(home: &HomeFolder) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(home.root())? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            names.extend(entry.file_name().into_string().ok().filter(|name| is_saved_file(name)));
        }
    }
    Ok(names)
}

/// Returns whether a name is that of a home's file that a backup holds. Excludes the store, whose rows are saved,
/// the files of running processes, and the consent to follow files, which may be withdrawn after the backup.
fn is_saved_file(name: &str) -> bool {
    !["", "following.json"].contains(&name)
        && !name.contains(['/', '\0'])
        && rockpool_os::name::component(name.as_bytes()) == name
        && ![".", "store.", "daemon.", "web."].iter().any(|start| name.starts_with(start))
        && ![".lock", ".new", ".age"].iter().any(|end| name.ends_with(end))
}

pub(super) fn restore(context: &Context, args: &RestoreArgs) -> Result<(), ApiError> {
    let home = &context.home;
    check_is_empty(home)?;
    let file = File::open(&args.file).map_err(|error| read_error(&args.file, ReadError::Io(error)))?;
    let passphrase = passphrase::read(args.passphrase_file.as_deref(), false)?;
    // Earlier releases kept no-break spaces.
    let archive = match (ArchiveReader::new(file, &passphrase), passphrase::with_plain_spaces(&passphrase)) {
        (Err(ReadError::WrongPassphrase), plain) if plain != passphrase && args.file.is_file() => {
            File::open(&args.file).map_err(ReadError::Io).and_then(|file| ArchiveReader::new(file, &plain))
        }
        (opened, _) => opened,
    };
    let archive = archive.map_err(|error| read_error(&args.file, error))?;

    let _lock = home.lock_daemon()?;
    let staging = home.root().join(STAGING_FOLDER);
    // An interrupted restore may have left its files.
    let _ = fs::remove_dir_all(&staging);
    rockpool_os::private::folder_builder().create(&staging).map_err(|error| disk_error("make", &staging, &error))?;
    let restored = unpack(archive, &args.file, &staging).and_then(|pools| {
        check_is_empty(home)?;
        publish(&staging, home.root()).map_err(|error| disk_error("write", home.root(), &error))?;
        Ok(pools)
    });
    let _ = fs::remove_dir_all(&staging);
    let (pools, login_name) = (restored?, home.session().ok().flatten().map(|session| session.login_name));
    context.print(&json!({ "home": home.root().to_string_lossy(), "pools": pools, "login_name": login_name }), |_| {
        say!(
            "This device and {pools} {} are in {}",
            print::plural(pools, "pool", "pools"),
            print::format_path(home.root())
        );
        say!("Open a pool as usual: newer messages return from its other devices.");
        say!("Until then, what was withdrawn or retracted after the backup is shared again. Check: rockpool uploads");
        say!("No folder is followed any more. To go on with one, send it again with --follow.");
        if let Some(name) = &login_name {
            say!("If the login has ended since the backup, run: rockpool login {}", print::sanitize_line(name));
        }
    });
    Ok(())
}

fn check_is_empty(home: &HomeFolder) -> Result<(), ApiError> {
    let failed = |error| disk_error("read", home.root(), &error);
    for entry in fs::read_dir(home.root()).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if name != STAGING_FOLDER && name != "lost+found" && !name.as_encoded_bytes().ends_with(b".lock") {
            let text = format!(
                "{} is not empty, and a restore overwrites nothing. Move that folder away, or name a new one with --home",
                home.root().display()
            );
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
    }
    Ok(())
}

/// Writes a backup's files and store into `folder`, and marks each pool as restored. Returns the number of pools.
fn unpack(mut archive: ArchiveReader<File>, source: &Path, folder: &Path) -> Result<usize, ApiError> {
    let path = folder.join("store.redb");
    let store_failed = |error: StoreError| ApiError::new(ErrorCode::Disk, error.to_string());
    let store = Store::open(&path).map_err(store_failed)?;
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while let Some(item) = archive.next_item().map_err(|error| read_error(source, error))? {
        match item {
            Item::File { name, .. } if !is_saved_file(&name) => return Err(read_error(source, ReadError::Damaged)),
            Item::File { name, contents } => {
                let (path, contents) = (folder.join(name), Zeroizing::new(contents));
                let file = private_open_options().write(true).create_new(true).open(&path);
                let written = file.and_then(|mut file| file.write_all(&contents).and_then(|()| file.sync_all()));
                written.map_err(|error| disk_error("write", &path, &error))?;
            }
            Item::Row(row) => {
                bytes += size_of_val(&row) + row.table.len() + row.key.len() + row.value.len();
                rows.push(row);
            }
        }
        if bytes >= BATCH_BYTES {
            store.put_rows(&std::mem::take(&mut rows)).map_err(store_failed)?;
            bytes = 0;
        }
    }
    store.put_rows(&rows).map_err(store_failed)?;
    drop(store);
    // Opening the store again refuses the rows of a later format.
    let store = Store::open(&path).map_err(store_failed)?;
    let pools = store.pools().map_err(store_failed)?;
    pools.iter().try_for_each(|pool| store.put_records(*pool, &[Record::restored_mark()])).map_err(store_failed)?;
    Ok(pools.len())
}

/// Moves the staged files into the home. The login goes last, so that no pool opens before the rest is in place.
fn publish(staging: &Path, home: &Path) -> io::Result<()> {
    let mut names = fs::read_dir(staging)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort_by_key(|name| name == "session.json");
    names.iter().try_for_each(|name| rockpool_os::rename(staging.join(name), home.join(name)))?;
    rockpool_os::folder::sync_path(home)
}

fn read_error(file: &Path, error: ReadError) -> ApiError {
    let code = match error {
        ReadError::NotABackup | ReadError::LaterVersion => ErrorCode::Invalid,
        ReadError::WrongPassphrase => ErrorCode::Denied,
        ReadError::Damaged => ErrorCode::Damaged,
        ReadError::Io(ref error) if error.kind() == ErrorKind::NotFound => ErrorCode::NotFound,
        ReadError::Io(_) => ErrorCode::Disk,
    };
    ApiError::new(code, format!("{} {error}", print::format_path(file)))
}

fn disk_error(verb: &str, path: &Path, error: &io::Error) -> ApiError {
    ApiError::new(ErrorCode::Disk, format!("cannot {verb} {}: {error}", print::format_path(path)))
}
