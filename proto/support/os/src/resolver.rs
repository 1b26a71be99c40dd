//! Resolves host names in the background, and keeps the last good addresses.
//!
//! The system's resolver waits 5 s for a dead name server before it asks the next, which is longer than any of our
//! connect timeouts. So a lookup has its own deadline, outlives the caller that started it, and delays only the first
//! connection to a name.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

/// How long to wait for a name that has no known addresses: glibc's default of two tries at three servers.
const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for fresh addresses before using the last good ones.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);
/// Lookups that take longer than this are logged, at most once per [`WARNING_INTERVAL`] for each name.
const SLOW_LOOKUP: Duration = Duration::from_secs(2);
const WARNING_INTERVAL: Duration = Duration::from_secs(300);
/// The most names that are cached, which also bounds the lookup threads.
const NAMES_MAX: usize = 256;

static SYSTEM: LazyLock<Resolver> = LazyLock::new(|| Resolver::new(|name| Ok(name.to_socket_addrs()?.collect())));

/// Returns the addresses of a `host:port`. While DNS is slow or failing, returns those of the last good lookup.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    SYSTEM.resolve(address).await
}

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

struct Resolver {
    lookup: Arc<Lookup>,
    names: Mutex<BTreeMap<String, watch::Sender<NameState>>>,
}

#[derive(Default)]
struct NameState {
    is_pending: bool,
    last_good: Vec<SocketAddr>,
    last_error: String,
    warned_at: Option<Instant>,
}

impl Resolver {
    fn new(lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Resolver {
        Resolver { lookup: Arc::new(lookup), names: Mutex::default() }
    }

    async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let mut state = self.start_lookup(address)?;
        let timeout = if state.borrow().last_good.is_empty() { FIRST_LOOKUP_TIMEOUT } else { REFRESH_TIMEOUT };
        let is_answered = tokio::time::timeout(timeout, state.changed()).await.is_ok();
        let state = state.borrow();
        match (state.last_good.is_empty(), is_answered) {
            (false, _) => Ok(state.last_good.clone()),
            (true, true) => Err(io::Error::other(format!("the DNS lookup of {address} failed ({})", state.last_error))),
            (true, false) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("the DNS lookup of {address} got no answer in {} s", timeout.as_secs()),
            )),
        }
    }

    /// Starts a lookup unless one is in flight. The receiver is notified when it ends.
    fn start_lookup(&self, address: &str) -> io::Result<watch::Receiver<NameState>> {
        let mut names = self.names.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(address) {
            let evicted = names.extract_if(.., |_, state| !state.borrow().is_pending).next();
            evicted.ok_or_else(|| io::Error::other("too many DNS lookups are waiting for an answer"))?;
        }
        let state = names.entry(address.to_owned()).or_default().clone();
        let receiver = state.subscribe();
        if !set_pending(&state, true) {
            let (lookup, address, shared) = (Arc::clone(&self.lookup), address.to_owned(), state.clone());
            // A plain thread, because a runtime's shutdown would wait for a blocking task.
            let thread = std::thread::Builder::new().name("dns".to_owned());
            thread.spawn(move || run_lookup(&*lookup, &address, &shared)).inspect_err(|_| {
                set_pending(&state, false);
            })?;
        }
        Ok(receiver)
    }
}

/// Sets the flag without notifying anybody, and returns its previous value.
fn set_pending(state: &watch::Sender<NameState>, mut is_pending: bool) -> bool {
    state.send_if_modified(|state| {
        std::mem::swap(&mut state.is_pending, &mut is_pending);
        false
    });
    is_pending
}

fn run_lookup(lookup: &Lookup, address: &str, state: &watch::Sender<NameState>) {
    let started = Instant::now();
    let result = lookup(address).and_then(|found| match found.is_empty() {
        true => Err(io::Error::other("the name has no address")),
        false => Ok(found),
    });
    let elapsed = started.elapsed();
    state.send_modify(|state| {
        let problem = match &result {
            Ok(_) if elapsed > SLOW_LOOKUP => Some(format!("took {:.1} s", elapsed.as_secs_f64())),
            Err(error) if !state.last_good.is_empty() => Some(format!("failed ({error}); using its last address")),
            _ => None,
        };
        if let Some(problem) = problem.filter(|_| state.warned_at.is_none_or(|at| at.elapsed() > WARNING_INTERVAL)) {
            tracing::warn!("the DNS lookup of {address} {problem}. Check the name servers in /etc/resolv.conf");
            state.warned_at = Some(Instant::now());
        }
        match result {
            Ok(found) => state.last_good = found,
            Err(error) => state.last_error = error.to_string(),
        }
        state.is_pending = false;
    });
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;

    type Answer = io::Result<Vec<SocketAddr>>;

    /// Returns a resolver whose lookups block until the test sends an answer.
    fn scripted() -> (Resolver, Sender<Answer>) {
        let (sender, answers) = channel::<Answer>();
        let answers = Mutex::new(answers);
        (Resolver::new(move |_| answers.lock().recv().unwrap_or_else(|_| Ok(Vec::new()))), sender)
    }

    fn address(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 1))]
    }

    async fn answer_pending_lookup(resolver: &Resolver, dns: &Sender<Answer>, answer: Answer) {
        let mut state = resolver.names.lock()["node:1"].subscribe();
        dns.send(answer).unwrap();
        state.changed().await.unwrap();
    }

    #[tokio::test]
    async fn last_good_addresses_are_used_while_dns_hangs_or_fails() {
        let (resolver, dns) = scripted();
        dns.send(Ok(address(1))).unwrap();
        assert_eq!(resolver.resolve("node:1").await.unwrap(), address(1));
        assert_eq!(resolver.resolve("node:1").await.unwrap(), address(1));
        answer_pending_lookup(&resolver, &dns, Err(io::Error::other("SERVFAIL"))).await;
        assert_eq!(resolver.resolve("node:1").await.unwrap(), address(1));
        answer_pending_lookup(&resolver, &dns, Ok(address(2))).await;
        assert_eq!(resolver.resolve("node:1").await.unwrap(), address(2));
    }

    #[tokio::test]
    async fn lookup_outlives_a_caller_that_gives_up() {
        let (resolver, dns) = scripted();
        assert!(tokio::time::timeout(Duration::from_millis(1), resolver.resolve("node:1")).await.is_err());
        answer_pending_lookup(&resolver, &dns, Ok(address(1))).await;
        assert_eq!(resolver.resolve("node:1").await.unwrap(), address(1));
    }

    #[tokio::test]
    async fn failure_names_dns_and_literal_addresses_need_no_lookup() {
        let (resolver, dns) = scripted();
        assert_eq!(resolver.resolve("127.0.0.3:1").await.unwrap(), address(3));
        dns.send(Err(io::Error::other("NXDOMAIN"))).unwrap();
        let error = resolver.resolve("node:1").await.unwrap_err();
        assert_eq!(error.to_string(), "the DNS lookup of node:1 failed (NXDOMAIN)");
    }

    #[tokio::test]
    async fn cache_is_bounded() {
        let resolver = Resolver::new(|_| Ok(address(1)));
        for number in 0..NAMES_MAX + 10 {
            resolver.resolve(&format!("node{number}:1")).await.unwrap();
        }
        assert_eq!(resolver.names.lock().len(), NAMES_MAX);
    }
}
