//! Fault-injecting TCP proxy between nodes, with one loopback listener per ordered pair. It does not parse the traffic.
//!
//! Faults apply to a direction of traffic, regardless of which node opened the connection. A cut holds bytes back, as
//! TCP does during packet loss; if neither end times out, they arrive when it heals.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// Buffer limit per direction of a connection, in chunks and bytes per chunk. The sender blocks beyond it.
const BUFFERED_CHUNKS_MAX: usize = 256;
const CHUNK_BYTES_MAX: usize = 32 << 10;

/// The faults on traffic in one direction between two nodes.
#[derive(Clone, Copy, Default)]
pub(crate) struct LinkFaults {
    pub cut: bool,
    pub delay: Duration,
    /// Incrementing this counter resets all open connections.
    pub resets: u64,
}

pub(crate) struct Proxy {
    links: BTreeMap<(usize, usize), watch::Sender<LinkFaults>>,
    /// For each node, the other nodes' real ports paired with the proxy ports to use instead.
    pub routes: Vec<Vec<(u16, u16)>>,
    bytes: Arc<AtomicU64>,
    _runtime: Runtime,
}

impl Proxy {
    /// Starts proxies between all nodes that listen at `ports`.
    pub(crate) fn start(ports: &[u16]) -> Result<Proxy> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let pairs = (0..ports.len()).flat_map(|from| (0..ports.len()).map(move |to| (from, to)));
        let links: BTreeMap<_, _> = pairs
            .filter(|(from, to)| from != to)
            .map(|pair| (pair, watch::Sender::new(LinkFaults::default())))
            .collect();
        let (mut routes, bytes) = (vec![Vec::new(); ports.len()], Arc::new(AtomicU64::new(0)));
        for (&(from, to), there) in &links {
            let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
            routes[from].push((ports[to], listener.local_addr()?.port()));
            let (both, port, bytes) = ([there.subscribe(), links[&(to, from)].subscribe()], ports[to], bytes.clone());
            runtime.spawn(async move {
                while let Ok((caller, _)) = listener.accept().await {
                    tokio::spawn(proxy_connection(caller, port, both.clone(), bytes.clone()));
                }
            });
        }
        Ok(Proxy { links, routes, bytes, _runtime: runtime })
    }

    /// Calls `change` with each sender, receiver and the fault state of that direction.
    pub(crate) fn update_link_faults(&self, mut change: impl FnMut(usize, usize, &mut LinkFaults)) {
        self.links.iter().for_each(|((from, to), link)| link.send_modify(|link| change(*from, *to, link)));
    }

    /// Returns the total number of bytes forwarded.
    pub(crate) fn forwarded_bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }
}

async fn wait_until_uncut(link: &watch::Receiver<LinkFaults>) -> io::Result<()> {
    link.clone().wait_for(|link| !link.cut).await.map(drop).map_err(io::Error::other)
}

async fn proxy_connection(
    mut caller: TcpStream,
    port: u16,
    [there, back]: [watch::Receiver<LinkFaults>; 2],
    bytes: Arc<AtomicU64>,
) -> io::Result<()> {
    let (mut watched, resets) = (there.clone(), there.borrow().resets);
    // A TCP handshake needs both directions to be open.
    tokio::try_join!(wait_until_uncut(&there), wait_until_uncut(&back))?;
    let mut callee = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    let (caller, callee) = (caller.split(), callee.split());
    tokio::select! {
        _ = async { tokio::join!(forward(caller.0, callee.1, &there, &bytes), forward(callee.0, caller.1, &back, &bytes)) } => Ok(()),
        _ = watched.wait_for(|link| link.resets != resets) => Ok(()),
    }
}

async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    link: &watch::Receiver<LinkFaults>,
    bytes: &AtomicU64,
) -> io::Result<()> {
    let (sent, mut in_flight) = mpsc::channel(BUFFERED_CHUNKS_MAX);
    let take = async move {
        let mut buffer = vec![0; CHUNK_BYTES_MAX];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let due = Instant::now() + link.borrow().delay;
            sent.send((due, buffer[..count].to_vec())).await.map_err(io::Error::other)?;
        }
        Ok(())
    };
    let give = async {
        while let Some((due, piece)) = in_flight.recv().await {
            if due > Instant::now() {
                tokio::time::sleep_until(due).await;
            }
            wait_until_uncut(link).await?;
            to.write_all(&piece).await?;
            bytes.fetch_add(piece.len() as u64, Relaxed);
        }
        // A cut also delays the end of the stream.
        wait_until_uncut(link).await?;
        to.shutdown().await
    };
    tokio::try_join!(take, give).map(drop)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn proxy_holds_back_one_direction_until_partition_heals() -> Result<()> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let proxy = Proxy::start(&[0, listener.local_addr()?.port()])?;
        let mut caller = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, proxy.routes[0][0].1))?;
        let (mut callee, delay) = (listener.accept()?.0, Duration::from_millis(30));
        proxy.update_link_faults(|from, _, link| if from == 1 { link.cut = true } else { link.delay = delay });
        let start = Instant::now();
        callee.write_all(b"b")?;
        caller.write_all(b"a")?;
        callee.read_exact(&mut [0])?;
        assert!(start.elapsed() >= delay);
        caller.set_nonblocking(true)?;
        assert!(caller.read(&mut [0]).is_err());
        caller.set_nonblocking(false)?;
        proxy.update_link_faults(|_, _, link| link.cut = false);
        caller.read_exact(&mut [0])?;
        proxy.update_link_faults(|_, _, link| link.resets += 1);
        assert_eq!(caller.read(&mut [0])?, 0);
        Ok(())
    }
}
