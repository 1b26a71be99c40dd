//! Arguments, progress lines and signal handling that the backup commands share.

use std::cell::Cell;
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Arg, ArgAction, ArgMatches, value_parser};
use rockpool_backup::backup::{Destination, Identities, Recipients};
use rockpool_cluster::error::StartError;
use tokio::signal::unix::{SignalKind, signal};

use super::report::format_mebibytes;
use crate::cli::block_on;

/// Interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

pub(super) fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

pub(super) fn destination_arg() -> Arg {
    Arg::new("folder").value_name("DIR").value_parser(value_parser!(PathBuf)).required(true)
}

pub(super) fn destination(matches: &ArgMatches) -> Result<Destination, StartError> {
    Destination::parse(matches.get_one::<PathBuf>("folder").expect("clap requires it").as_os_str())
}

pub(super) fn recipients_arg() -> Arg {
    Arg::new("encrypt-to")
        .long("encrypt-to")
        .value_name("KEY")
        .action(ArgAction::Append)
        .help("Encrypt to this age public key, or to those in this file. Repeatable")
}

pub(super) fn recipients(matches: &ArgMatches) -> Result<Recipients, StartError> {
    Recipients::from_arguments(matches.get_many("encrypt-to").into_iter().flatten())
}

pub(super) fn identities_arg() -> Arg {
    Arg::new("identity")
        .long("identity")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .action(ArgAction::Append)
        .help("The file with the private key of an encrypted backup. Repeatable")
}

pub(super) fn identities(matches: &ArgMatches) -> Result<Identities, StartError> {
    Identities::read(matches.get_many("identity").into_iter().flatten())
}

pub(super) fn progress_printer() -> impl Fn(&str, u64) {
    let last_printed = Cell::new(Instant::now());
    move |what, bytes| {
        if last_printed.get().elapsed() >= PROGRESS_INTERVAL {
            last_printed.set(Instant::now());
            // Ignore write errors: the work continues even if stderr is closed.
            let _ = writeln!(std::io::stderr(), "{} {what}", format_mebibytes(bytes));
        }
    }
}

/// Runs `work`. On SIGINT or SIGTERM it is cancelled, and the error includes `left`, which describes the state left
/// behind.
pub(super) fn run_until_signal<T>(
    work: impl Future<Output = Result<T, StartError>>,
    left: &str,
) -> Result<T, StartError> {
    block_on(async {
        let signal_error = |error| StartError::Unfinished(format!("signal handlers can't be installed: {error}"));
        let mut interrupt = signal(SignalKind::interrupt()).map_err(signal_error)?;
        let mut terminate = signal(SignalKind::terminate()).map_err(signal_error)?;
        tokio::select! {
            biased;
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            done = work => return done,
        }
        Err(StartError::Unfinished(format!("interrupted; {left}")))
    })
}
