//! The interface that fault injection requires of a system under test.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use rockpool_e2e::wait_until;

use crate::history::{Element, Key, Lists, Step};
use crate::host::Host;

/// Client timeout, after which a transaction's outcome is unknown. A timeout alone is not a failure.
pub(crate) const CLIENT_TIMEOUT: Duration = Duration::from_secs(12);
/// Expected time for a healed cluster to serve again; the timeout is several times as long.
const EXPECTED_RECOVERY_TIME: Duration = Duration::from_secs(30);

/// One operation of a transaction: a statement, or a read followed by a write.
pub(crate) enum Action {
    Read(Key),
    Scan(Range<Key>),
    /// Appends to a list, creating it if needed, without reading it.
    Append(Key, Element),
    /// Appends to an existing list and returns its contents.
    Update(Key, Element),
    /// Appends to a list unless it equals `known`. If it does, the statement changes no row, or raises an error if
    /// `fails` is set. Either result counts as a read.
    AppendUnless {
        key: Key,
        element: Element,
        known: Vec<Element>,
        fails: bool,
    },
    /// Reads a list, optionally with a row lock, and writes it back with the element appended.
    Rewrite {
        key: Key,
        element: Element,
        locks: bool,
    },
    /// A large write to a separate table, which forces log rollovers and store flushes.
    Ballast,
}

pub(crate) enum Plan {
    Single(Action),
    Explicit { actions: Vec<Action>, commits: bool },
}

/// The reason that a transaction did not succeed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The transaction had no effect, and the connection remains usable.
    Refused(String),
    /// The outcome is unknown, and the connection is no longer usable.
    Unknown(String),
    /// A reply that no injected fault can explain.
    Wrong(String),
}

pub(crate) trait Connection: Send {
    /// Runs a transaction, recording each write in `steps` before it is sent and each read after it returns.
    fn run(&mut self, plan: &Plan, steps: &mut Vec<Step>) -> Result<(), Failure>;
    fn read_all(&mut self) -> Result<Lists, Failure>;
    /// Runs a statement of the table workload, and checks the totals if it returns rows.
    fn run_on_table(&mut self, _sql: &str) -> Result<(), Failure> {
        Err(Failure::Refused("this system has no tables".into()))
    }
}

pub(crate) trait System: Sync {
    /// Starts the nodes for the first time, and creates the storage for the lists.
    fn bootstrap(&self, hosts: &mut [Host]) -> Result<()>;
    /// Returns the command that restarts a node.
    fn command(&self, node: usize) -> Result<Command>;
    fn connect(&self, node: usize) -> Result<Box<dyn Connection>>;
    /// Returns false if the system supports only a single [`Action::Append`] at a time.
    fn has_transactions(&self) -> bool;
    /// Replaces a member whose disk is lost by an empty node, and waits until that votes.
    fn replace(&self, _node: usize, _hosts: &mut [Host]) -> Result<()> {
        Err(anyhow!("this system's members can't be replaced"))
    }
    /// Returns whether a node reports being the leader. Faults target the leader more often.
    fn is_leader(&self, _node: usize) -> bool {
        false
    }
}

/// Retries `attempt` until it succeeds, a node exits, or a generous timeout expires.
pub(crate) fn retry_until_ok<T>(what: &str, hosts: &mut [Host], mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last = anyhow!("no attempt");
    let answer = wait_until(what, EXPECTED_RECOVERY_TIME, || match hosts.iter_mut().try_for_each(Host::check_alive) {
        Ok(()) => attempt().map_err(|error| last = error).ok().map(Ok),
        Err(ended) => Some(Err(ended)),
    });
    answer.map_err(|waited| anyhow!("no progress: {waited}; last error: {last:#}"))?
}

/// Returns a free port below the kernel's ephemeral range, so that no other socket gets the port while its node is
/// down.
pub(crate) fn non_ephemeral_port() -> Result<u16> {
    static PORTS_TRIED: AtomicU32 = AtomicU32::new(0);
    let next = |_| (10_000 + (std::process::id() * 211 + PORTS_TRIED.fetch_add(1, Relaxed)) % 16_000) as u16;
    (0..1000).map(next).find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()).context("no port is free")
}
