//! Settings of an association.

pub(crate) const MAX_BUFFER_BYTES: usize = 1 << 30;

/// Settings of an association. Start from [`Config::default`]; values out of range are clamped.
///
/// Packet sizes count the SCTP packet only, without the DTLS, UDP and IP headers.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// Our SCTP port, from the local description's `a=sctp-port`.
    pub local_port: u16,
    /// The peer's SCTP port, from the remote description.
    pub remote_port: u16,
    /// The number of streams offered in each direction.
    pub streams: u16,
    /// The packet size that every path starts with. It falls to as little as 504 bytes if the path does not carry it.
    pub base_packet_bytes: usize,
    /// The largest packet size that path MTU discovery tries. The driver must set the don't-fragment bit where it can.
    pub max_packet_bytes: usize,
    /// The largest message accepted from the peer, which is our `a=max-message-size`. A larger one aborts the association.
    pub max_receive_message_bytes: usize,
    /// The largest message that [`send`](crate::Association::send) accepts, which is the peer's `a=max-message-size`.
    pub max_send_message_bytes: usize,
    /// The receive window for a peer that runs this crate, which its first heartbeat shows. It bounds received data
    /// that the application has not taken yet.
    pub receive_window_bytes: usize,
    /// The receive window for every other peer. Senders that do not pace overrun the path when they are granted more.
    pub unpaced_receive_window_bytes: usize,
    /// The limit on unsent bytes, over all streams.
    pub send_buffer_bytes: usize,
    /// The limit on bytes that were sent and are kept until the peer acknowledges them cumulatively.
    pub max_unacked_bytes: usize,
    /// Whether to negotiate packets without CRC32C (RFC 9653). Only for associations inside DTLS.
    pub zero_checksum: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            local_port: 5000,
            remote_port: 5000,
            streams: u16::MAX,
            // 1,280 bytes less IPv6, UDP, TURN channel data and DTLS with AES-GCM, rounded down to a multiple of 4.
            base_packet_bytes: 1188,
            // 1,500 bytes less IPv4, UDP and DTLS with AES-GCM, rounded down likewise.
            max_packet_bytes: 1432,
            max_receive_message_bytes: 256 << 10,
            max_send_message_bytes: 256 << 10,
            receive_window_bytes: 48 << 20,
            unpaced_receive_window_bytes: 1 << 20,
            send_buffer_bytes: 16 << 20,
            max_unacked_bytes: 48 << 20,
            zero_checksum: true,
        }
    }
}

impl Config {
    pub(crate) fn clamped(mut self) -> Self {
        self.streams = self.streams.max(1);
        self.base_packet_bytes = self.base_packet_bytes.clamp(512, 16_000) & !3;
        self.max_packet_bytes = self.max_packet_bytes.clamp(self.base_packet_bytes, 16_000) & !3;
        self.max_receive_message_bytes = self.max_receive_message_bytes.clamp(1, MAX_BUFFER_BYTES / 4);
        // A message is delivered whole, so it must fit into the window with room to spare.
        let min_window = 2 * self.max_receive_message_bytes.max(32 << 10);
        self.receive_window_bytes = self.receive_window_bytes.clamp(min_window, MAX_BUFFER_BYTES);
        self.unpaced_receive_window_bytes =
            self.unpaced_receive_window_bytes.clamp(min_window, self.receive_window_bytes);
        self.max_unacked_bytes = self.max_unacked_bytes.clamp(64 << 10, MAX_BUFFER_BYTES);
        self
    }
}
