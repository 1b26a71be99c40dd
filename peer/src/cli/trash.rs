//! The `trash` command: lists, restores and deletes the files that downloads and mirrors have replaced or removed.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;

use super::confirm::confirm;
use super::daemon_commands::absolute_path;
use super::following::{end_following, resolve};
use super::{Context, paths, print};
use crate::api::{ApiError, ErrorCode};
use crate::files::{TrashItem, TrashKind};

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  rockpool trash\n  rockpool trash show 17\n  rockpool trash restore 17")]
pub(super) struct TrashArgs {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// List an item's files
    Show {
        /// The item's number
        item: u64,
    },
    /// Put an item's files back. One whose name is taken becomes `name (1)`
    Restore {
        /// The item's number
        item: u64,
        /// The folder to put them in [default: where they were]
        #[arg(long, value_name = "DIR", value_parser = paths::value_parser())]
        to: Option<PathBuf>,
    },
    /// Delete one item or all of them for good
    Empty {
        /// The item's number [default: all]
        item: Option<u64>,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

pub(super) fn run(context: &Context, args: TrashArgs) -> Result<(), ApiError> {
    let failed = |error: std::io::Error| ApiError::new(ErrorCode::Disk, format!("cannot use the trash: {error}"));
    let trash = context.home.trash();
    let items = trash.items().map_err(failed)?;
    let find = |number: u64| {
        let missing =
            || ApiError::new(ErrorCode::NotFound, format!("the trash has no item {number} (see: rockpool trash)"));
        items.iter().find(|item| item.number == number).ok_or_else(missing)
    };
    match args.action {
        None => context.print(&items, |items| match items.is_empty() {
            true => say!("The trash is empty"),
            false => items.iter().for_each(print_item),
        }),
        Some(Action::Show { item }) => {
            let files = trash.files(find(item)?.number).map_err(failed)?;
            let listed = Vec::from_iter(
                files.iter().map(|(path, bytes)| json!({ "path": path.to_string_lossy(), "bytes": bytes })),
            );
            context.print(&listed, |_| {
                files.iter().for_each(|(path, bytes)| {
                    say!("{:>11}  {}", print::format_bytes(*bytes), print::format_path(path))
                });
            });
        }
        Some(Action::Restore { item, to }) => {
            let to = match (to, find(item)?) {
                (Some(to), _) => absolute_path(&to)?,
                (None, it) if it.kind == TrashKind::Replaced && !it.from.is_empty() => it.from.clone().into(),
                (None, _) => {
                    return Err(ApiError::new(
                        ErrorCode::Invalid,
                        "these files had no folder of yours. Name one: --to DIR",
                    ));
                }
            };
            prepare_destination(context, &to, &trash.files(item).map_err(failed)?)?;
            let restored = trash.restore(item, &to).map_err(|error| {
                let to = print::format_path(&to);
                ApiError::new(
                    ErrorCode::Disk,
                    format!("cannot restore into {to}: {error}. The rest stays in the trash; try another --to"),
                )
            })?;
            let paths = Vec::from_iter(restored.iter().map(|path| path.to_string_lossy()));
            context.print(&json!({ "restored": paths }), |_| {
                restored.iter().for_each(|path| say!("{}", print::format_path(path)))
            });
        }
        Some(Action::Empty { item, yes }) => {
            let chosen = item.map(find).transpose()?.map_or(&items[..], std::slice::from_ref);
            let (bytes, files) = (chosen.iter().map(|it| it.bytes).sum(), chosen.iter().map(|it| it.files).sum());
            let size = print::format_size(bytes, files);
            confirm(context, &format!("Delete {size} for good?"), yes || chosen.is_empty())?;
            chosen.iter().try_for_each(|item| trash.delete(item.number)).map_err(failed)?;
            context.print(&json!({ "files": files, "bytes": bytes }), |_| say!("Deleted {size}"));
        }
    }
    Ok(())
}

/// Refuses a destination in the trash, and ends the following of others: the files may have been private.
fn prepare_destination(context: &Context, to: &Path, files: &[(PathBuf, u64)]) -> Result<(), ApiError> {
    if resolve(to).starts_with(resolve(&context.home.root().join("trash"))) {
        return Err(ApiError::new(ErrorCode::Invalid, "that folder is in the trash. Name another: --to DIR"));
    }
    end_following(context, files.iter().map(|(path, _)| to.join(path)))
}

fn print_item(item: &TrashItem) {
    let (time, size) = (print::format_local_time(item.at_ms), print::format_size(item.bytes, item.files));
    let more = if item.files > 1 { " and more" } else { "" };
    say!("{:>4}  {time}  {}{more}  {size}", item.number, print::sanitize_line(&item.first));
    match item.kind {
        TrashKind::Replaced => say!("      replaced or removed in {}", print::sanitize_line(&item.from)),
        TrashKind::Copy => say!("      a copy that this device kept for the pool"),
    }
}
