//! The `get` and `offers` commands: inspect file offers, and download them after showing their contents.
//!
//! ```text
//!   terminal, no --yes   lists the contents, then asks for confirmation
//!   otherwise            lists the contents on standard error (not with --json), then downloads
//! ```
//!
//! Where nobody is asked, the list is left out if no device can supply it. Hidden names and execute bits are kept
//! only on request.

use super::daemon_commands::{absolute_path, unexpected_reply_error};
use super::local_client::LocalClient;
use super::progress::Progress;
use super::signals::Signals;
use super::{Context, paths, print};
use crate::api::{
    Allowed, ApiError, ContentsView, DownloadView, ErrorCode, Event, FilePage, ListedDownload, OfferView, OfferedFile,
    Reply, Request,
};
use clap::Args;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long `get` waits for a device that can list an offer.
const LISTING_WAIT: Duration = Duration::from_secs(2);
/// The number of picked files that the question before a download lists.
const PICKED_FILES_SHOWN: usize = 10;

#[derive(Args, Debug)]
pub(super) struct OffersArgs {
    /// List this offer's contents: its id or unique id prefix
    offer: Option<String>,
    /// List every file of the offer, with its size
    #[arg(long, requires = "offer")]
    files: bool,
    /// List only the files that `get --only` would pick
    #[arg(long, value_name = "GLOB", requires = "offer")]
    only: Vec<String>,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool get 3f9a --to ~/Downloads   3f9a is the start of an id from: rockpool offers\n  rockpool get 3f9a --to ~/Downloads   the same command resumes it\n  rockpool get 3f9a --only '*.jpg'\n  rockpool get 3f9a --to - | tar x"
)]
pub(super) struct GetArgs {
    /// The offer's id or unique id prefix
    offer: String,
    /// The folder to download into; it is created if needed. Files that you wrote are never overwritten, and identical ones
    /// are not downloaded again. "-" writes one file to standard output
    #[arg(long, value_name = "DIR", default_value = ".", value_parser = paths::value_parser())]
    to: PathBuf,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Keep leading dots in top-level names, and allow adding hidden files to an existing folder
    #[arg(long)]
    hidden: bool,
    /// Keep the sender's execute bits, also on files that were already downloaded
    #[arg(long)]
    executable: bool,
    /// Give this download priority over the others
    #[arg(long)]
    first: bool,
    /// Download only the files and folders that match this pattern, written as in .gitignore; may be repeated. An unfinished
    /// download keeps its patterns unless you give others
    #[arg(long, value_name = "GLOB")]
    only: Vec<String>,
    /// Update your earlier download of this name and author in DIR: changed and dropped files go to the trash. Files that
    /// you edited or added stay
    #[arg(long)]
    replace: bool,
}

impl GetArgs {
    /// Builds the arguments that resume an earlier download with its original options.
    pub(super) fn for_resuming(download: &ListedDownload) -> GetArgs {
        let Allowed { hidden, executable } = download.allow;
        GetArgs {
            offer: download.offer.clone(),
            to: download.to.clone(),
            yes: true,
            hidden,
            executable,
            first: false,
            only: Vec::new(),
            replace: false,
        }
    }
}

pub(super) async fn list_offers(context: &Context, args: OffersArgs) -> Result<(), ApiError> {
    let mut local = LocalClient::connect(&context.home).await?;
    let Some(offer) = args.offer else {
        match local.request_and_wait(Request::Offers, drop).await? {
            Reply::Offers(offers) => context.print(&with_whispered_copies(&mut local, offers).await, |offers| {
                for offer in offers {
                    let time = format!("  {}", print::format_local_time(offer.at_ms));
                    say!("{}", print::format_offer_with(offer, &time));
                }
            }),
            other => return Err(unexpected_reply_error(&other)),
        }
        return Ok(());
    };
    if args.files || !args.only.is_empty() {
        return list_files(context, &mut local, offer, &args.only).await;
    }
    let contents = fetch_contents(context, &mut local, offer).await?;
    context.print(&contents, |contents| {
        print::format_offer_contents(contents, None).iter().for_each(|line| say!("{line}"))
    });
    Ok(())
}

/// Adds the whispers that the daemon leaves out because another device offers the same files.
async fn with_whispered_copies(local: &mut LocalClient, mut offers: Vec<OfferView>) -> Vec<OfferView> {
    let request = Request::PastOffers { words: Vec::new(), from: None };
    // The daemon of an earlier release refuses this request.
    let Ok(Reply::PastOffers(past)) = local.request_and_wait(request, drop).await else { return offers };
    for whisper in past.into_iter().rev().filter(|it| it.open && it.offer.whispered_to.is_some()).map(|it| it.offer) {
        let same_files = || offers.iter().filter(|listed| listed.id == whisper.id);
        let is_left_out = same_files().count() > 0 && same_files().all(|listed| listed.from != whisper.from);
        if is_left_out && !whisper.from.this_device {
            let place = offers.iter().position(|listed| listed.at_ms > whisper.at_ms).unwrap_or(offers.len());
            offers.insert(place, whisper);
        }
    }
    offers
}

async fn list_files(
    context: &Context,
    local: &mut LocalClient,
    offer: String,
    only: &[String],
) -> Result<(), ApiError> {
    let mut all = fetch_file_page(context, local, offer, only, 0).await?;
    while let Some(from) = all.next {
        let page = fetch_file_page(context, local, all.offer.clone(), only, from).await?;
        all.files.extend(page.files);
        all.next = page.next;
    }
    context.print(&all, |all| {
        all.files.iter().for_each(|file| say!("{}", format_file(file)));
        note!("{}", print::format_size(all.total_bytes, all.total_files));
    });
    Ok(())
}

fn format_file(file: &OfferedFile) -> String {
    let mark = if file.executable { 'x' } else { ' ' };
    format!("{:>11} {mark} {}", print::format_bytes(file.bytes), print::sanitize_line(&file.path))
}

pub(super) async fn fetch_file_page(
    context: &Context,
    local: &mut LocalClient,
    offer: String,
    only: &[String],
    from: u32,
) -> Result<FilePage, ApiError> {
    let mut bar = Progress::new(context.json);
    let request = Request::ListFiles { offer, only: only.to_vec(), from };
    let reply = local.request_and_wait(request, |event| bar.show_event(&event)).await;
    bar.clear();
    match reply? {
        Reply::Files(page) => Ok(page),
        other => Err(unexpected_reply_error(&other)),
    }
}

pub(super) async fn download_offer(context: &Context, mut args: GetArgs) -> Result<(), ApiError> {
    if args.to == Path::new("-") {
        return super::pipes::download_to_stdout(context, args.offer, args.only).await;
    }
    let to = absolute_path(&args.to)?;
    let allow = Allowed { hidden: args.hidden, executable: args.executable };
    let mut local = LocalClient::connect(&context.home).await?;
    args.offer = id_of_name(&mut local, &args.offer).await.unwrap_or(args.offer);
    // Any termination signal to this command also stops the download.
    let mut signals = Signals::new()?;
    if !context.json {
        let asked = tokio::select! {
            asked = confirm_download(context, &mut local, &args, &to, allow) => asked.map_err(not_begun_error)?,
            () = signals.next() => return Err(cancelled_error("stopped before anything was downloaded")),
        };
        if !asked {
            return Err(cancelled_error("nothing was downloaded"));
        }
    }
    if args.first {
        local.request_and_wait(Request::Prefer { offer: args.offer.clone(), first: true }, drop).await?;
    }
    let GetArgs { offer, only, replace, .. } = args;
    // Prefer the request that the daemon of an earlier release knows too.
    let request = match only.is_empty() && !replace {
        true => Request::Get { offer: offer.clone(), to, allow },
        false => Request::GetSelected { offer: offer.clone(), to, allow, only, replace },
    };
    context.print(&run_download(context, &mut local, offer, request, &mut signals).await?, |download| {
        print::format_download_summary(download).iter().for_each(|line| say!("{line}"));
    });
    Ok(())
}

/// Returns the id of the only open offer with this name, so that listing, fetching and stopping mean the same files.
async fn id_of_name(local: &mut LocalClient, text: &str) -> Option<String> {
    let name = Some(text).filter(|it| !it.bytes().all(|byte| byte.is_ascii_hexdigit()))?.trim_end_matches('/');
    let request = Request::PastOffers { words: vec![name.to_owned()], from: None };
    let Ok(Reply::PastOffers(mut found)) = local.request_and_wait(request, drop).await else { return None };
    found.retain(|it| it.open);
    let named = rockpool_text::best_matches(name, found, |it| &it.offer.name);
    named.first().map(|it| it.offer.id.clone()).filter(|id| named.iter().all(|it| it.offer.id == *id))
}

/// Sends a download request and shows its progress. A signal stops the download.
pub(super) async fn run_download(
    context: &Context,
    local: &mut LocalClient,
    mut offer: String,
    request: Request,
    signals: &mut Signals,
) -> Result<DownloadView, ApiError> {
    let mut bar = Progress::new(context.json);
    let on_event = |event: Event| {
        if let Event::Progress(progress) = &event
            && !progress.offer.starts_with(&offer.to_ascii_lowercase())
        {
            offer.clone_from(&progress.offer);
            bar.clear();
            bar = Progress::new(context.json);
            let text = format!("the sender's files changed; going on with the new version, {offer:.12}");
            bar.show_event(&Event::Warning { text });
        }
        bar.show_event(&event);
    };
    let reply = tokio::select! {
        reply = local.request_and_wait(request, on_event) => Some(reply),
        () = signals.next() => None,
    };
    let outcome = match reply {
        Some(reply) => reply,
        None => {
            let stop = Request::Cancel { offer, discard: false };
            match LocalClient::connect(&context.home).await?.request_and_wait(stop, drop).await {
                // `NotFound` means that the download ended at the same moment.
                Err(error) if error.code != ErrorCode::NotFound => Err(error),
                _ => Err(cancelled_error("stopped. Run the same command again to resume")),
            }
        }
    };
    bar.clear();
    match outcome? {
        Reply::Downloaded(download) => Ok(download),
        other => Err(unexpected_reply_error(&other)),
    }
}

/// A download that has begun resumes when the pool is opened again, so the user must be able to tell the two apart.
fn not_begun_error(mut error: ApiError) -> ApiError {
    if error.code == ErrorCode::Unavailable {
        error.message += "; this download had not begun, so run the command again";
    }
    error
}

fn cancelled_error(text: &str) -> ApiError {
    ApiError::new(ErrorCode::Cancelled, text)
}

async fn fetch_contents(context: &Context, local: &mut LocalClient, offer: String) -> Result<ContentsView, ApiError> {
    let mut bar = Progress::new(context.json);
    let reply = local.request_and_wait(Request::Contents { offer }, |event| bar.show_event(&event)).await;
    bar.clear();
    match reply? {
        Reply::Contents(contents) => Ok(contents),
        other => Err(unexpected_reply_error(&other)),
    }
}

/// Like [`fetch_contents`], but returns `None` if no device can supply them now.
async fn fetch_contents_in_reach(context: &Context, offer: String) -> Result<Option<ContentsView>, ApiError> {
    // Closing its own connection abandons the request.
    let mut local = LocalClient::connect(&context.home).await?;
    let stalled = tokio::sync::Notify::new();
    let on_event = |event| {
        if matches!(event, Event::Progress(progress) if progress.waiting.is_some()) {
            stalled.notify_one();
        }
    };
    let give_up = async {
        stalled.notified().await;
        tokio::time::sleep(LISTING_WAIT).await
    };
    tokio::select! {
        reply = local.request_and_wait(Request::Contents { offer }, on_event) => match reply? {
            Reply::Contents(contents) => Ok(Some(contents)),
            other => Err(unexpected_reply_error(&other)),
        },
        () = give_up => Ok(None),
    }
}

/// Lists the offer's contents and, on a terminal, asks for confirmation. A download already started into the same
/// folder counts as confirmed.
async fn confirm_download(
    context: &Context,
    local: &mut LocalClient,
    args: &GetArgs,
    to: &Path,
    allow: Allowed,
) -> Result<bool, ApiError> {
    let asks = !args.yes && std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
    let contents = match fetch_contents_in_reach(context, args.offer.clone()).await? {
        Some(contents) => contents,
        // A download that waits outlasts a restart, and a listing does not.
        None if !asks && args.only.is_empty() => return Ok(true),
        None => {
            note!(
                "Waiting for the list of files. If the pool closes first, run this again; that is not needed with --yes and no --only."
            );
            fetch_contents(context, local, args.offer.clone()).await?
        }
    };
    if contents.begun.as_ref().is_some_and(|begun| begun.to == to) {
        return Ok(true);
    }
    print::format_offer_contents(&contents, Some(allow)).iter().for_each(|line| note!("{line}"));
    if !args.only.is_empty() {
        let page = fetch_file_page(context, local, args.offer.clone(), &args.only, 0).await?;
        note!("Picked: {}", print::format_size(page.total_bytes, page.total_files));
        page.files.iter().take(PICKED_FILES_SHOWN).for_each(|file| note!("{}", format_file(file)));
    } else if contents.offer.files > contents.top.first.len() as u64 {
        note!("To list all its files: rockpool offers {:.12} --files", contents.offer.id);
    }
    if args.replace {
        let is_earlier =
            |it: &ListedDownload| it.name == contents.offer.name && it.to == to && it.offer != contents.offer.id;
        for old in super::downloads::fetch_all_downloads(local).await?.into_iter().filter(is_earlier) {
            let (name, size) = (print::sanitize_line(&old.name), print::format_bytes(old.total_bytes));
            note!("You downloaded {name} there before: {size}, {}.", print::format_local_time(old.began_ms));
        }
        note!(
            "Its sender's earlier files that this offer changes or lacks go to the trash, unless you have edited them."
        );
    } else if let [folder] = &contents.top.first[..]
        && folder.ends_with('/')
        && to.join(folder).is_dir()
    {
        let but =
            if allow.hidden { "" } else { " If any of that is hidden, the offer gets a folder of its own instead." };
        note!("You have a folder {} there: missing files are added to it.{but}", print::sanitize_line(folder));
    }
    if !asks {
        return Ok(true);
    }
    let question = format!("Download into {}? [Y/n] ", print::format_path(to));
    let answered = tokio::task::spawn_blocking(move || {
        super::confirm::prompt_line(&question).is_some_and(|line| is_yes_or_empty(&line))
    });
    answered.await.map_err(|error| ApiError::new(ErrorCode::Internal, format!("the prompt failed: {error}")))
}

fn is_yes_or_empty(line: &str) -> bool {
    matches!(line.trim().to_lowercase().as_str(), "" | "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn download_prompt_defaults_to_yes() {
        assert!(["\n", "y\n", "YES\r\n"].into_iter().all(is_yes_or_empty));
        assert!(!["n\n", "no\n", "what\n"].into_iter().any(is_yes_or_empty));
    }
}
