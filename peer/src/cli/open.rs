//! The `open` command: goes online in a pool, with a chat in this terminal, as JSON lines, or detached.
//!
//! One daemon process has the pool open. This process becomes that daemon, starts it in the background, or attaches a
//! chat to an existing one. A daemon with another pool open is asked to close first, since a device is in one pool at a
//! time. A daemon that is starting or stopping is waited for, so two concurrent `open` commands both succeed.

use super::chat_input::close_reason_to_result;
use super::local_client::{LocalClient, ReplyReader};
use super::signals::Signals;
use super::{Context, known_pools, line_mode, print, screen};
use crate::api::{ApiError, ErrorCode, Event, Reply, ReplyBody, Request, StatusView};
use crate::client::{Cluster, cluster_of};
use crate::daemon::{Daemon, DaemonOptions};
use crate::home::{HomeFolder, KnownPool};
use crate::local_client::{DAEMON_POLL_INTERVAL, DAEMON_WAIT_TIMEOUT, close_other_pool};
use clap::Args;
use rockpool_device::operations::pools::ensure_trusted;
use rockpool_proto::PoolId;
use std::io::IsTerminal;
use std::process::{Command, Stdio};

/// Size above which the background daemon's log is deleted at the next start.
const LOG_BYTES_MAX: u64 = 4 * 1024 * 1024;

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool open reef            chat here; /help inside shows more\n  rockpool open reef --detach   stay in the background, for the other commands\n  rockpool open reef --json     print events, for programs\n\nROCKPOOL_ICE_SERVERS replaces the cluster's STUN and TURN servers. It holds URLs separated by spaces, or iceServers JSON:\n  [{\"urls\": \"turn:turn.example.org:3478\", \"username\": \"ann\", \"credential\": \"SECRET\"}]"
)]
pub(super) struct OpenArgs {
    /// The pool's name, id or unique id prefix [default: your only pool]
    pool: Option<String>,
    /// Run in the background, and return once the pool is open
    #[arg(long)]
    detach: bool,
    /// Use line mode instead of the full screen, as for screen readers (also ROCKPOOL_PLAIN=1)
    #[arg(long)]
    plain: bool,
    /// Also serve the chat to a browser, as `rockpool web` does
    #[arg(long, conflicts_with = "detach")]
    web: bool,
    /// Accept a pool without signed membership, whose members are whoever the cluster says
    #[arg(long)]
    trust_cluster: bool,
    /// Avoid relaying messages in pools of more than eight devices, to save battery or bandwidth. Applies until the pool is
    /// closed [default: true on a mobile device]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    weak: Option<bool>,
    /// Internal to --detach: no terminal, no output, errors to the log
    #[arg(long, hide = true)]
    background: bool,
}

pub(super) async fn run(context: &Context, args: OpenArgs) -> Result<(), ApiError> {
    if args.background
        && let Err(error) = rockpool_os::process::finish_detaching()
    {
        tracing::debug!(%error, "cannot detach from the terminal");
    }
    context.home.must_session()?;
    context.home.check_device_key()?;
    // A mistake in it must not close the pool that is open.
    super::doctor::ice_servers_from_env()?;
    let cluster = cluster_of(&context.home)?;
    let mut pool = match &args.pool {
        Some(text) => known_pools::find_pool(&cluster, text).await?,
        None => known_pools::only_pool(&cluster).await?,
    };
    let id = PoolId(known_pools::id_bytes(&pool)?);
    // The parent of a background process has already done this check.
    if !args.background {
        ensure_trusted(&cluster, &pool, args.trust_cluster).await?;
        super::uploads::confirm_switching_to(context, &pool.pool_id).await?;
    }
    if args.detach {
        context.home.unsigned_warning(id)?.iter().for_each(|warning| note!("Warning: {warning}"));
        super::contacts::warn_of_changed_keys(context, &cluster, id).await;
    }
    let full_screen = screen::should_use_full_screen(context, args.plain);
    if args.web {
        return super::web::run(
            context,
            Default::default(),
            Some(super::web::InitialPool { pool: &pool, weak: args.weak, full_screen }),
        )
        .await;
    }
    while let Some(next) = open_pool(context, &args, &cluster, &pool, full_screen).await? {
        pool = next;
    }
    Ok(())
}

/// Checks the pool that `/open` names, while the chat can still show why it stays in its own.
pub(super) async fn choose_next_pool(context: &Context, args: OpenArgs, open_id: &str) -> Result<KnownPool, ApiError> {
    let invalid = |text| Err(ApiError::new(ErrorCode::Invalid, text));
    let OpenArgs { pool: Some(name), detach: false, plain: false, web: false, weak: None, trust_cluster, .. } = args
    else {
        return invalid("that option works only on the command line");
    };
    let cluster = cluster_of(&context.home)?;
    let pool = known_pools::find_pool(&cluster, &name).await?;
    if pool.pool_id == open_id {
        return invalid("this pool is open already. /pool ls lists the others");
    }
    ensure_trusted(&cluster, &pool, trust_cluster).await?;
    super::uploads::confirm_switching_to(context, &pool.pool_id).await.map(|()| pool)
}

/// Returns the pool to which the chat has switched, if any.
async fn open_pool(
    context: &Context,
    args: &OpenArgs,
    cluster: &Cluster,
    pool: &KnownPool,
    full_screen: bool,
) -> Result<Option<KnownPool>, ApiError> {
    let leaving =
        |other: &str| note!("Leaving {} first: a device is in one pool at a time", print::sanitize_line(other));
    if let Some(running) = close_other_pool(&context.home, &pool.pool_id, leaving).await? {
        if args.background {
            return Ok(None);
        }
        // The pool may have been upgraded since the running daemon opened it.
        crate::local_client::request_daemon_reload(&context.home).await;
        if args.weak.is_some() {
            note!("--weak changes nothing for a pool that is open. Run rockpool close first");
        }
        if args.detach {
            context.print(&running, |status| {
                say!("{} is open already (pid {})", print::sanitize_line(&status.pool), status.pid)
            });
            return Ok(None);
        }
        return run_chat_or_print_events(context, pool, full_screen, None).await;
    }
    if args.detach {
        let status = spawn_background_daemon(context, pool, args.weak).await?;
        context.print(&status, |status| say!("{} is open (pid {})", print::sanitize_line(&status.pool), status.pid));
        return Ok(None);
    }
    let options = DaemonOptions {
        home: context.home.clone(),
        cluster: cluster.clone(),
        pool: PoolId(known_pools::id_bytes(pool)?),
        pool_name: pool.name.clone(),
        weak: args.weak,
        ice_servers: super::doctor::ice_servers_from_env()?,
    };
    let daemon = Daemon::start(options).await?;
    if args.background {
        return run_daemon_until_closed(daemon).await.map(|()| None);
    }
    run_chat_or_print_events(context, pool, full_screen, Some(daemon)).await
}

/// Runs the daemon until the pool is closed or a termination signal arrives.
async fn run_daemon_until_closed(mut daemon: Daemon) -> Result<(), ApiError> {
    let mut signals = Signals::new()?;
    tokio::select! {
        () = signals.next() => daemon.stop().await,
        ended = daemon.ended() => ended,
    }
}

/// Waits until a closing daemon has released the home folder's lock.
pub(super) async fn wait_until_closed(home: &HomeFolder) {
    let free = async {
        while home.lock_daemon().is_err() {
            tokio::time::sleep(DAEMON_POLL_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(DAEMON_WAIT_TIMEOUT, free).await;
}

pub(super) async fn spawn_background_daemon(
    context: &Context,
    pool: &KnownPool,
    weak: Option<bool>,
) -> Result<StatusView, ApiError> {
    let program = std::env::current_exe().map_err(|error| {
        ApiError::new(ErrorCode::Internal, format!("cannot find this program's executable: {error}"))
    })?;
    let log_path = context.home.daemon_log_path();
    if std::fs::metadata(&log_path).is_ok_and(|found| found.len() > LOG_BYTES_MAX) {
        let _ = std::fs::remove_file(&log_path);
    }
    let log = crate::private_file::private_open_options()
        .create(true)
        .append(true)
        .open(&log_path)
        .map_err(|error| ApiError::new(ErrorCode::Disk, format!("cannot write {}: {error}", log_path.display())))?;
    let log_start = log.metadata().map(|metadata| metadata.len()).unwrap_or(0);
    let mut command = Command::new(program);
    command
        .arg("--home")
        .arg(context.home.root())
        .args(["-v", "open", "--background", &pool.pool_id])
        .args(weak.map(|weak| format!("--weak={weak}")))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log);
    let mut child = rockpool_os::process::spawn_detached(&mut command)
        .map_err(|error| ApiError::new(ErrorCode::Internal, format!("cannot start the background process: {error}")))?;
    let opened = async {
        loop {
            let ended = child.try_wait().ok().flatten();
            if let Some(mut local) = LocalClient::try_connect(&context.home).await?
                && let Ok(Reply::Status(status)) = local.request_and_wait(Request::Status, drop).await
                && status.pool_id == pool.pool_id
            {
                return Ok(status);
            }
            if let Some(status) = ended {
                let log = std::fs::read(&log_path).unwrap_or_default();
                let said = String::from_utf8_lossy(&log[log.len().min(log_start as usize)..]).trim().to_string();
                return Err(ApiError::new(
                    ErrorCode::Unavailable,
                    match said.lines().last() {
                        Some(last) => format!(
                            "the background process ended: {} (more in {})",
                            last.trim_start_matches("rockpool: "),
                            log_path.display()
                        ),
                        None => {
                            format!("the background process ended ({status}); another one may have taken its place")
                        }
                    },
                ));
            }
            tokio::time::sleep(DAEMON_POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(DAEMON_WAIT_TIMEOUT, opened).await.map_err(|_| {
        ApiError::new(ErrorCode::Unavailable, format!("the pool is not open yet. See {}", log_path.display()))
    })?
}

/// Runs the chat or prints events until the user leaves or the pool is closed.
async fn run_chat_or_print_events(
    context: &Context,
    pool: &KnownPool,
    full_screen: bool,
    daemon: Option<Daemon>,
) -> Result<Option<KnownPool>, ApiError> {
    let signals = Signals::new()?;
    let outcome = match full_screen {
        true => screen::run(context, &pool.pool_id, None).await.map(|end| match end {
            screen::ChatEnd::Switched(next) => Some(next),
            screen::ChatEnd::Left => None,
            screen::ChatEnd::PoolClosed => {
                note!("{} is closed.", print::sanitize_line(&pool.name));
                None
            }
        }),
        false => follow_in_lines(context, pool).await,
    };
    match daemon {
        // A daemon started by this process stops with the chat; one that was already running stays.
        Some(daemon) => {
            if !matches!(outcome, Ok(Some(_))) {
                super::uploads::wait_for_receivers(context, signals).await;
            }
            daemon.stop().await.and(outcome)
        }
        None => outcome,
    }
}

async fn follow_in_lines(context: &Context, pool: &KnownPool) -> Result<Option<KnownPool>, ApiError> {
    let (events, mut requests) = LocalClient::connect(&context.home).await?.split();
    requests.send(Request::Subscribe).await?;
    let chat = !context.json && std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    if chat {
        return line_mode::run_chat(context, pool, events, requests).await;
    }
    if !context.json {
        note!("Input is not sent: the chat needs a terminal. To send piped text, use: rockpool say -");
    }
    print_events(context, events).await.map(|()| None)
}

async fn print_events(context: &Context, mut events: ReplyReader) -> Result<(), ApiError> {
    let mut signals = Signals::new()?;
    loop {
        let line = tokio::select! {
            line = events.next() => line?,
            () = signals.next() => return Ok(()),
        };
        let Some(line) = line else { return Ok(()) };
        if let ReplyBody::Event(event) = line.body {
            if context.json {
                say!("{}", print::to_escaped_json(&event));
            } else if let Some(text) = print::format_event(&event) {
                say!("{text}");
            }
            if let Event::Closed { reason, text } = event {
                return close_reason_to_result(&reason, text);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn open_waits_for_a_lock_holder_that_is_not_serving() {
        use futures::FutureExt;
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
        let pool = KnownPool { pool_id: "aa".into(), name: "reef".into(), role: "owner".into(), members: 1 };
        let held = home.lock_daemon().unwrap();
        let mut waiting = std::pin::pin!(close_other_pool(&home, &pool.pool_id, |_| ()));
        assert!(waiting.as_mut().now_or_never().is_none(), "it did not wait");
        drop(held);
        assert!(waiting.await.unwrap().is_none());
    }
}
