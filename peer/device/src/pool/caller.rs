//! Reply channels for API callers and event subscribers.
//!
//! The event loop never blocks on a client, so each connection has a bounded queue. Part of it is reserved for final
//! replies, which are never lost; a connection with too many requests in flight is not read further. Events that do not
//! fit are dropped and counted, and the client is told how many it missed.

use std::sync::{Arc, Weak};

use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};

use crate::api::{ApiError, Event, Reply, ReplyBody, ReplyLine, Request};

#[doc(hidden)]
pub use crate::aliases::pool_caller::*;

/// The capacity of one connection's outgoing queue.
pub const QUEUED_MAX: usize = 1024;
/// The number of slots in a connection's outgoing queue that are reserved for final replies.
pub const ANSWERS_RESERVED: usize = 512;
/// The limit on requests in flight per connection, low enough that all their replies fit in the queue.
pub const REQUESTS_MAX: usize = 256;

/// A request and the caller waiting for its reply.
pub struct Call {
    pub request: Request,
    pub caller: Caller,
}

/// A handle for replying to a request. Cheap to clone.
#[derive(Clone)]
pub struct Caller {
    channel: Arc<ReplyChannel>,
}

enum ReplyChannel {
    Line {
        id: u64,
        lines: mpsc::Sender<ReplyLine>,
        /// One of the [`REQUESTS_MAX`] permits, held until the request completes or is aborted.
        permit: watch::Sender<Option<OwnedSemaphorePermit>>,
    },
    Queue(mpsc::Sender<ReplyBody>),
    /// No recipient: the daemon issued the request itself.
    Nobody,
}

/// The result of sending an event to a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendStatus {
    /// The event was queued.
    Yes,
    /// The queue is full.
    Full,
    /// The caller has disconnected or aborted.
    Gone,
}

impl Caller {
    /// Creates the caller for request `id` of a connection whose queue holds [`QUEUED_MAX`] lines.
    pub fn line(id: u64, lines: mpsc::Sender<ReplyLine>, permit: OwnedSemaphorePermit) -> Caller {
        Caller { channel: Arc::new(ReplyChannel::Line { id, lines, permit: watch::Sender::new(Some(permit)) }) }
    }

    /// Creates an in-process caller, whose queue must hold [`QUEUED_MAX`] items.
    pub fn queue(replies: mpsc::Sender<ReplyBody>) -> Caller {
        Caller { channel: Arc::new(ReplyChannel::Queue(replies)) }
    }

    /// Creates a caller that discards replies, for the device's own requests.
    pub fn nobody() -> Caller {
        Caller { channel: Arc::new(ReplyChannel::Nobody) }
    }

    /// Queues a reply line that must not be lost. The connection's queue reserves one slot per request for it.
    fn send_in_reserved_slot(&self, body: ReplyBody) -> SendStatus {
        fn to_status<T>(sent: Result<(), mpsc::error::TrySendError<T>>) -> SendStatus {
            match sent {
                Ok(()) => SendStatus::Yes,
                Err(mpsc::error::TrySendError::Full(_)) => SendStatus::Full,
                Err(mpsc::error::TrySendError::Closed(_)) => SendStatus::Gone,
            }
        }
        match &*self.channel {
            _ if self.is_gone() => SendStatus::Gone,
            ReplyChannel::Line { id, lines, .. } => to_status(lines.try_send(ReplyLine { id: *id, body })),
            ReplyChannel::Queue(replies) => to_status(replies.try_send(body)),
            ReplyChannel::Nobody => SendStatus::Yes,
        }
    }

    /// Sends an intermediate event if the queue has unreserved space.
    pub fn event(&self, event: Event) -> SendStatus {
        let room = match &*self.channel {
            ReplyChannel::Line { lines, .. } => lines.capacity(),
            ReplyChannel::Queue(replies) => replies.capacity(),
            ReplyChannel::Nobody => return SendStatus::Yes,
        };
        match (self.is_gone(), room > ANSWERS_RESERVED) {
            (true, _) => SendStatus::Gone,
            (false, true) => self.send_in_reserved_slot(ReplyBody::Event(event)),
            (false, false) => SendStatus::Full,
        }
    }

    /// Returns the number of queued, unread lines.
    pub(super) fn queued_line_count(&self) -> usize {
        match &*self.channel {
            ReplyChannel::Line { lines, .. } => lines.max_capacity() - lines.capacity(),
            ReplyChannel::Queue(replies) => replies.max_capacity() - replies.capacity(),
            ReplyChannel::Nobody => 0,
        }
    }

    /// Sends the final reply.
    pub fn answer(&self, answer: Result<Reply, ApiError>) {
        let body = match answer {
            Ok(reply) => ReplyBody::Ok(reply),
            Err(error) => ReplyBody::Error(error),
        };
        if let (ReplyChannel::Nobody, ReplyBody::Error(error)) = (&*self.channel, &body) {
            tracing::info!(%error, "an internal request failed");
        }
        if self.send_in_reserved_slot(body) != SendStatus::Yes {
            tracing::debug!("dropped a reply to a disconnected caller");
        }
    }

    pub(super) fn is_nobody(&self) -> bool {
        matches!(*self.channel, ReplyChannel::Nobody)
    }

    /// Returns a handle for aborting the request.
    pub(super) fn request_handle(&self) -> RequestHandle {
        RequestHandle(Arc::downgrade(&self.channel))
    }

    /// Waits until the caller disconnects or aborts.
    pub async fn gone(&self) {
        match &*self.channel {
            ReplyChannel::Line { lines, permit, .. } => {
                let mut permit = permit.subscribe();
                tokio::select! {
                    () = lines.closed() => {}
                    _ = permit.wait_for(Option::is_none) => {}
                }
            }
            ReplyChannel::Queue(replies) => replies.closed().await,
            ReplyChannel::Nobody => std::future::pending().await,
        }
    }

    /// Returns whether the caller has disconnected or aborted.
    pub fn is_gone(&self) -> bool {
        match &*self.channel {
            ReplyChannel::Line { lines, permit, .. } => lines.is_closed() || permit.borrow().is_none(),
            ReplyChannel::Queue(replies) => replies.is_closed(),
            ReplyChannel::Nobody => false,
        }
    }
}

/// A connection's weak reference to a request in flight.
pub(super) struct RequestHandle(Weak<ReplyChannel>);

impl RequestHandle {
    pub(super) fn is_finished(&self) -> bool {
        self.0.strong_count() == 0
    }

    pub(super) fn belongs_to(&self, caller: &Caller) -> bool {
        self.0.as_ptr() == Arc::as_ptr(&caller.channel)
    }

    /// Marks the caller as gone and releases its permit, even if clones of it remain.
    pub(super) fn abort(self) {
        if let Some(ReplyChannel::Line { permit, .. }) = self.0.upgrade().as_deref() {
            permit.send_replace(None);
        }
    }
}

/// A caller subscribed to all events.
pub(super) struct Subscriber {
    caller: Caller,
    /// The number of events dropped since the last one delivered.
    skipped: u64,
}

impl Subscriber {
    pub(super) fn new(caller: Caller) -> Subscriber {
        Subscriber { caller, skipped: 0 }
    }

    /// Reports the number of dropped events once the queue has space. Returns `false` if the subscriber is gone.
    pub(super) fn report_dropped_events(&mut self) -> bool {
        if self.skipped > 0 && self.caller.event(Event::Skipped { count: self.skipped }) == SendStatus::Yes {
            self.skipped = 0;
        }
        !self.caller.is_gone()
    }

    /// Sends an event. Returns `false` if the subscriber is gone.
    pub(super) fn send_event(&mut self, event: &Event) -> bool {
        if !self.report_dropped_events() {
            return false;
        }
        let status = if self.skipped > 0 { SendStatus::Full } else { self.caller.event(event.clone()) };
        match status {
            // Dropped progress events are not counted, since the next one supersedes them.
            SendStatus::Full if !matches!(event, Event::Progress(_)) => self.skipped += 1,
            _ => {}
        }
        status != SendStatus::Gone
    }

    /// Ends the stream with [`Reply::Done`].
    pub(super) fn finish(self) {
        self.caller.answer(Ok(Reply::Done));
    }

    /// Sends the final event, using the reserved queue slot.
    pub(super) fn send_final_event(mut self, event: Event) {
        self.report_dropped_events();
        self.caller.send_in_reserved_slot(ReplyBody::Event(event));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_subscriber_gets_a_skipped_count_and_later_events() {
        let (replies, mut read) = mpsc::channel(QUEUED_MAX);
        let caller = Caller::queue(replies);
        let mut subscriber = Subscriber::new(caller.clone());
        let event = |number: usize| Event::Warning { text: number.to_string() };
        for number in 0..QUEUED_MAX + 88 {
            assert!(subscriber.send_event(&event(number)));
        }
        // A reply fits however many events are queued.
        caller.answer(Ok(Reply::Done));
        let mut last = None;
        while let Ok(body) = read.try_recv() {
            last = Some(body);
        }
        assert!(matches!(last, Some(ReplyBody::Ok(Reply::Done))));
        assert!(subscriber.send_event(&event(7)));
        let missed = (QUEUED_MAX + 88 - (QUEUED_MAX - ANSWERS_RESERVED)) as u64;
        assert!(matches!(read.try_recv(), Ok(ReplyBody::Event(Event::Skipped { count })) if count == missed));
        assert!(matches!(read.try_recv(), Ok(ReplyBody::Event(Event::Warning { text })) if text == "7"));
        drop(read);
        assert!(!subscriber.send_event(&event(8)));
    }
}
