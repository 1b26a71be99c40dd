//! A bounded send queue that drops messages when full. Raft recovers from message loss, but not from a blocked node
//! thread.

use bytes::Bytes;
use parking_lot::Mutex;
use rockpool_engine::TrafficClass;
use rockpool_os::memory::budgeted;
use std::collections::VecDeque;
use tokio::sync::Notify;

/// Returns the queue size limit for a class. An empty queue accepts one message of any size.
fn bytes_max(class: TrafficClass) -> usize {
    match class {
        TrafficClass::Urgent => 1 << 20,
        TrafficClass::Log => budgeted(64 << 20),
        TrafficClass::Bulk => budgeted(16 << 20).max(2 << 20),
    }
}

/// The send queue for one traffic class to one node.
pub(crate) struct SendQueue {
    bytes_max: usize,
    waiting: Mutex<QueueState>,
    filled: Notify,
}

#[derive(Default)]
struct QueueState {
    messages: VecDeque<Bytes>,
    bytes: usize,
    dropped: u64,
    /// True once message loss has been reported, which happens once each time the queue fills.
    loss_reported: bool,
}

/// The result of queueing a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PushResult {
    Taken,
    Dropped,
    /// The message was dropped, and is the first one dropped since the queue was last read.
    DroppedFirst,
}

impl SendQueue {
    pub(crate) fn new(class: TrafficClass) -> Self {
        SendQueue { bytes_max: bytes_max(class), waiting: Mutex::default(), filled: Notify::new() }
    }

    pub(crate) fn push(&self, message: Bytes) -> PushResult {
        let mut waiting = self.waiting.lock();
        if waiting.bytes > 0 && waiting.bytes + message.len() > self.bytes_max {
            waiting.dropped += 1;
            let loss_reported = std::mem::replace(&mut waiting.loss_reported, true);
            return if loss_reported { PushResult::Dropped } else { PushResult::DroppedFirst };
        }
        waiting.bytes += message.len();
        waiting.messages.push_back(message);
        let first = waiting.messages.len() == 1;
        drop(waiting);
        if first {
            self.filled.notify_one();
        }
        PushResult::Taken
    }

    /// Removes and returns the oldest message.
    pub(crate) fn pop(&self) -> Option<Bytes> {
        let mut waiting = self.waiting.lock();
        let message = waiting.messages.pop_front()?;
        waiting.bytes -= message.len();
        waiting.loss_reported = false;
        Some(message)
    }

    /// Waits until the queue is not empty.
    pub(crate) async fn wait_nonempty(&self) {
        while self.waiting.lock().messages.is_empty() {
            self.filled.notified().await;
        }
    }

    /// Waits for messages, and returns them in order: as many as fit within `messages_max` and `bytes_max`, but at
    /// least one.
    pub(crate) async fn next_batch(&self, messages_max: usize, bytes_max: usize) -> Vec<Bytes> {
        loop {
            self.wait_nonempty().await;
            let mut waiting = self.waiting.lock();
            let mut batch = Vec::new();
            let mut bytes = 0;
            while let Some(message) = waiting.messages.front() {
                let fits = batch.len() < messages_max && bytes + message.len() <= bytes_max;
                if !fits && !batch.is_empty() {
                    break;
                }
                bytes += message.len();
                batch.extend(waiting.messages.pop_front());
            }
            waiting.bytes -= bytes;
            waiting.loss_reported = false;
            if !batch.is_empty() {
                return batch;
            }
        }
    }

    /// Drops all queued messages, which would be stale by the time a connection exists.
    pub(crate) fn clear(&self) {
        let mut waiting = self.waiting.lock();
        waiting.dropped += waiting.messages.len() as u64;
        waiting.messages.clear();
        waiting.bytes = 0;
        waiting.loss_reported = false;
    }

    pub(crate) fn dropped(&self) -> u64 {
        self.waiting.lock().dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn batches_messages_in_order_and_full_queue_drops() {
        let queue = SendQueue::new(TrafficClass::Urgent);
        let message = |byte: u8, length: usize| Bytes::from(vec![byte; length]);
        for byte in 0..5 {
            assert_eq!(
                queue.push(message(byte, 300 << 10)),
                if byte < 3 { PushResult::Taken } else { queue_full(byte) }
            );
        }
        let batch = queue.next_batch(8, 1 << 20).await;
        assert_eq!(batch.iter().map(|message| message[0]).collect::<Vec<_>>(), [0, 1, 2]);
        assert_eq!(queue.dropped(), 2);
        // An oversized message is accepted and sent in a batch of its own.
        assert_eq!(queue.push(message(7, 3 << 20)), PushResult::Taken);
        assert_eq!(queue.push(message(8, 1)), PushResult::DroppedFirst);
        assert_eq!(queue.next_batch(8, 1 << 20).await.len(), 1);
    }

    fn queue_full(byte: u8) -> PushResult {
        if byte == 3 { PushResult::DroppedFirst } else { PushResult::Dropped }
    }
}
