//! STUN server: tells a client its public address, which is enough to traverse most NATs.
//!
//! A datagram's source address can be spoofed. To prevent amplification, a response is barely longer than its request,
//! and responses are rate-limited per address.

use std::time::{Duration, Instant};

use rockpool_base::{Rate, RateLimiter, Time};
use rockpool_database::address::Network;
use rockpool_proto::stun;
use tokio::net::UdpSocket;
use tokio_util::sync::CancellationToken;

/// Rate limit on STUN responses per address. It allows for an office behind one NAT, which opens hundreds of peer
/// connections at once.
const RESPONSE_RATE: Rate = Rate::one_per(1_000, Duration::from_millis(10));
/// Maximum number of addresses tracked for rate limiting. An address with one request is forgotten after 10 ms, so only
/// a flood reaches this limit.
const RATE_LIMITED_ADDRESSES_MAX: usize = 16_384;
/// Receive buffer size. No valid STUN request is longer.
const DATAGRAM_BYTES_MAX: usize = 1_500;

/// Answers STUN binding requests until `closing` is cancelled.
pub async fn serve_stun(socket: UdpSocket, closing: CancellationToken) {
    let (started, mut answered) = (Instant::now(), RateLimiter::default());
    let mut datagram = [0; DATAGRAM_BYTES_MAX];
    while let Some(received) = closing.run_until_cancelled(socket.recv_from(&mut datagram)).await {
        let Ok((length, from)) = received else { continue };
        let Some(answer) = stun::answer(&datagram[..length], from) else { continue };
        let now = Time::default().after(started.elapsed());
        let client = Network::of(from.ip());
        if answered.has_space_for(now, &client, RATE_LIMITED_ADDRESSES_MAX)
            && answered.try_take(now, client, RESPONSE_RATE, 1).is_ok()
        {
            // Ignore send errors: the client retransmits.
            let _ = socket.send_to(&answer, from).await;
        }
    }
}
