//! The STUN listener: tells whoever asks under which address they are seen, which is all that most NATs take to get through.
//!
//! The sender of a datagram can be forged. So an answer is hardly longer than its question, and an address gets only so many.

use std::time::{Duration, Instant};

use rockpool_proto::stun;
use tokio::net::UdpSocket;
use tokio_util::sync::CancellationToken;

use crate::address::Network;
use crate::buckets::{Buckets, Rate};

/// Answers to one address: an office behind one router opens hundreds of links at once.
const ANSWERS: Rate = Rate { at_once: 1_000, interval: Duration::from_millis(10) };
/// Addresses that are told apart. One that asked once is forgotten after 10 ms, so only a flood fills this.
const ADDRESSES_MAX: usize = 16_384;
/// What is longer is no question.
const DATAGRAM_BYTES_MAX: usize = 1_500;

/// Answers until `closing`.
pub(crate) async fn serve_stun(socket: UdpSocket, closing: CancellationToken) {
    let (started, mut answered) = (Instant::now(), Buckets::new(ADDRESSES_MAX));
    let mut datagram = [0; DATAGRAM_BYTES_MAX];
    while let Some(received) = closing.run_until_cancelled(socket.recv_from(&mut datagram)).await {
        let Ok((length, from)) = received else { continue };
        let Some(answer) = stun::answer(&datagram[..length], from) else { continue };
        let now_us = i64::try_from(started.elapsed().as_micros()).unwrap_or(i64::MAX);
        let asker = Network::of(from.ip());
        if answered.tells_apart(now_us, &asker) && answered.take(now_us, asker, ANSWERS).is_ok() {
            // Who hears nothing asks again.
            let _ = socket.send_to(&answer, from).await;
        }
    }
}
