//! The `downloads` command: lists, retries, prioritizes and deletes the open pool's downloads.

use clap::{Args, Subcommand};

use super::confirm::confirm;
use super::daemon_commands::unexpected_reply_error;
use super::get::{self, GetArgs};
use super::local_client::LocalClient;
use super::{Context, print};
use crate::api::{ApiError, ErrorCode, ListedDownload, ListedState, Reply, Request};

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool downloads               list all, oldest first\n  rockpool downloads retry 3f9a    \
resume from the verified data\n  rockpool downloads delete 3f9a   delete its files"
)]
pub(super) struct DownloadsArgs {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Resume a failed or stopped download, in the same folder
    Retry {
        /// The download's id or unique id prefix
        download: String,
    },
    /// Give a download priority over the others
    ///
    /// This lasts until it completes or the pool is closed. While it is waiting or stopped, the others run at full speed.
    First {
        /// The download's id or unique id prefix
        download: String,
        /// Remove the priority
        #[arg(long)]
        undo: bool,
    },
    /// Delete a download and its files, complete or not
    ///
    /// Files that you moved or changed, or that were there before, stay.
    Delete {
        /// The download's id or unique id prefix
        download: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

pub(super) async fn run(context: &Context, args: DownloadsArgs) -> Result<(), ApiError> {
    let mut local = LocalClient::connect(&context.home).await?;
    let all = fetch_all_downloads(&mut local).await?;
    match args.action {
        None => context.print(&all, |all| all.iter().for_each(print_download)),
        Some(Action::Retry { download }) => {
            get::download_offer(context, GetArgs::for_resuming(find_by_prefix(&all, &download)?)).await?
        }
        Some(Action::First { download, undo }) => {
            let download = find_by_prefix(&all, &download)?;
            local.request_and_wait(Request::Prefer { offer: download.offer.clone(), first: !undo }, drop).await?;
            let now = if undo { "has normal priority" } else { "goes first" };
            context.print(download, |download| say!("{} {now}.", print::sanitize_line(&download.name)));
        }
        Some(Action::Delete { download, yes }) => {
            let download = find_by_prefix(&all, &download)?;
            let is_last = download.state == ListedState::Finished && download.seeders < 2;
            let warning = if is_last { "No other reachable device has it. " } else { "" };
            confirm(
                context,
                &format!(
                    "{warning}Delete {} from {}?",
                    print::sanitize_line(&download.name),
                    print::format_path(&download.to)
                ),
                yes,
            )?;
            match local.request_and_wait(Request::DeleteDownload { offer: download.offer.clone() }, drop).await? {
                Reply::Deleted(deleted) => context.print(&deleted, |deleted| {
                    say!(
                        "Deleted, with {} complete {}.",
                        deleted.removed,
                        print::plural(deleted.removed, "file", "files")
                    );
                    if deleted.spared > 0 {
                        say!(
                            "Left alone: {} that you moved, changed or had before, or that another download has.",
                            deleted.spared
                        );
                    }
                }),
                other => return Err(unexpected_reply_error(&other)),
            }
        }
    }
    Ok(())
}

pub(super) async fn fetch_all_downloads(local: &mut LocalClient) -> Result<Vec<ListedDownload>, ApiError> {
    let mut all: Vec<ListedDownload> = Vec::new();
    loop {
        match local
            .request_and_wait(Request::Downloads { after: all.last().map(|last| last.offer.clone()) }, drop)
            .await?
        {
            Reply::Downloads(page) if page.is_empty() => break,
            Reply::Downloads(page) => all.extend(page),
            other => return Err(unexpected_reply_error(&other)),
        }
    }
    all.sort_by_key(|download| download.began_ms);
    Ok(all)
}

fn find_by_prefix<'a>(all: &'a [ListedDownload], prefix: &str) -> Result<&'a ListedDownload, ApiError> {
    let wanted = prefix.to_ascii_lowercase();
    match all.iter().filter(|download| !wanted.is_empty() && download.offer.starts_with(&wanted)).collect::<Vec<_>>()[..]
    {
        [download] => Ok(download),
        [] => Err(ApiError::new(ErrorCode::NotFound, "no download has such an id (see: rockpool downloads)")),
        _ => Err(ApiError::new(ErrorCode::Ambiguous, "several downloads match this id prefix")),
    }
}

fn print_download(download: &ListedDownload) {
    let ListedDownload { offer, seeders, .. } = download;
    let state = match download.state {
        ListedState::Running => "running",
        ListedState::Waiting => "waiting",
        ListedState::Stopped => "stopped",
        ListedState::Failed => "failed",
        ListedState::Finished => "finished",
    };
    let (done, total) = (print::format_bytes(download.done_bytes), print::format_bytes(download.total_bytes));
    let speed =
        download.bytes_per_second.map(|bytes| format!(" at {}/s", print::format_bytes(bytes))).unwrap_or_default();
    say!("{offer:.12}  {state:8}  {}  {done} of {total}{speed}", print::sanitize_line(&download.name));
    let have = print::plural(*seeders, "device has", "devices have");
    say!(
        "{:14}begun {}, into {}; {seeders} {have} it",
        "",
        print::format_local_time(download.began_ms),
        print::format_path(&download.to)
    );
    if download.state == ListedState::Waiting {
        say!("{:14}no device can supply the rest at present; it goes on when one can", "");
    }
    if let Some(failure) = &download.failure {
        say!("{:14}{}", "", print::sanitize_line(failure));
    }
}
