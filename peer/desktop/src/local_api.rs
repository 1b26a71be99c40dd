//! A blocking client of the open pool's socket (docs/reference/local-api.md).

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::pool_event::PoolEvent;

const LINE_BYTES_MAX: u64 = 1024 * 1024;
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// While a pool is about to open, the app connects often enough to subscribe before the first messages arrive.
const FAST_CONNECT_INTERVAL: Duration = Duration::from_millis(10);
const FAST_CONNECT_PERIOD: Duration = Duration::from_secs(20);
const SUBSCRIBE_ID: u64 = 1;
const PEOPLE_ID: u64 = 2;

pub(crate) struct Connection(BufReader<UnixStream>);

impl Connection {
    pub(crate) fn open(socket: &Path) -> Result<Connection> {
        let stream = UnixStream::connect(socket).map_err(|_| Error::unavailable("no pool is open"))?;
        // The socket of a home with a long path is in the shared temporary folder.
        let owner = rustix::net::sockopt::socket_peercred(&stream).map(|peer| peer.uid);
        match owner.is_ok_and(|owner| owner == rustix::process::geteuid() || owner.is_root()) {
            true => Ok(Connection(BufReader::new(stream))),
            false => Err(Error::unavailable(format!("{} belongs to another user", socket.display()))),
        }
    }

    /// Sends a request whose reply is named like its kind, and returns that reply.
    pub(crate) fn ask<T: DeserializeOwned>(&mut self, request: Value) -> Result<T> {
        let kind = request["kind"].as_str().unwrap_or_default().to_owned();
        let mut line = (self.0.get_ref().set_read_timeout(Some(REPLY_TIMEOUT)))
            .and_then(|()| self.send(1, request))
            .and_then(|()| self.read_line())
            .map_err(|error| Error::unavailable(format!("the open pool does not answer: {error}")))?;
        if let Some(message) = line["error"]["message"].as_str() {
            return Err(Error::unavailable(message));
        }
        let reply = line.pointer_mut(&format!("/ok/{kind}")).map(Value::take).unwrap_or_default();
        serde_json::from_value(reply).map_err(|_| {
            Error::unavailable("the pool is open in another version of rockpool. Close it and open it here")
        })
    }

    fn send(&mut self, id: u64, mut request: Value) -> io::Result<()> {
        request["id"] = id.into();
        self.0.get_mut().write_all(format!("{request}\n").as_bytes())
    }

    fn read_line(&mut self) -> io::Result<Value> {
        let mut line = Vec::new();
        (&mut self.0).take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut line)?;
        Ok(serde_json::from_slice(&line)?)
    }
}

#[derive(Debug, PartialEq)]
pub(crate) enum Update {
    /// An event, and the JSON that it was read from.
    Event(PoolEvent, Value),
    OwnDevices(BTreeSet<String>),
    /// The pool's process ended without closing the pool.
    Died,
}

/// A thread that subscribes to whichever pool is open, and ends after this is dropped.
pub(crate) struct Subscription(SyncSender<()>);

impl Subscription {
    pub(crate) fn start(socket: PathBuf, report: impl Fn(Update) + Send + 'static) -> Subscription {
        let (sender, expectations) = mpsc::sync_channel(1);
        std::thread::spawn(move || {
            let mut fast_until = Instant::now();
            loop {
                // After a pool has been open, the page may be switching to another.
                let was_open = Connection::open(&socket).is_ok_and(|connection| follow(connection, &report));
                let is_fast = was_open || Instant::now() < fast_until;
                match expectations.recv_timeout(if is_fast { FAST_CONNECT_INTERVAL } else { CONNECT_INTERVAL }) {
                    Err(RecvTimeoutError::Disconnected) => return,
                    Err(RecvTimeoutError::Timeout) if !was_open => {}
                    _ => fast_until = Instant::now() + FAST_CONNECT_PERIOD,
                }
            }
        });
        Subscription(sender)
    }

    /// Announces that a pool is about to be opened.
    pub(crate) fn expect_pool(&self) {
        let _ = self.0.try_send(());
    }
}

/// Reports events until the pool closes, and returns whether it was open at all.
fn follow(mut connection: Connection, report: impl Fn(Update)) -> bool {
    let ask_for_people = |connection: &mut Connection| connection.send(PEOPLE_ID, json!({ "kind": "people" }));
    // A failed write shows as the end of the replies.
    let _ =
        ask_for_people(&mut connection).and_then(|()| connection.send(SUBSCRIBE_ID, json!({ "kind": "subscribe" })));
    let mut was_open = false;
    while let Ok(line) = connection.read_line() {
        if line["id"] == PEOPLE_ID {
            own_devices(&line["ok"]["people"]).into_iter().for_each(|devices| report(Update::OwnDevices(devices)));
            continue;
        }
        let Some(json) = line.get("event") else { return was_open };
        let event = PoolEvent::deserialize(json).unwrap_or(PoolEvent::Other);
        let is_last = matches!(event, PoolEvent::Closed { .. });
        was_open = true;
        match event {
            PoolEvent::Other => {}
            PoolEvent::Joined => _ = ask_for_people(&mut connection),
            event => report(Update::Event(event, json.clone())),
        }
        if is_last {
            return true;
        }
    }
    if was_open {
        report(Update::Died);
    }
    was_open
}

fn own_devices(people: &Value) -> Option<BTreeSet<String>> {
    let me = people.as_array()?.iter().find(|member| member["me"] == true)?;
    Some(me["devices"].as_array()?.iter().filter_map(|device| Some(device["device_id"].as_str()?.to_owned())).collect())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::net::Shutdown;

    use super::*;

    const OPENED: &str = r#"{"id":1,"event":{"event":"opened","pool_id":"p","pool":"reef"}}"#;

    /// Returns a connection to a daemon that sends `lines` and ends, and the daemon's end of it.
    fn daemon(lines: &[&str]) -> (Connection, UnixStream) {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.write_all((lines.join("\n") + "\n").as_bytes()).unwrap();
        theirs.shutdown(Shutdown::Write).unwrap();
        (Connection(BufReader::new(ours)), theirs)
    }

    fn updates(lines: &[&str]) -> Vec<Update> {
        let ((connection, _daemon), updates) = (daemon(lines), RefCell::new(Vec::new()));
        follow(connection, |update| updates.borrow_mut().push(update));
        updates.into_inner()
    }

    #[test]
    fn tells_a_closed_pool_from_a_dead_process() {
        let closed = r#"{"id":1,"event":{"event":"closed","reason":"asked","text":""}}"#;
        assert!(matches!(updates(&[OPENED, closed])[..], [_, Update::Event(PoolEvent::Closed { .. }, _)]));
        assert!(matches!(updates(&[OPENED, r#"{"id":1,"ev"#])[..], [_, Update::Died]));
        assert_eq!(updates(&[r#"{"id":1,"error":{"message":"closing"}}"#]), []);
    }

    #[test]
    fn goes_on_with_a_daemon_of_another_version() {
        let lines = [
            r#"{"id":2,"error":{"code":"invalid","message":"unknown variant"}}"#,
            OPENED,
            r#"{"id":1,"event":{"event":"message","id":{"another":"shape"}}}"#,
            r#"{"id":2,"ok":{"people":[{"me":false,"devices":[]},{"me":true,"devices":[{"device_id":"a"}]}]}}"#,
        ];
        assert_eq!(updates(&lines)[1..], [Update::OwnDevices(BTreeSet::from(["a".to_owned()])), Update::Died]);
    }

    #[test]
    fn a_request_returns_its_reply_or_the_daemons_error() {
        let ask = |line| {
            let (mut connection, _daemon) = daemon(&[line]);
            connection.ask::<Vec<u8>>(json!({ "kind": "held" })).map_err(|error| error.message)
        };
        assert_eq!(ask(r#"{"id":1,"ok":{"held":[1]}}"#), Ok(vec![1]));
        assert_eq!(ask(r#"{"id":1,"error":{"message":"moved"}}"#), Err("moved".into()));
        assert!(ask(r#"{"id":1,"ok":"done"}"#).unwrap_err().contains("another version"));
    }
}
