//! The command-line interface: argument parsing and dispatch. The table shows each module, its commands and their
//! backend.
//!
//! ```text
//!   account   signup login logout whoami, device ls|rename|revoke, server add|show       cluster
//!             device link|confirm, recover, join                                         cluster
//!   profile   profile, account export            contacts   contact ls|verify            cluster
//!   security  password logins, account delete                                            cluster
//!   passkeys  passkey ls|rm                                                              cluster
//!   pools     pool create|ls|invite|join|leave                                           cluster
//!   members   pool show|set|remove|role|invites|uninvite                                 cluster
//!   open      open: presence, detaching; the chat is in screen or line_mode              daemon
//!   web       web, open --web                                                            both
//!   daemon_commands   status say retract history withdraw cancel close                   local socket
//!   delivery  receipts privacy                                                           local socket, home
//!   votes     propose vote proposals                                                     local socket
//!   conversation, search   whisper reply edit react, search export                       local socket
//!   board     board, board export|draw|undo|clear                                        local socket
//!   stored    save saved announce announcements notices                                  both
//!   live      live, live listen|stop                                                     local socket
//!   get       offers get                                                                 local socket
//!   send, pipes, uploads   send, send -, get --to -, uploads                             local socket
//!   moderation             block mute moderation                                         local socket
//!   transfer_settings      limit accept                                                  local socket
//!   stored_pools      history|search|export --pool, pool ls --local, pool erase          store
//!   backup    backup restore                                                             store
//!   service   service install|uninstall|status                                           systemd
//!   manual    completions man
//! ```
//!
//! Every command prints text, or with `--json` one JSON value (one per line for long-running commands). Exit statuses:
//! [`crate::api::ErrorCode::exit_code`]. Secrets come from a prompt, standard input or a file.

/// `println!` that exits quietly on a broken pipe, as in `rockpool history | head`.
macro_rules! say {
    ($($argument:tt)*) => { $crate::cli::print::stdout_line(format_args!($($argument)*)) };
}

/// `eprintln!` that ignores write errors.
macro_rules! note {
    ($($argument:tt)*) => { $crate::cli::print::stderr_line(format_args!($($argument)*)) };
}

mod account;
mod backup;
mod board;
mod chat_input;
mod confirm;
mod contacts;
mod conversation;
mod daemon_commands;
mod delivery;
mod delivery_text;
mod doctor;
mod downloads;
mod durations;
mod following;
mod get;
mod history;
mod known_pools;
mod lan;
mod line_mode;
mod line_terminal;
mod line_wrap;
mod live;
mod loopback_invites;
mod mailbox;
mod manual;
mod members;
mod mirror;
mod mirror_devices;
mod moderation;
mod offer_history;
mod open;
mod output_redirect;
mod passkeys;
mod pasted;
mod paths;
mod picture;
mod pipes;
mod pool_changes;
mod pool_resume;
mod pool_upgrade;
mod pools;
mod print;
mod profile;
mod progress;
mod repeats;
mod reports;
mod saved;
mod screen;
mod search;
mod secret;
mod security;
mod send;
mod service;
mod settings;
mod signals;
mod slash;
mod stored;
mod stored_pools;
mod stranded;
mod text_arguments;
mod transfer_settings;
mod trash;
mod uploads;
mod votes;
mod warnings;
mod web;
mod withdrawal;

#[doc(hidden)]
pub use backup::archive::restore_plaintext;

use crate::api::{ApiError, ErrorCode, MotionText, Request};
use crate::home::HomeFolder;
use crate::local_client;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

/// Talk and share files with your pools, device to device
///
/// A pool is a group of people and their devices. Commands that act on the open pool need `rockpool open` running, in another
/// terminal or in the background. Passwords are prompted for or read from a file, never taken as arguments, which other users
/// of the machine can read. In every path, `~` is your home directory.
#[derive(Parser, Debug)]
#[command(name = "rockpool", version, max_term_width = 100, after_help = AFTER_HELP)]
pub struct Cli {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Command,
}

const AFTER_HELP: &str = "\
First steps:
  rockpool server add rockpool://HOST:7400/#FINGERPRINT   the operator gives you this address
  rockpool signup ann                                     asks for a password
  rockpool pool create reef                               or: rockpool pool join   with an invite
  rockpool open reef                                      chat; /help inside shows more
Or do all of that in a browser:
  rockpool web
In another terminal while a pool is open:
  rockpool send ./photos        rockpool offers        rockpool get 3f9a --to ~/Downloads

Exit status: 0 success, 1 internal error, 2 invalid use, 3 not found, 4 denied, 5 unavailable, 6 disk error, \
7 damaged data, 8 limit reached, 130 interrupted.";

// Global options. Not a doc comment, because clap would use it as the program's description.
#[derive(Args, Debug, Clone)]
struct Common {
    /// The device's home folder, with its keys, login and history. Each folder is a separate device [default: $ROCKPOOL_HOME
    /// or ~/.rockpool]
    #[arg(long, global = true, display_order = 900, value_name = "DIR", value_parser = paths::value_parser())]
    home: Option<PathBuf>,
    /// Print JSON instead of text
    #[arg(long, global = true, display_order = 900)]
    json: bool,
    /// Log to standard error; twice for debug output
    #[arg(short, long, global = true, display_order = 900, action = clap::ArgAction::Count)]
    verbose: u8,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Create an account with this device as its first
    ///
    /// It prints the recovery key once: store it safely. A guest who signs up keeps their device and pools.
    Signup(account::SignupArgs),
    /// Log in again on this device
    ///
    /// Logging in does not transfer the account's key, so a new device needs `device link` or `recover` before it can open
    /// pools. It also completes a `signup` from this device whose reply was lost. Your other devices are notified when a new
    /// device logs in.
    Login(account::LoginArgs),
    /// Join a pool with an invite, as a guest if you have no account
    ///
    /// If this device has no cluster yet, it uses the one in the invite. You can paste the whole mail that the invite came in.
    Join(account::guests::JoinArgs),
    /// Recover your account with its recovery key
    Recover(account::recovery::RecoverArgs),
    /// Show or change your display name
    Profile(profile::ProfileArgs),
    /// Set or remove your picture, or a pool's
    ///
    /// The web app shows it. Like names, pictures are stored on the cluster, whose operator can see them.
    Picture(picture::PictureArgs),
    /// List the people in your pools and verify their keys
    #[command(subcommand)]
    Contact(contacts::ContactCommand),
    /// Log out; keys and history stay on this device
    Logout,
    /// Show who is logged in on this device
    Whoami,
    /// Change your password, which also removes your passkeys
    Password(security::ChangeArgs),
    /// List and remove your account's passkeys
    #[command(subcommand)]
    Passkey(passkeys::PasskeyCommand),
    /// List your account's logins of the last 30 days: time, address and device
    Logins,
    /// Export or delete your account, or replace its keys
    #[command(subcommand)]
    Account(security::AccountCommand),
    /// List, link, rename and revoke your devices
    #[command(subcommand)]
    Device(account::DeviceCommand),
    /// Set or show the cluster that this device uses
    #[command(subcommand)]
    Server(account::ServerCommand),
    /// Create, join and manage pools
    #[command(subcommand)]
    Pool(pools::PoolCommand),
    /// Go online in a pool: chat, share files and serve the other commands
    ///
    /// On a terminal this starts the chat; with --json it prints one event per line. A device has one pool open at a time, so
    /// any other pool is closed first. If this pool is already open, the chat attaches to that process. The pool also opens
    /// while the cluster is unreachable. To keep it open from login on, see `rockpool service`.
    Open(open::OpenArgs),
    /// Use this device in a browser on this machine
    ///
    /// It serves the page on 127.0.0.1, starts a browser and runs until Ctrl-C. With --no-browser or --json it prints the
    /// address instead. A pool that another process has open stays open afterwards; one that the page opened closes with this
    /// process. Downloads go to your desktop's download folder, or else to ~/Downloads.
    Web(web::WebArgs),
    /// Show the open pool's devices, connections and transfers
    ///
    /// Each connection is direct, reflexive (through NAT) or relayed. It also names devices that were online while this one
    /// was not and have not been seen since: some of their messages may be missing. Warnings that nobody has read are shown
    /// once. If no pool is open, it says why the last one ended.
    Status,
    /// Start a vote in the open pool
    ///
    /// The proposal takes effect once more than half of the current members vote yes, within a week.
    #[command(subcommand)]
    Propose(MotionText),
    /// Vote on a proposal
    Vote(votes::VoteArgs),
    /// List the open pool's proposals and their votes
    Proposals,
    /// Check this device and its network, and suggest fixes
    Doctor(doctor::DoctorArgs),
    /// Send a message to the open pool
    ///
    /// `@login` mentions a member. Options go before or after the text; after `--`, everything is text. Standard input may be
    /// UTF-8 or UTF-16, without NUL. CRLF and CR count as line breaks, and trailing ones are removed.
    Say(daemon_commands::SayArgs),
    #[command(flatten)]
    Conversation(conversation::ConversationCommand),
    /// Search a pool's messages on this device
    Search(search::SearchArgs),
    /// Export a pool's messages as text or JSON lines
    Export(search::ExportArgs),
    /// Show, export, draw on or clear the open pool's whiteboard
    Board(board::BoardArgs),
    /// Delete one of your messages for everyone, or somebody else's as a moderator
    Retract(daemon_commands::RetractArgs),
    #[command(flatten)]
    Moderation(moderation::ModerationCommand),
    /// Print a pool's latest messages
    ///
    /// A line marks each place where messages are known to exist but have not arrived yet. Times come from the author's
    /// clock, but are never in the future; the order does not depend on them. This device's messages show how far they have
    /// come.
    History(history::HistoryArgs),
    /// Show which devices have one of this device's messages, and who has read it
    ///
    /// "Passed on" means that a device has the message but has not confirmed it as a recipient: it is your own, only
    /// carries a whisper, or runs an earlier release.
    Receipts(delivery::ReceiptsArgs),
    /// Show or set whether your devices send read marks and typing indicators
    ///
    /// The settings apply at once, in every pool. You still see those of others. Delivery is always confirmed.
    Privacy(delivery::PrivacyArgs),
    #[command(flatten)]
    Kept(stored::StoredCommand),
    /// List the open pool's file offers, or the contents of one
    Offers(get::OffersArgs),
    /// Offer files or folders to the open pool
    ///
    /// Others download them from this device, or from each other. Symbolic links, unfinished
    /// downloads and this device's home folder are skipped with a warning. What a `.rockpoolignore` file names is left out.
    ///
    /// While an offered file is missing or has other content, the offer is paused. New content needs another `send`.
    Send(send::SendArgs),
    /// Withdraw one of your offers
    ///
    /// On a terminal it asks first if somebody is fetching the offer. Outside scripts, also if a caption or a last copy would go.
    Withdraw(daemon_commands::WithdrawArgs),
    /// Show who is fetching from this device, and who is done
    Uploads,
    /// Show or set this device's rate limits for files, and whether it relays them
    ///
    /// A limit applies to all transfers together, in every pool, until you change it. Messages are not limited.
    Limit(transfer_settings::LimitArgs),
    /// Show or set whether this device finds others on the LAN while the cluster is unreachable
    ///
    /// It then sends encrypted multicast datagrams to UDP port 7471. The setting is on at first, and applies to every pool.
    Lan(lan::LanArgs),
    /// Download the offers of chosen devices without asking, or list those devices
    ///
    /// It applies to the open pool's future offers. Hidden top-level names are escaped, and nothing is executable. A new
    /// version of an offer replaces the files that you have not edited, which go to the trash. Files that it lacks stay.
    Accept(transfer_settings::AcceptArgs),
    /// Be a pool's always-on member: download its offers and serve them for the others
    ///
    /// With --disk it opens the pool in the background, unless a pool is open. An open pool passes on messages anyway.
    /// Whispered files are not mirrored.
    Mirror(mirror::MirrorArgs),
    /// Download an offer; run it again to resume
    ///
    /// It lists the contents first and, on a terminal, asks for confirmation. With --json it does not list them; use `offers
    /// OFFER`. It downloads from several devices at once, and keeps trying while none can be reached.
    ///
    /// Ctrl-C, SIGTERM or closing the terminal stops the download and keeps what has arrived. A download that was running
    /// when the pool closed resumes when it is next opened. If the sender offers a new version, it goes on with that
    /// and keeps what is still valid. If the offer is withdrawn, only complete files are kept.
    ///
    /// An offer of several items gets a new folder inside DIR. A single folder is merged into an existing one of the same
    /// name, unless that would add hidden files (see --hidden). A file that exists with other content stays, and the new one
    /// is named `name (1)`; see --replace. Files keep their modification times.
    ///
    /// Names are kept byte for byte where the file system allows, and otherwise escaped (`19:20.png` becomes `19%3A20.png`).
    /// A leading dot at the top level is escaped too (`%2Eprofile`), because programs read such files without asking. Files
    /// get the sender's permissions under your umask, never setuid, setgid or sticky bits, and execute bits only with
    /// --executable.
    Get(get::GetArgs),
    /// List, retry, prioritize or delete downloads of the open pool
    ///
    /// The list includes earlier runs. A download is running, waiting, stopped, failed or finished.
    Downloads(downloads::DownloadsArgs),
    /// List or restore the files that downloads and mirrors have replaced or removed
    ///
    /// An item stays until 2 GiB or 1,000 items of its kind have followed it. No pool needs to be open.
    Trash(trash::TrashArgs),
    /// Broadcast audio or pictures to the open pool, or listen
    Live(live::LiveArgs),
    /// Report a device that misbehaves
    Report(reports::ReportArgs),
    /// List reported and suspended devices
    Reports(reports::ReportsArgs),
    /// Stop a download and keep what has arrived
    Cancel(daemon_commands::CancelArgs),
    /// Close the open pool and end its process
    ///
    /// You stay a member. The command returns when the home folder is free for the next `open`. On a terminal it asks
    /// first if somebody is fetching files from this device, or if a message has reached no other device.
    Close(daemon_commands::CloseArgs),
    /// Save this device's keys, login and history in a file, encrypted with a passphrase
    ///
    /// It works while a pool is open. Offered and downloaded files are not included. Whoever has the file and its
    /// passphrase can act as this device.
    Backup(backup::BackupArgs),
    /// Restore a device from a backup, into an empty home folder
    ///
    /// Messages that are newer than the backup return from the pools' other devices.
    Restore(backup::RestoreArgs),
    /// Keep a pool open from login on, with a systemd user unit
    #[command(subcommand)]
    Service(service::ServiceCommand),
    #[command(flatten)]
    Manual(manual::ManualCommand),
}

/// Parses the command line, runs the command and returns the exit status.
pub fn main() -> ExitCode {
    main_with_commit("unknown")
}

/// Like [`main`], with the commit that `--version` names. The binary passes it in, so that a new commit does not recompile
/// this library.
pub fn main_with_commit(commit: &str) -> ExitCode {
    let mut command = Cli::command().version(rockpool_cli::version(commit));
    let arguments = text_arguments::separate_text(command.clone(), std::env::args_os().collect())
        .unwrap_or_else(|why| clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, why + "\n").exit());
    let matches = command.try_get_matches_from_mut(arguments).unwrap_or_else(|error| error.exit());
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit());
    rockpool_os::process::prepare();
    start_logging(cli.common.verbose);
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            note!("rockpool: cannot start threads: {error}");
            return ExitCode::from(ErrorCode::Internal.exit_code());
        }
    };
    let json = cli.common.json;
    let outcome = match &cli.command {
        // `run` would create the home folder.
        Command::Manual(command) => manual::run(command),
        _ => runtime.block_on(run(cli)),
    };
    // Do not wait for threads, since one may be blocked on a prompt forever.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if json {
                say!("{}", print::to_escaped_json(&serde_json::json!({ "error": error })));
            } else {
                note!("rockpool: {}", print::sanitize_multiline(&error.message));
            }
            ExitCode::from(error.code.exit_code())
        }
    }
}

async fn run(cli: Cli) -> Result<(), ApiError> {
    let home = HomeFolder::open(cli.common.home.as_deref())?;
    crate::compat::check_and_migrate_home(&home)?;
    let outcome = dispatch(Context { home: home.clone(), json: cli.common.json }, cli.command).await;
    account::revoke::finish_erasing_keys(&home);
    outcome.map_err(|error| warnings::explain_closed_pool(&home, error))
}

async fn dispatch(context: Context, command: Command) -> Result<(), ApiError> {
    match command {
        Command::Signup(args) => account::signup(&context, args).await,
        Command::Login(args) => account::login(&context, args).await,
        Command::Join(args) => account::guests::join(&context, args).await,
        Command::Recover(args) => account::recovery::recover(&context, args).await,
        Command::Profile(args) => profile::run(&context, args).await,
        Command::Picture(args) => picture::run(&context, args).await,
        Command::Contact(command) => contacts::run(&context, command).await,
        Command::Logout => account::logout(&context).await,
        Command::Whoami => account::whoami(&context).await,
        Command::Password(args) => security::change_password(&context, args).await,
        Command::Passkey(command) => passkeys::run(&context, command).await,
        Command::Logins => security::list_logins(&context).await,
        Command::Account(command) => security::run_account_command(&context, command).await,
        Command::Device(command) => account::run_device_command(&context, command).await,
        Command::Server(command) => account::run_server_command(&context, command).await,
        Command::Pool(command) => pools::run(&context, command).await,
        Command::Open(args) => open::run(&context, args).await,
        Command::Propose(motion) => votes::run(&context, Request::Propose { motion }).await,
        Command::Vote(args) => votes::run(&context, args.into_request()).await,
        Command::Proposals => votes::run(&context, Request::Proposals).await,
        Command::Doctor(_) => doctor::run(&context).await,
        Command::Web(args) => web::run(&context, args, None).await,
        Command::Status => daemon_commands::print_status(&context).await,
        Command::Say(args) => daemon_commands::send_message(&context, args).await,
        Command::Conversation(command) => conversation::run(&context, command).await,
        Command::Search(args) => search::search(&context, args).await,
        Command::Export(args) => search::export_history(&context, args).await,
        Command::Board(args) => board::run(&context, args).await,
        Command::Moderation(command) => moderation::run(&context, command).await,
        Command::Retract(args) => daemon_commands::retract_message(&context, args).await,
        Command::History(args) => history::run(&context, args).await,
        Command::Receipts(args) => delivery::receipts(&context, args).await,
        Command::Privacy(args) => delivery::privacy(&context, &args).await,
        Command::Kept(command) => stored::run(&context, command).await,
        Command::Offers(args) => get::list_offers(&context, args).await,
        Command::Send(args) => send::run(&context, args).await,
        Command::Uploads => uploads::list(&context).await,
        Command::Limit(args) => transfer_settings::limit(&context, args).await,
        Command::Lan(args) => lan::run(&context, args).await,
        Command::Accept(args) => transfer_settings::accept(&context, args).await,
        Command::Trash(args) => trash::run(&context, args),
        Command::Mirror(args) => mirror::run(&context, args).await,
        Command::Withdraw(args) => daemon_commands::withdraw_offer(&context, args).await,
        Command::Get(args) => get::download_offer(&context, args).await,
        Command::Downloads(args) => downloads::run(&context, args).await,
        Command::Live(args) => live::run(&context, args).await,
        Command::Report(args) => reports::file_report(&context, args).await,
        Command::Reports(args) => reports::list_or_dismiss_reports(&context, args).await,
        Command::Cancel(args) => daemon_commands::cancel_download(&context, args).await,
        Command::Close(args) => daemon_commands::close_pool(&context, args).await,
        Command::Backup(args) => backup::back_up(&context, args).await,
        Command::Restore(args) => backup::restore(&context, &args),
        Command::Service(command) => service::run(&context, command).await,
        Command::Manual(command) => manual::run(&command),
    }
}

/// State shared by all commands.
struct Context {
    home: HomeFolder,
    json: bool,
}

impl Context {
    /// Prints a value as JSON with `--json`, and otherwise calls `text` to print it.
    fn print<T: serde::Serialize>(&self, value: &T, text: impl FnOnce(&T)) {
        if self.json {
            say!("{}", print::to_escaped_json(value));
        } else {
            text(value);
        }
    }
}

fn start_logging(verbose: u8) {
    // The ICE and DTLS libraries log an error for every early or unroutable packet, which would flood the chat.
    let level = match verbose {
        0 => "error,rtc=off",
        1 => "rockpool_peer=info,rockpool_peer_core=info,rockpool_link=info,warn,rtc=off,rtc_dtls=error,rtc_ice=error",
        _ => {
            "rockpool_peer=debug,rockpool_peer_core=debug,rockpool_link=debug,info,rtc=error,rtc_dtls=error,rtc_ice=error"
        }
    };
    let filter = tracing_subscriber::EnvFilter::try_from_env("ROCKPOOL_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new(level));
    tracing_subscriber::fmt()
        // Reporting that the log cannot be written would panic, since that goes to the same full disk.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(|| output_redirect::Log)
        .with_ansi(std::io::stderr().is_terminal())
        .init();
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
        let signup = ["rockpool", "signup", "ann", "--display", "Ann", "--device", "laptop", "--password-file", "-"];
        assert!(Cli::try_parse_from(signup).is_ok());
        assert!(Cli::try_parse_from(["rockpool", "get", "3f", "--to", "/tmp", "--json"]).is_ok());
        assert!(Cli::try_parse_from(["rockpool", "pool", "invite", "reef", "--uses", "0"]).is_err());
        assert!(Cli::try_parse_from(["rockpool", "login", "ann", "--password", "secret"]).is_err(), "never from argv");
    }

    /// Asserts that every command's help starts with a summary and describes each argument.
    fn assert_help_is_complete(command: &mut clap::Command, path: &str) {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        assert!(about.starts_with(|c: char| c.is_ascii_uppercase()) && about.len() > 6, "{path} is about {about:?}");
        assert!(!about.ends_with(['.', ',', ' ']), "{path}: {about:?}");
        let help = command.render_long_help().to_string();
        // Undo the help text's line wrapping.
        let words = help.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.starts_with(&about), "the help of {path} does not start with its summary:\n{help}");
        for argument in command.get_arguments() {
            assert!(argument.get_help().is_some() || argument.is_hide_set(), "{path}: {}", argument.get_id());
        }
        for inner in command.get_subcommands_mut() {
            let path = format!("{path} {}", inner.get_name());
            assert_help_is_complete(inner, &path);
        }
    }

    #[test]
    fn every_command_and_argument_has_help() {
        let mut command = Cli::command();
        command.build();
        assert_help_is_complete(&mut command, "rockpool");
        let help = command.render_help().to_string();
        assert!(help.starts_with("Talk and share files with your pools"), "{help}");
        for path in
            [&["open"][..], &["send"], &["get"], &["say"], &["pool", "invite"], &["pool", "join"], &["server", "add"]]
        {
            let mut inner = &mut command;
            for name in path {
                inner = inner.find_subcommand_mut(name).expect("it is there");
            }
            assert!(inner.render_help().to_string().contains(&format!("  rockpool {}", path.join(" "))), "{path:?}");
        }
    }
}
