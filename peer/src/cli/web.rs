//! The `web` and `open --web` commands: start the [`crate::web`] server and open a browser on it.

use clap::Args;
use rockpool_device::operations::parse_id;
use rockpool_os::process::{BROWSER_COMMAND, open_in_browser};
use rockpool_pages::{LEFT_OUT, PAGE};
use serde_json::json;

use super::signals::Signals;
use super::{Context, doctor, print, screen};
use crate::api::{ApiError, ErrorCode};
use crate::home::KnownPool;
use crate::web::{self, Device, LoginTokens, ServerClaim};

#[derive(Args, Debug, Default)]
#[command(after_help = "Examples:
  rockpool web                 no account is needed yet: sign up in the page
  rockpool web --no-browser    only print the address
  ssh -L 7460:127.0.0.1:7460 HOST    reach it from another machine, on the same port

The address works once. That browser stays logged in, with up to 16 tabs, until it or this program ends. For another browser, \
run the command again while the first is running. A browser that cannot read the home folder (Snap, Flatpak) needs the printed \
address pasted. Any other host name or port is refused, even localhost. The other commands work at the same time.")]
pub(super) struct WebArgs {
    /// The port on 127.0.0.1; 0 picks a free one [default: 7460, or a free one if that is in use]
    #[arg(long)]
    port: Option<u16>,
    /// Only print the address
    #[arg(long)]
    no_browser: bool,
}

/// A pool to open before the page is served.
#[derive(Clone, Copy)]
pub(super) struct InitialPool<'a> {
    pub pool: &'a KnownPool,
    pub weak: Option<bool>,
    /// Whether to also run the full-screen chat in this terminal.
    pub full_screen: bool,
}

/// Serves the web page until a termination signal arrives.
pub(super) async fn run(context: &Context, args: WebArgs, first: Option<InitialPool<'_>>) -> Result<(), ApiError> {
    if !PAGE.is_built() {
        return Err(ApiError::new(ErrorCode::NotFound, LEFT_OUT));
    }
    let (mut signals, device) = (Signals::new()?, Device::new(context.home.clone(), doctor::ice_servers_from_env()?));
    if let Some(InitialPool { pool, weak, .. }) = first {
        device.open_pool(parse_id(&pool.pool_id)?, &pool.name, weak).await?;
        note!("{} is open.", print::sanitize_line(&pool.name));
    }
    let serve = async {
        match ServerClaim::acquire(&context.home)? {
            ServerClaim::Ours(starting) => {
                let (listener, port) = web::listen(args.port).await?;
                let tokens = starting.issue_first_login_url(port)?;
                let url = tokens.url();
                print_page_url(context, &args, &url, "Ctrl-C ends the page.");
                tokio::select! {
                    _ = web::serve(listener, tokens, device.clone()) => {}
                    () = run_terminal_chat(context, &device, first, &url) => {}
                }
            }
            ServerClaim::Theirs(url) => {
                print_page_url(context, &args, &url, "An earlier \"rockpool web\" goes on serving the page.");
                tokio::select! {
                    closed = device.wait_until_closed() => closed?,
                    () = run_terminal_chat(context, &device, first, &url) => {}
                }
            }
        }
        Ok(())
    };
    let outcome = tokio::select! {
        outcome = serve => outcome,
        () = signals.next() => Ok(()),
    };
    if device.owns_pool().await {
        super::delivery::warn_of_leaving(context).await;
    }
    device.close_pool().await;
    outcome
}

/// Runs the terminal chat, and returns only when the user leaves it. The page is still served after the pool closes,
/// since it may open another.
async fn run_terminal_chat(context: &Context, device: &Device, first: Option<InitialPool<'_>>, url: &str) {
    let mut next = first.filter(|it| it.full_screen).map(|it| it.pool.clone());
    while let Some(pool) = next.take() {
        match screen::run(context, &pool.pool_id, Some(url)).await {
            Ok(screen::ChatEnd::Switched(pool)) => {
                let opened = async {
                    device.open_pool(parse_id(&pool.pool_id)?, &pool.name, first.and_then(|it| it.weak)).await
                };
                next = opened.await.map_err(|error| print::warn(error.message)).ok().map(|_| pool);
            }
            Ok(screen::ChatEnd::Left) => return,
            Ok(screen::ChatEnd::PoolClosed) => note!("{} is closed.", print::sanitize_line(&pool.name)),
            Err(error) => print::warn(error.message),
        }
    }
    std::future::pending().await
}

fn print_page_url(context: &Context, args: &WebArgs, url: &str, further: &str) {
    context.print(&json!({ "url": url }), |_| {
        say!("This device's page:\n\n  {url}\n");
        say!("The address works once; \"rockpool web\" gives the next. {further}");
    });
    if args.no_browser || context.json {
        return;
    }
    if let Err(error) = open_in_browser(&LoginTokens::redirect_file(&context.home)) {
        note!("No browser could be started ({BROWSER_COMMAND}: {error}). Open the address yourself.");
    }
}
