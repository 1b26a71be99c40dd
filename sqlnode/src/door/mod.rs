//! The one way in to every listener: gRPC, web, SQL and HTTP.
//!
//! ```text
//!   listener ── accept ──> Doorkeeper ──> Visit ──> what the listener does with it
//!      │                   keeper: who stays         admit, answer  what it asks for
//!      └ no descriptors:   shares: how many          told_to_leave  others need the place
//!        a pause, and somebody silent goes
//! ```
//!
//! A stranger needs neither an account nor a byte to connect, and every connection takes a descriptor, of which the store and
//! the other nodes need some as well. So there are fewer places than descriptors, and whoever says nothing keeps none that
//! somebody else needs. How long a connection may say nothing is its listener's to decide: it knows what is expected.
//! How much processor time it gets until it has shown whose it is, `meter` says.

mod keeper;
mod ledger;
mod meter;
mod patient;
mod shares;

pub use keeper::Places;
pub(crate) use ledger::{Ledger, Upload};
pub(crate) use meter::{Stepwise, thread_time};
pub(crate) use patient::Patient;
pub use shares::Shares;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::address::Network;
use keeper::{Doorkeeper, Exit, Full, Visitor};
use meter::{Meter, Tab};

/// A pause after the system refused to accept a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long whoever has to make room may take to be gone: it hears of it at once, and does nothing more.
const GONE_WITHIN: Duration = Duration::from_secs(1);
/// So many are sent away in a row, then there is a pause: those who are pending get the time to say something.
const SENT_AWAY_IN_A_ROW: u64 = 2;
const SEND_AWAY_PAUSE: Duration = Duration::from_millis(1);
/// That some had to make room is told once in this time.
const TELL_EVERY: Duration = Duration::from_secs(10);

/// The way in to one listener.
pub(crate) struct Door {
    /// What is listened for, as the log says it.
    name: &'static str,
    keeper: Mutex<Doorkeeper>,
    /// The lanes of familiar addresses and of all others.
    familiar: Arc<Meter>,
    strange: Arc<Meter>,
    sent_away: Mutex<SentAway>,
}

/// Those who had to make room and were not told of yet.
#[derive(Default)]
struct SentAway {
    count: u64,
    told_at: Option<Instant>,
}

impl Door {
    pub(crate) fn new(name: &'static str, places: Places) -> Arc<Door> {
        Arc::new(Door {
            name,
            keeper: Mutex::new(Doorkeeper::new(places)),
            familiar: Meter::new(),
            strange: Meter::new(),
            sent_away: Mutex::default(),
        })
    }

    /// Hands over whoever connects, until `stop`. Of a visit and its socket, the socket has to go first.
    pub(crate) async fn receive(
        self: &Arc<Self>,
        listener: TcpListener,
        stop: &CancellationToken,
        mut serve: impl FnMut(Visit, TcpStream, SocketAddr),
    ) {
        let mut made_room = 0u64;
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((socket, from)) => {
                    let (visit, leaves) = self.arrive(from.ip());
                    serve(visit, socket, from);
                    if let Some(exit) = leaves {
                        self.count_sent_away();
                        // Its place is free when its descriptor is.
                        let _ = tokio::time::timeout(GONE_WITHIN, exit.gone.cancelled()).await;
                        made_room += 1;
                        if made_room.is_multiple_of(SENT_AWAY_IN_A_ROW) {
                            tokio::time::sleep(SEND_AWAY_PAUSE).await;
                        }
                    }
                }
                // The client was gone before it was accepted.
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!(%error, listener = self.name, "no connection can be accepted");
                    if self.keeper.lock().relieve().is_some() {
                        self.count_sent_away();
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn arrive(self: &Arc<Self>, from: IpAddr) -> (Visit, Option<Exit>) {
        let mut keeper = self.keeper.lock();
        let tab = Tab::new(if keeper.is_familiar(Network::of(from)) { &self.familiar } else { &self.strange });
        let (visitor, exit, leaves) = keeper.arrive(from);
        (Visit { door: Arc::clone(self), visitor, exit, tab }, leaves)
    }

    /// Somebody without a socket.
    #[cfg(test)]
    pub(crate) fn visit_from(self: &Arc<Self>, from: IpAddr) -> Visit {
        self.arrive(from).0
    }

    /// Waits for the last `connections`. Those that have not ended `within` this time are told to leave.
    pub(crate) async fn drain(&self, connections: &TaskTracker, within: Duration) {
        connections.close();
        if tokio::time::timeout(within, connections.wait()).await.is_err() {
            self.close();
            connections.wait().await;
        }
    }

    /// Tells everybody to leave.
    pub(crate) fn close(&self) {
        self.keeper.lock().close();
    }

    /// Connections that have asked for something, nodes not counted.
    pub(crate) fn admitted(&self) -> usize {
        self.keeper.lock().admitted()
    }

    fn count_sent_away(&self) {
        let mut sent_away = self.sent_away.lock();
        sent_away.count += 1;
        if sent_away.told_at.is_none_or(|told_at| told_at.elapsed() >= TELL_EVERY) {
            let count = std::mem::take(&mut sent_away.count);
            sent_away.told_at = Some(Instant::now());
            tracing::warn!(count, listener = self.name, "connections that said nothing made room for others");
        }
    }
}

/// A connection's place. It is free again when this is dropped.
pub(crate) struct Visit {
    door: Arc<Door>,
    visitor: Visitor,
    exit: Exit,
    pub(crate) tab: Arc<Tab>,
}

impl Visit {
    /// It asks for something.
    pub(crate) fn admit(&self) -> Result<(), Full> {
        self.door.keeper.lock().admit(Instant::now(), self.visitor)
    }

    /// It is being answered: as long as one answer lasts, it makes room for nobody.
    pub(crate) fn answer(self: &Arc<Self>) -> Answering {
        self.door.keeper.lock().begin_answer(self.visitor);
        Answering(Arc::clone(self))
    }

    /// It has shown whose it is.
    pub(crate) fn prove(&self) {
        if !self.tab.is_proven() {
            self.tab.prove();
            self.door.keeper.lock().prove(self.visitor);
        }
    }

    /// It showed the certificate of a node of this cluster.
    pub(crate) fn recognize_node(&self) {
        self.prove();
        self.door.keeper.lock().recognize_node(self.visitor);
    }

    /// Whether it has not asked for anything yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.door.keeper.lock().is_pending(self.visitor)
    }

    /// Resolves when it has to make room.
    pub(crate) async fn told_to_leave(&self) {
        self.exit.told.cancelled().await;
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.door.keeper.lock().leave(self.visitor);
        self.exit.gone.cancel();
    }
}

/// An answer that somebody is taking, until this is dropped.
pub(crate) struct Answering(Arc<Visit>);

impl Drop for Answering {
    fn drop(&mut self) {
        self.0.door.keeper.lock().end_answer(Instant::now(), self.0.visitor);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Everybody says one byte and is answered; who says nothing stays for as long as there is room.
    async fn listen(places: Places) -> (SocketAddr, CancellationToken) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop) = (listener.local_addr().unwrap(), CancellationToken::new());
        let (door, until) = (Door::new("test", places), stop.clone());
        tokio::spawn(async move {
            let serve = |visit: Visit, mut socket: TcpStream, _| {
                tokio::spawn(async move {
                    let echo = async {
                        let byte = socket.read_u8().await?;
                        socket.write_u8(byte).await
                    };
                    tokio::select! {
                        _ = echo => {}
                        () = visit.told_to_leave() => {}
                    }
                    drop(socket);
                });
            };
            door.receive(listener, &until, serve).await;
        });
        (address, stop)
    }

    #[tokio::test]
    async fn silent_connections_keep_nobody_out_and_the_oldest_are_closed() {
        let (address, _stop) = listen(Places { pending: 8, admitted: 1, admitted_per_address: 1 }).await;
        let mut silent = Vec::new();
        for _ in 0..100 {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_u8(7).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 7);
        // All but the last of them read the end.
        for mut old in silent.drain(..90) {
            assert_eq!(old.read(&mut [0]).await.unwrap_or(0), 0);
        }
    }
}
