//! What the storm asks of a system under test.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use rockpool_e2e::wait_until;

use crate::history::{Element, Key, Lists, Step};
use crate::host::Host;

/// After this a client gives up, and the outcome is unknown. No verdict follows from it.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(12);
/// What a healed cluster may be expected to need until it serves; the wait is several times as long.
const RECOVERY: Duration = Duration::from_secs(30);

/// One statement, or two that belong together.
pub(crate) enum Action {
    Read(Key),
    Scan(Range<Key>),
    /// Makes the list if need be, and learns nothing.
    Append(Key, Element),
    /// Appends to a list that exists, and learns what it is.
    Update(Key, Element),
    /// Appends, unless the list is still the known one: then it changes no row, or `fails`. Either tells what it has read.
    Unless {
        key: Key,
        element: Element,
        known: Vec<Element>,
        fails: bool,
    },
    /// Reads, with a lock or without, and writes the longer list back whole.
    Rewrite {
        key: Key,
        element: Element,
        locks: bool,
    },
    /// A large write beside the lists, so that logs roll over and stores flush.
    Ballast,
}

pub(crate) enum Plan {
    Alone(Action),
    Block { actions: Vec<Action>, commits: bool },
}

/// Why a transaction was not done.
#[derive(Debug)]
pub(crate) enum Failure {
    /// It has no effect, and the connection can be used further.
    Refused(String),
    /// Nothing is known, and the connection is of no more use.
    Unknown(String),
    /// An answer that no fault excuses.
    Wrong(String),
}

pub(crate) trait Connection: Send {
    /// Notes each write in `steps` before it is sent, and each read when it has come.
    fn run(&mut self, plan: &Plan, steps: &mut Vec<Step>) -> Result<(), Failure>;
    fn read_all(&mut self) -> Result<Lists, Failure>;
}

pub(crate) trait System: Sync {
    /// Starts the nodes for the first time, and makes the place for the lists.
    fn found(&self, hosts: &mut [Host]) -> Result<()>;
    /// What starts a node again.
    fn command(&self, node: usize) -> Result<Command>;
    fn connect(&self, node: usize) -> Result<Box<dyn Connection>>;
    /// Whether it can do more than [`Action::Append`] alone.
    fn has_transactions(&self) -> bool;
    /// Whether a node says that it leads. Faults aim at it more often.
    fn leads(&self, _node: usize) -> bool {
        false
    }
}

/// Tries until it succeeds, a node ends, or far more time has passed than any machine needs.
pub(crate) fn persist<T>(what: &str, hosts: &mut [Host], mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last = anyhow!("no attempt");
    let answer = wait_until(what, RECOVERY, || match hosts.iter_mut().try_for_each(Host::check_alive) {
        Ok(()) => attempt().map_err(|error| last = error).ok().map(Ok),
        Err(ended) => Some(Err(ended)),
    });
    answer.map_err(|waited| anyhow!("no progress: {waited}; at last: {last:#}"))?
}

/// A free port below those that the kernel hands out, so that nobody is given it while its node is down.
pub(crate) fn lasting_port() -> Result<u16> {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let next = |_| (10_000 + (std::process::id() * 211 + TRIED.fetch_add(1, Relaxed)) % 16_000) as u16;
    (0..1000).map(next).find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()).context("no port is free")
}
