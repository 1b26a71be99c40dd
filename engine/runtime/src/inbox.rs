//! The node thread's input queue, with a separate limit for each kind of sender.
//!
//! ```text
//!   disk, apply, flush   results of the node's outputs     never rejected: the node limits their number
//!   gRPC streams         urgent | log and bulk, by bytes   the stream waits, which gives TCP backpressure
//!   callers              begins, commits, ...              rejected when too many are queued
//! ```
//!
//! The node thread takes the whole queue at once, urgent messages first. This costs one lock and one wake-up per batch,
//! regardless of the number of senders.

use parking_lot::Mutex;
use rockpool_engine::{Input, Reply, RequestId, RetryReason, TrafficClass};
use rockpool_os::memory::budgeted;
use std::collections::HashMap;
use std::sync::OnceLock;
use tokio::sync::{Notify, oneshot};

/// The channel for a request's reply.
pub(crate) type ReplySender = oneshot::Sender<Reply>;

/// The limit on queued bytes from other nodes, applied separately to urgent and other messages.
const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// A caller that is waiting for a reply.
struct Caller {
    answer: ReplySender,
    begins: bool,
}

/// The reason why the inbox rejected an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InboxError {
    /// The queue is full.
    Full,
    /// The node has stopped.
    Closed,
}

/// The node thread's input queue.
pub(crate) struct Inbox {
    queues: Mutex<Queues>,
    /// Wakes the node thread.
    waker: OnceLock<mio::Waker>,
    /// Notifies streams from other nodes when the queue has space.
    space: Notify,
    requests_max: usize,
}

#[derive(Default)]
struct Queues {
    urgent: Vec<Input>,
    others: Vec<Input>,
    callers: HashMap<RequestId, Caller>,
    /// Queued bytes of urgent messages and of other messages.
    message_bytes: [usize; 2],
    requests: usize,
    sleeping: bool,
    closed: bool,
}

impl Inbox {
    pub(crate) fn new(requests_max: usize) -> Self {
        Inbox { queues: Mutex::default(), waker: OnceLock::new(), space: Notify::new(), requests_max }
    }

    /// Queues an internal input, such as a worker's result. It is never rejected.
    pub(crate) fn push_internal(&self, input: Input) {
        let mut queues = self.queues.lock();
        queues.others.push(input);
        self.wake_node_thread(queues);
    }

    /// Queues a caller's request, unless the inbox is full or closed.
    pub(crate) fn push_request(&self, request: RequestId, input: Input, answer: ReplySender) -> Result<(), InboxError> {
        let mut queues = self.queues.lock();
        if queues.closed {
            return Err(InboxError::Closed);
        }
        if queues.requests >= self.requests_max {
            return Err(InboxError::Full);
        }
        queues.requests += 1;
        queues.callers.insert(request, Caller { answer, begins: matches!(input, Input::Begin { .. }) });
        queues.others.push(input);
        self.wake_node_thread(queues);
        Ok(())
    }

    /// Queues one frame's messages from another node, waiting while the queue is full.
    pub(crate) async fn push_messages(
        &self,
        class: TrafficClass,
        inputs: Vec<(Input, usize)>,
    ) -> Result<(), InboxError> {
        let kind = usize::from(class != TrafficClass::Urgent);
        loop {
            let space = self.space.notified();
            tokio::pin!(space);
            // Register for the notification of free queue space now, so that one sent before the await is not missed.
            space.as_mut().enable();
            {
                let mut queues = self.queues.lock();
                if queues.closed {
                    return Err(InboxError::Closed);
                }
                if queues.message_bytes[kind] < budgeted(MESSAGE_BYTES_MAX) {
                    for (input, bytes) in inputs {
                        queues.message_bytes[kind] += bytes;
                        match class {
                            TrafficClass::Urgent => queues.urgent.push(input),
                            TrafficClass::Log | TrafficClass::Bulk => queues.others.push(input),
                        }
                    }
                    self.wake_node_thread(queues);
                    return Ok(());
                }
            }
            space.await;
        }
    }

    /// Delivers replies to the callers that are still waiting.
    pub(crate) fn deliver_replies(&self, replies: &mut Vec<(RequestId, Reply)>) {
        for (request, reply) in replies.drain(..) {
            let caller = self.queues.lock().callers.remove(&request);
            let _ = caller.map(|caller| caller.answer.send(reply));
        }
    }

    /// Sends every waiting caller a timeout reply. Used when the node thread is stuck and cannot enforce its deadlines.
    pub(crate) fn time_out_all_callers(&self) {
        for (_, Caller { answer, begins }) in self.queues.lock().callers.drain() {
            let _ = answer.send(if begins { Reply::Retry(RetryReason::NoLeader) } else { Reply::Unknown });
        }
    }

    /// Sets the node thread's waker. Must be called before the thread first sleeps.
    pub(crate) fn set_waker(&self, waker: mio::Waker) {
        self.waker.get_or_init(|| waker);
    }

    fn wake_node_thread(&self, mut queues: parking_lot::MutexGuard<'_, Queues>) {
        let sleeping = std::mem::take(&mut queues.sleeping);
        drop(queues);
        if sleeping && let Some(waker) = self.waker.get() {
            // If waking fails, the thread still wakes at its next tick.
            let _ = waker.wake();
        }
    }

    /// Returns true if the queue is empty. Any input before the next [`Inbox::drain_into`] then triggers the waker.
    pub(crate) fn prepare_to_sleep(&self) -> bool {
        let mut queues = self.queues.lock();
        queues.sleeping = queues.urgent.is_empty() && queues.others.is_empty() && !queues.closed;
        queues.sleeping
    }

    /// Moves all queued inputs into `events`, urgent messages first. Returns false once the inbox is closed.
    pub(crate) fn drain_into(&self, events: &mut Vec<Input>) -> bool {
        let mut queues = self.queues.lock();
        queues.sleeping = false;
        events.append(&mut queues.urgent);
        events.append(&mut queues.others);
        let was_full = queues.message_bytes.iter().any(|bytes| *bytes >= budgeted(MESSAGE_BYTES_MAX));
        queues.message_bytes = [0; 2];
        queues.requests = 0;
        let open = !queues.closed;
        drop(queues);
        if was_full {
            self.space.notify_waiters();
        }
        open
    }

    /// Closes the inbox and drops its contents. Dropping the reply channels wakes the waiting callers.
    pub(crate) fn close(&self) {
        let mut queues = self.queues.lock();
        queues.closed = true;
        queues.urgent.clear();
        queues.others.clear();
        queues.callers.clear();
        self.wake_node_thread(queues);
        self.space.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use rockpool_engine::NodeId;

    fn message(bytes: usize) -> (Input, usize) {
        (Input::Message { from: NodeId(2), bytes: Bytes::from(vec![0; bytes]) }, bytes)
    }

    #[tokio::test]
    async fn urgent_messages_come_first_and_a_full_queue_makes_the_stream_wait() {
        let inbox = std::sync::Arc::new(Inbox::new(10));
        inbox.push_messages(TrafficClass::Log, vec![message(MESSAGE_BYTES_MAX)]).await.unwrap();
        let waiting = tokio::spawn({
            let inbox = inbox.clone();
            async move { inbox.push_messages(TrafficClass::Bulk, vec![message(1)]).await }
        });
        inbox.push_messages(TrafficClass::Urgent, vec![message(7)]).await.unwrap();
        let mut events = Vec::new();
        assert!(inbox.drain_into(&mut events));
        let sizes = |events: &[Input]| -> Vec<_> { events.iter().map(Input::to_string).collect() };
        assert_eq!(sizes(&events)[0], "message from n2 7 bytes");
        waiting.await.unwrap().unwrap();
        events.clear();
        // The frame that waited for queue space is delivered either by the first drain or by this one.
        inbox.push_internal(Input::Timeout);
        assert!(inbox.drain_into(&mut events));
        inbox.close();
        assert!(!inbox.drain_into(&mut events));
        assert_eq!(inbox.push_messages(TrafficClass::Log, vec![message(1)]).await, Err(InboxError::Closed));
    }

    #[test]
    fn too_many_requests_are_refused() {
        let inbox = Inbox::new(1);
        let (answer, _kept) = oneshot::channel();
        inbox.push_request(RequestId(1), Input::Timeout, answer).unwrap();
        let (answer, _kept) = oneshot::channel();
        assert_eq!(inbox.push_request(RequestId(1), Input::Timeout, answer), Err(InboxError::Full));
    }
}
