//! Bounded queues of messages for a device, which shed load instead of blocking.
//!
//! A device that reads too slowly is disconnected rather than delaying the others. Signals come from other devices and
//! may be lost, so they are dropped long before that: no device can get another disconnected by flooding it.
//!
//! Every queue of a stream holds boxed messages, because a channel allocates 32 slots at a time, even while it is idle.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use rockpool_proto::meta::v1::{FromCluster, from_cluster};
use tokio::sync::mpsc;

/// Queued messages at which a device is disconnected as too slow.
const MESSAGES_MAX: usize = 1_024;
/// Queued messages at which further signals to a device are dropped.
const SIGNALS_MAX: usize = 128;

pub(super) fn channel<T>() -> (mpsc::Sender<T>, mpsc::Receiver<T>) {
    mpsc::channel(MESSAGES_MAX)
}

/// Queues a message, converted by `wrap`, dropping signals under load. Returns false if the queue is closed, or too
/// full for a message that must not be lost.
pub(super) fn try_enqueue<T>(
    outbox: &mpsc::Sender<T>,
    message: FromCluster,
    wrap: impl FnOnce(FromCluster) -> T,
) -> bool {
    let waiting = outbox.max_capacity() - outbox.capacity();
    let is_signal = matches!(message.kind, Some(from_cluster::Kind::Signal(_)));
    (is_signal && waiting >= SIGNALS_MAX) || outbox.try_send(wrap(message)).is_ok()
}

/// The receiving end of a queue of boxed messages, as a stream of messages.
pub(super) struct Unboxed<T>(pub(super) mpsc::Receiver<Box<T>>);

impl<T> Stream for Unboxed<T> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.get_mut().0.poll_recv(cx).map(|received| received.map(|message| *message))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use rockpool_directory::coordinator::Message;
    use rockpool_proto::{DeviceId, PoolId};

    use super::*;
    use crate::coordinators::convert;

    #[test]
    fn signals_are_dropped_long_before_a_device_counts_as_too_slow() {
        let (outbox, inbox) = channel();
        let enqueue = |message| try_enqueue(&outbox, convert::message_to_wire(PoolId([5; 16]), message), Some);
        let signal = || Message::Signal { from: DeviceId([1; 16]), to: DeviceId([2; 16]), payload: Bytes::new() };
        for _ in 0..2 * MESSAGES_MAX {
            assert!(enqueue(signal()), "signals never disconnect their recipient");
        }
        assert_eq!(inbox.len(), SIGNALS_MAX);
        for nonce in SIGNALS_MAX..MESSAGES_MAX {
            assert!(enqueue(Message::Pong { nonce: nonce as u64 }));
        }
        assert!(
            !enqueue(Message::Pong { nonce: 0 }),
            "a message that must not be lost disconnects a device whose queue is full"
        );
    }
}
