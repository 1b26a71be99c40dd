//! The scrub thread, which owns the [`Scrub`] state machine and runs its tasks so that they block no other thread.

use crate::clock;
use crate::failure::EngineFailure;
use crate::inbox::Inbox;
use crate::options::EngineOptions;
use crate::status::EngineStatus;
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use rockpool_engine::kv::{StateStore, StoreError};
use rockpool_engine::scrub::{Scrub, ScrubInput, ScrubOutput, ScrubStatus, ScrubWorker};
use rockpool_engine::{Config, GroupId, Input, NodeId, Time};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::watch;

/// The limit on queued scrub messages from other nodes. Further ones are dropped, and the requester retries.
const QUEUED_MESSAGES_MAX: usize = 16;
const GROUP: GroupId = Config::FIRST_GROUP;

/// A handle to the scrub thread. No method blocks on it.
pub(crate) struct Scrubber {
    waiting: Mutex<PendingInputs>,
    arrived: Condvar,
    failure: Arc<EngineFailure>,
    engine: watch::Receiver<Arc<EngineStatus>>,
    pub(crate) status: watch::Receiver<ScrubStatus>,
}

#[derive(Default)]
struct PendingInputs {
    messages: VecDeque<(NodeId, Bytes)>,
    begin: bool,
    collect: bool,
    damage: Option<StoreError>,
    closed: bool,
}

/// The node thread's handle to the [`Scrubber`]. Dropping it stops the scrub thread.
pub(crate) struct ScrubSender(pub(crate) Arc<Scrubber>);

impl ScrubSender {
    /// Forwards a message from another node's scrub.
    pub(crate) fn deliver_message(&self, from: NodeId, bytes: Bytes) {
        self.0.update_inputs_and_wake(|waiting| {
            if waiting.messages.len() < QUEUED_MESSAGES_MAX {
                waiting.messages.push_back((from, bytes));
            }
        });
    }
}

impl Drop for ScrubSender {
    fn drop(&mut self) {
        self.0.update_inputs_and_wake(|waiting| waiting.closed = true);
    }
}

impl Scrubber {
    /// Returns a scrubber and the closure for its thread to run.
    pub(crate) fn new(
        options: &EngineOptions,
        seed: u64,
        store: Arc<dyn StateStore>,
        inbox: Arc<Inbox>,
        failure: Arc<EngineFailure>,
        engine: watch::Receiver<Arc<EngineStatus>>,
    ) -> (Arc<Scrubber>, impl FnOnce() + Send + use<>) {
        let (publisher, status) = watch::channel(ScrubStatus::default());
        let scrubber =
            Arc::new(Scrubber { waiting: Mutex::default(), arrived: Condvar::new(), failure, engine, status });
        let scrub = Scrub::new(options.node, options.scrub, seed, clock::now().time);
        (scrubber.clone(), move || scrubber.run(scrub, ScrubWorker::new(store, GROUP), &inbox, &publisher))
    }

    /// Requests a scrub pass and returns its number.
    pub(crate) fn request_pass(&self) -> u64 {
        let pass = self.status.borrow().current.pass + 1;
        self.update_inputs_and_wake(|waiting| waiting.begin = true);
        pass
    }

    /// Requests a step of garbage collection now, instead of at its usual time.
    pub(crate) fn request_collection(&self) {
        self.update_inputs_and_wake(|waiting| waiting.collect = true);
    }

    /// Handles a transaction's failed read: triggers a repair if possible, and otherwise stops the engine.
    pub(crate) fn on_read_error(&self, error: &StoreError) {
        if self.engine.borrow().group(GROUP).is_some_and(|replica| Scrub::can_repair(replica, error)) {
            self.update_inputs_and_wake(|waiting| waiting.damage = Some(error.clone()));
        } else {
            self.failure.stop_on_store_error("the state", error);
        }
    }

    fn update_inputs_and_wake(&self, change: impl FnOnce(&mut PendingInputs)) {
        change(&mut self.waiting.lock());
        self.arrived.notify_one();
    }

    /// Waits for the next input. Returns `None` once the engine has stopped.
    fn wait_for_input(&self, deadline: Time) -> Option<ScrubInput> {
        let mut waiting = self.waiting.lock();
        loop {
            if waiting.closed {
                return None;
            } else if std::mem::take(&mut waiting.begin) {
                return Some(ScrubInput::Begin);
            } else if let Some((from, bytes)) = waiting.messages.pop_front() {
                return Some(ScrubInput::Message(from, bytes));
            } else if let Some(error) = waiting.damage.take() {
                drop(waiting);
                if !self.status.borrow().damaged {
                    tracing::error!(%error, "a read found damaged data; the scrub will repair it from the other nodes");
                }
                return Some(ScrubInput::Damage);
            } else if waiting.collect
                || self.arrived.wait_for(&mut waiting, clock::duration_until(deadline)).timed_out()
            {
                return Some(ScrubInput::Timeout);
            }
        }
    }

    fn run(&self, mut scrub: Scrub, mut worker: ScrubWorker, inbox: &Inbox, publisher: &watch::Sender<ScrubStatus>) {
        while let Some(input) = self.wait_for_input(scrub.poll_timeout().unwrap_or_default()) {
            if std::mem::take(&mut self.waiting.lock().collect) {
                scrub.collect_soon();
            }
            scrub.handle_input(clock::now().time, input);
            while let Some(output) = scrub.poll_output() {
                match output {
                    ScrubOutput::Run(_) if self.waiting.lock().closed => break,
                    ScrubOutput::Run(task) => {
                        let done = worker.run(task);
                        scrub.handle_input(clock::now().time, ScrubInput::Done(done));
                    }
                    ScrubOutput::Send(to, bytes) => inbox.push_internal(Input::Scrub { group: GROUP, to, bytes }),
                    ScrubOutput::Finding(finding) => tracing::warn!(%finding, "scrub"),
                    ScrubOutput::Stop(why) => self.failure.stop_on_unrepairable_corruption(&why),
                }
            }
            let ended = &scrub.status().ended;
            if publisher.send_replace(scrub.status().clone()).ended.pass != ended.pass {
                tracing::info!(ended.pairs, ended.repairs, ended.failure, "a scrub has ended");
            }
        }
    }
}
