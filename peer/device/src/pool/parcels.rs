//! Makes the calls for the mailbox's parcels, and tells the user what has become of their files.

use rockpool_peer_core::{CallError, MailedState, ParcelReply};
use tokio::sync::mpsc;

use super::open::OpenPool;
use crate::api::Event;
use crate::api::queries::{MailboxFiles, MailboxUploads};

type CompletedCall = (u64, Result<ParcelReply, CallError>);

pub(super) struct ParcelDriver {
    /// Bounded by the state machine's calls in flight.
    pub(super) answers: mpsc::UnboundedReceiver<CompletedCall>,
    answered: mpsc::UnboundedSender<CompletedCall>,
    /// The last problem that the user was told of.
    problem: Option<MailboxFiles>,
}

impl Default for ParcelDriver {
    fn default() -> ParcelDriver {
        let (answered, answers) = mpsc::unbounded_channel();
        ParcelDriver { answers, answered, problem: None }
    }
}

impl From<MailedState> for MailboxFiles {
    fn from(state: MailedState) -> MailboxFiles {
        match state {
            MailedState::Uploading => MailboxFiles::Uploading,
            MailedState::Held => MailboxFiles::Held,
            MailedState::TooLarge => MailboxFiles::TooLarge,
            MailedState::Unreadable => MailboxFiles::Unreadable,
            MailedState::Full => MailboxFiles::Full,
            MailedState::ClusterFull => MailboxFiles::ClusterFull,
            MailedState::NoStore => MailboxFiles::NoStore,
        }
    }
}

impl OpenPool {
    pub(super) fn handle_parcel_reply(&mut self, (id, result): CompletedCall) {
        let now = self.machine.now();
        self.machine.peer.handle_parcel_reply(now, id, result);
        self.handle_outputs();
    }

    pub(super) fn handle_parcel_outputs(&mut self) {
        while let Some((id, call)) = self.machine.peer.poll_parcel_call() {
            let (answer, answered) = (self.uplink.port.call_parcels(call), self.parcels.answered.clone());
            n0_future::task::spawn(async move { drop(answered.send((id, answer.await))) });
        }
        if self.machine.peer.take_has_parcel_news() {
            self.has_new_offers = true;
            self.publish(Event::Skipped { count: 0 });
            let problem = self.mailbox_uploads().problem;
            if std::mem::replace(&mut self.parcels.problem, problem) != problem
                && let Some(problem) = problem.filter(|it| *it != MailboxFiles::Unreadable)
            {
                self.warn(format!(
                    "some files that you sent are {problem}. Members get them while this device is online"
                ));
            }
        }
    }

    pub(super) fn mailbox_uploads(&self) -> MailboxUploads {
        let (uploading, refused): (Vec<_>, Vec<_>) =
            self.peer().unmailed_offers().map(|(_, state)| state).partition(|state| *state == MailedState::Uploading);
        let problem = refused.into_iter().max_by_key(|state| *state != MailedState::Unreadable).map(MailboxFiles::from);
        MailboxUploads {
            uploading: uploading.len(),
            sent_parts: self.peer().mailed_part_count(),
            problem,
            retractions: self.peer().unmailed_retractions(),
        }
    }
}
