//! `rockpool-channel`: throughput of a plain WebRTC data channel between two processes over loopback. It is the
//! baseline for `rockpool-bench transfer`.
//!
//! It uses the same library, buffers and allocator as a real link, without requests, hashes or journal. The parent
//! sends and a child process receives; SDP and ICE candidates travel as JSON lines over the child's standard input and
//! output. With `--hops`, each child forwards to a child of its own. Prints Gbit/s as measured by the last receiver, from
//! the first byte to the last.

use std::fs::File;
use std::io::{IoSlice, Read, Write};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use bytes::{Bytes, BytesMut};
use clap::value_parser;
use rockpool_peer::link::{FrameSender, Link, LinkCandidate, LinkConfig, LinkEvent};
use rockpool_peer_core::ChannelId;
use rockpool_proto::limits::PEER_FRAME_BYTES_MAX;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Messages per batch between the file I/O thread and the link; batching saves thread wake-ups.
const MESSAGES_PER_BATCH: usize = 16;
/// Capacity, in batches, of the queue between the file I/O thread and the link.
const QUEUED_BATCHES_MAX: usize = 8;

/// Measure what a plain WebRTC channel carries between two processes
#[derive(Clone, clap::Parser)]
#[command(name = "rockpool-channel", max_term_width = 100, args_override_self = true)]
struct Options {
    /// Mebibytes to send
    #[arg(long, default_value_t = 1024, value_parser = value_parser!(u32).range(1..))]
    mib: u32,
    /// Bytes in one message
    #[arg(long, default_value_t = 65_536, value_parser = value_parser!(u32).range(1..=PEER_FRAME_BYTES_MAX as i64))]
    frame: u32,
    /// Use the large packets of same-machine transfers [default: packets that fit any network]
    #[arg(long)]
    large_packets: bool,
    /// Receive window in bytes
    #[arg(long)]
    window: Option<u32>,
    /// Send the beginning of this file [default: bytes from memory]
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Write received data to this new file, and sync it [default: only count it]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Links in a chain; a process between two of them forwards each message
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=8))]
    hops: u8,
    /// Set for the process that receives from this link of the chain
    #[arg(long, hide = true, default_value_t = 0)]
    receive: u8,
}

impl Options {
    fn link_config(&self) -> LinkConfig {
        let listen = vec!["127.0.0.1:0".into()];
        let config = LinkConfig { listen, receive_window_bytes: self.window, ..LinkConfig::default() };
        if self.large_packets { config.on_one_machine() } else { config }
    }

    fn total_bytes(&self) -> u64 {
        u64::from(self.mib) << 20
    }

    /// Returns the length of each message to send.
    fn message_lengths(&self) -> impl Iterator<Item = usize> + use<> {
        let (bytes, frame) = (self.total_bytes(), u64::from(self.frame));
        (0..bytes).step_by(frame as usize).map(move |at| frame.min(bytes - at) as usize)
    }
}

/// A signalling message between sender and receiver.
#[derive(Serialize, Deserialize)]
enum Signal {
    Offer(String),
    Answer(String),
    Candidate(String, String, u16),
    Received { seconds: f64 },
}

impl From<LinkCandidate> for Signal {
    fn from(found: LinkCandidate) -> Self {
        Signal::Candidate(found.candidate, found.sdp_mid, found.sdp_mline_index)
    }
}

type Signals = (mpsc::Sender<Signal>, mpsc::Receiver<Signal>);

#[tokio::main]
async fn main() -> Result<()> {
    let options = <Options as clap::Parser>::parse();
    if options.receive > 0 {
        let received =
            run_receiver(&options, spawn_json_line_signalling(tokio::io::stdin(), tokio::io::stdout())).await;
        // Returning would block on a read of standard input, which cannot be cancelled.
        std::process::exit(received.map_err(|error| eprintln!("Error: {error:#}")).is_err().into());
    }
    let seconds = send_to_child(options.clone(), None).await?;
    println!("{:.3} Gbit/s", options.total_bytes() as f64 * 8e-9 / seconds);
    Ok(())
}

/// Starts the next process of the chain, and sends it the `forwarded` messages or else our own. Returns the seconds that
/// the last receiver has measured.
async fn send_to_child(options: Options, forwarded: Option<mpsc::Receiver<Bytes>>) -> Result<f64> {
    let mut child = tokio::process::Command::new(std::env::current_exe()?)
        .args(std::env::args().skip(1))
        .arg(format!("--receive={}", options.receive + 1))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let stdout = child.stdout.take().context("the child's standard output is piped")?;
    let stdin = child.stdin.take().context("the child's standard input is piped")?;
    run_sender(&options, spawn_json_line_signalling(stdout, stdin), forwarded).await
}

/// Spawns tasks that read and write signalling messages as JSON lines.
fn spawn_json_line_signalling(
    read: impl tokio::io::AsyncRead + Unpin + Send + 'static,
    mut write: impl tokio::io::AsyncWrite + Unpin + Send + 'static,
) -> Signals {
    let (in_tx, in_rx) = mpsc::channel(64);
    let (out_tx, mut out_rx) = mpsc::channel::<Signal>(64);
    tokio::spawn(async move {
        let mut lines = BufReader::new(read).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let Ok(signal) = serde_json::from_str(&line) else { break };
            if in_tx.send(signal).await.is_err() {
                break;
            }
        }
    });
    tokio::spawn(async move {
        while let Some(signal) = out_rx.recv().await {
            let line = serde_json::to_string(&signal).expect("strings and numbers are JSON") + "\n";
            if write.write_all(line.as_bytes()).await.is_err() || write.flush().await.is_err() {
                break;
            }
        }
    });
    (out_tx, in_rx)
}

async fn run_sender(
    options: &Options,
    (out, mut signals): Signals,
    mut forwarded: Option<mpsc::Receiver<Bytes>>,
) -> Result<f64> {
    let (link, mut events) = Link::new(&options.link_config()).await?;
    out.send(Signal::Offer(link.create_offer().await?)).await?;
    let mut flooding = JoinSet::new();
    loop {
        tokio::select! {
            Some(event) = events.recv() => match event {
                LinkEvent::Candidate(Some(found)) => out.send(found.into()).await?,
                LinkEvent::Open(ChannelId::Reliable, sender) => drop(match forwarded.take() {
                    Some(messages) => flooding.spawn(forward_messages(messages, sender)),
                    None => flooding.spawn(send_all_messages(options.clone(), sender)),
                }),
                LinkEvent::Closed(reason) => bail!("the link went down: {reason}"),
                _ => {}
            },
            Some(flooded) = flooding.join_next() => flooded??,
            signal = signals.recv() => match signal.context("the receiver is gone")? {
                Signal::Answer(sdp) => link.apply_answer(&sdp).await?,
                Signal::Candidate(candidate, sdp_mid, sdp_mline_index) => {
                    link.add_candidate(LinkCandidate { candidate, sdp_mid, sdp_mline_index }).await?;
                }
                Signal::Received { seconds } => return Ok(seconds),
                Signal::Offer(_) => bail!("the sender received an unexpected SDP offer"),
            },
        }
    }
}

async fn forward_messages(mut messages: mpsc::Receiver<Bytes>, sender: FrameSender) -> Result<()> {
    while let Some(message) = messages.recv().await {
        sender.send_shared(message).await?;
    }
    Ok(())
}

async fn send_all_messages(options: Options, sender: FrameSender) -> Result<()> {
    let Some(path) = &options.from else {
        for length in options.message_lengths() {
            sender.send(BytesMut::zeroed(length)).await?;
        }
        return Ok(());
    };
    let mut file = File::open(path).with_context(|| format!("opening {}", path.display()))?;
    let (read, mut batches) = mpsc::channel::<Vec<BytesMut>>(QUEUED_BATCHES_MAX);
    let reading = spawn_blocking(move || {
        let mut lengths = options.message_lengths().peekable();
        while lengths.peek().is_some() {
            let mut batch: Vec<_> = lengths.by_ref().take(MESSAGES_PER_BATCH).map(BytesMut::zeroed).collect();
            batch.iter_mut().try_for_each(|frame| file.read_exact(frame)).context("reading --mib MiB from the file")?;
            read.blocking_send(batch)?;
        }
        Ok(())
    });
    while let Some(batch) = batches.recv().await {
        for frame in batch {
            sender.send(frame).await?;
        }
    }
    reading.await?
}

async fn run_receiver(options: &Options, (out, mut signals): Signals) -> Result<()> {
    let (link, mut events) = Link::new(&options.link_config()).await?;
    let create = |path: &PathBuf| File::create_new(path).with_context(|| format!("making {}", path.display()));
    let (forward, forwarded) = mpsc::channel(MESSAGES_PER_BATCH);
    let next_hop =
        (options.receive < options.hops).then(|| tokio::spawn(send_to_child(options.clone(), Some(forwarded))));
    let mut file = options.to.as_ref().filter(|_| next_hop.is_none()).map(create).transpose()?;
    let (write, mut batches) = mpsc::channel::<Vec<Bytes>>(QUEUED_BATCHES_MAX);
    let writing = spawn_blocking(move || {
        while let (Some(batch), Some(file)) = (batches.blocking_recv(), &mut file) {
            // One vectored write per batch, as in a real transfer.
            let mut slices = Vec::from_iter(batch.iter().map(|frame| IoSlice::new(frame)));
            let mut left = &mut slices[..];
            while !left.is_empty() {
                let written = file.write_vectored(left)?;
                IoSlice::advance_slices(&mut left, written);
            }
        }
        file.map_or(Ok(()), |file| file.sync_data())
    });
    let (mut bytes, mut started, mut batch) = (0, Instant::now(), Vec::new());
    while bytes < options.total_bytes() {
        tokio::select! {
            Some(event) = events.recv() => match event {
                LinkEvent::Candidate(Some(found)) => out.send(found.into()).await?,
                LinkEvent::Frame(_, frame) => {
                    if bytes == 0 {
                        started = Instant::now();
                    }
                    bytes += frame.len() as u64;
                    if next_hop.is_some() {
                        if forward.send(frame).await.is_err() {
                            break;
                        }
                        continue;
                    }
                    batch.extend(options.to.is_some().then_some(frame));
                    let full = batch.len() == MESSAGES_PER_BATCH || bytes == options.total_bytes();
                    if full && write.send(std::mem::take(&mut batch)).await.is_err() {
                        break;
                    }
                }
                LinkEvent::Closed(reason) => bail!("the link went down: {reason}"),
                _ => {}
            },
            signal = signals.recv() => match signal.context("the sender is gone")? {
                Signal::Offer(sdp) => out.send(Signal::Answer(link.accept_offer(&sdp).await?)).await?,
                Signal::Candidate(candidate, sdp_mid, sdp_mline_index) => {
                    link.add_candidate(LinkCandidate { candidate, sdp_mid, sdp_mline_index }).await?;
                }
                Signal::Answer(_) | Signal::Received { .. } => bail!("a signal for the sender reached the receiver"),
            },
        }
    }
    drop(write);
    writing.await?.context("writing")?;
    let seconds = match next_hop {
        Some(sending) => sending.await??,
        None => started.elapsed().as_secs_f64(),
    };
    out.send(Signal::Received { seconds }).await?;
    while signals.recv().await.is_some() {}
    Ok(())
}
