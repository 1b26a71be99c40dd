//! The `send` command.

use std::path::{Path, PathBuf};

use clap::Args;

use super::daemon_commands::{absolute_path, unexpected_reply_error};
use super::local_client::LocalClient;
use super::progress::Progress;
use super::{Context, paths, pipes, print};
use crate::api::{ApiError, CaptionedOffer, ErrorCode, Preview, Reply, Request};

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool send ./photos notes.txt\n  rockpool send --portable ./photos   when somebody may use Windows or macOS\n  rockpool send ./project --gitignore --exclude '*.mp4'\n  tar c ./project | rockpool send - --name project.tar"
)]
pub(super) struct SendArgs {
    /// Files and folders; together they are one offer. "-" offers a copy of standard input
    #[arg(required = true, value_parser = paths::value_parser())]
    paths: Vec<PathBuf>,
    /// Refuse names that some systems cannot store, such as 19:20.png, CON, or Makefile next to makefile
    #[arg(long)]
    portable: bool,
    /// Leave out what matches this pattern, written as in .gitignore; may be repeated
    #[arg(long, value_name = "GLOB")]
    exclude: Vec<String>,
    /// Also obey the .gitignore files in the offered folders, and leave out .git
    #[arg(long)]
    gitignore: bool,
    /// The file name for standard input [default: stdin]
    #[arg(long)]
    name: Option<String>,
    /// Text to show with the files
    #[arg(long, value_name = "TEXT")]
    caption: Option<String>,
    /// Offer a new version whenever a file changes or is added to these folders, whatever it holds
    #[arg(long)]
    follow: bool,
    /// End your earlier offer of the same paths to the same readers, even if it waits in the mailbox
    #[arg(long)]
    replace: bool,
}

pub(super) async fn run(context: &Context, args: SendArgs) -> Result<(), ApiError> {
    let SendArgs { paths, portable, exclude, gitignore, name, caption, follow, replace } = args;
    let invalid = |text| Err(ApiError::new(ErrorCode::Invalid, text));
    let mut local = LocalClient::connect(&context.home).await?;
    if replace {
        check_can_replace(context)?;
    }
    if !follow && is_open_in_earlier_release(context) {
        note!(
            "Warning: an earlier version has the pool open, and shares later changes too. Close the pool and open it again"
        );
    }
    let (spool, paths) = match (paths.iter().any(|path| path == Path::new("-")), name) {
        (true, _) if paths.len() > 1 => return invalid("\"-\" must be the only path; a file of that name is ./-"),
        (true, _) if follow => return invalid("standard input cannot be followed"),
        (true, name) => {
            let (spool, paths) = pipes::spool_stdin(context, &mut local, name.unwrap_or("stdin".into())).await?;
            (Some(spool), paths)
        }
        (false, Some(_)) => return invalid("--name is for standard input: rockpool send - --name NAME"),
        (false, None) => (None, paths),
    };
    let paths: Vec<PathBuf> = paths.iter().map(|path| absolute_path(path)).collect::<Result<_, _>>()?;
    let exclude = Vec::from_iter(exclude.into_iter().flat_map(|text| patterns_of(text, &paths)));
    // Prefer the request that the daemon of an earlier release knows too.
    let request = match caption.or((follow || replace).then(String::new)) {
        Some(caption) => {
            let mut offer = CaptionedOffer::new(paths, None, Preview { caption, ..Preview::default() });
            (offer.portable, offer.exclude, offer.gitignore, offer.follow) = (portable, exclude, gitignore, follow);
            offer.replace = replace;
            Request::SendCaptioned(offer)
        }
        None if exclude.is_empty() && !gitignore => Request::Send { paths, portable },
        None => Request::SendFiltered { paths, portable, exclude, gitignore },
    };
    let mut bar = Progress::new(context.json);
    let reply = local.request_and_wait(request, |event| bar.show_event(&event)).await;
    bar.clear();
    match reply? {
        Reply::Offered(offer) => {
            spool.into_iter().for_each(crate::files::Spool::keep);
            context.print(&offer, |offer| say!("{}", print::format_offer(offer)));
        }
        other => return Err(unexpected_reply_error(&other)),
    }
    Ok(())
}

fn is_open_in_earlier_release(context: &Context) -> bool {
    context.home.ending().is_some_and(|it| it.reason.is_none() && !it.follows_only_on_request)
}

/// An earlier release would ignore the flag, and might leave the earlier offer open.
pub(super) fn check_can_replace(context: &Context) -> Result<(), ApiError> {
    let text = "nothing was sent: an earlier version has the pool open, and has no --replace. Close the pool and open it again";
    if is_open_in_earlier_release(context) { Err(ApiError::new(ErrorCode::Invalid, text)) } else { Ok(()) }
}

/// A local path that does not exist, or has wildcards, may also be meant as a pattern. So it is taken both ways.
fn patterns_of(text: String, offered: &[PathBuf]) -> Vec<String> {
    if let Some(pattern) = pattern_of_local_path(&text, offered) {
        return vec![pattern];
    }
    let path = Path::new(&text);
    let below_folder = path.ancestors().skip(1).find_map(|folder| {
        let rest = path.strip_prefix(folder).ok()?.to_str()?.replace(std::path::MAIN_SEPARATOR, "/");
        let end = if text.ends_with('/') { "/" } else { "" };
        Some(format!("{}/{rest}{end}", pattern_of_local_path(folder.to_str()?, offered)?))
    });
    below_folder.into_iter().chain([text]).collect()
}

/// Returns the pattern for an exclusion that is the path of something inside the offered paths, as a shell completes it.
fn pattern_of_local_path(text: &str, offered: &[PathBuf]) -> Option<String> {
    let path = Path::new(text);
    // A bare name is a pattern for any depth.
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty() && path.symlink_metadata().is_ok())?;
    let path = folder.canonicalize().ok()?.join(path.file_name()?);
    let mut tops = offered.iter().filter_map(|top| top.canonicalize().ok());
    let top = tops.find(|top| path.starts_with(top))?;
    let mut pattern = String::from("/");
    for character in path.strip_prefix(top.parent()?).ok()?.to_str()?.replace(std::path::MAIN_SEPARATOR, "/").chars() {
        pattern.extend("*?[\\".contains(character).then_some('\\'));
        pattern.push(character);
    }
    Some(pattern)
}
