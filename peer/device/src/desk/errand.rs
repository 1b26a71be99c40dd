//! One request of the desk's while it is under way: its way back to the page, and its way to the open pool.

use std::sync::Arc;

use n0_future::time::{Duration, timeout};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::Host;
use crate::api::{ApiError, ErrorCode, Event, Reply, ReplyBody, Request, StatusView};
use crate::client::Invite;
use crate::deeds::account;
use crate::pool::caller::{Call, Caller, QUEUED_MAX};

/// How long the open pool is waited for. It may be another process's, and that may be stopped.
const POOL_DEADLINE: Duration = Duration::from_secs(15);

/// Where the yes or no goes, while a page is asked whether a new device is its user's.
pub(super) type Approval = Arc<Mutex<Option<oneshot::Sender<bool>>>>;

pub(super) struct Errand {
    pub(super) host: Arc<dyn Host>,
    pub(super) id: u64,
    pub(super) caller: Caller,
    pub(super) replies: mpsc::Sender<String>,
    pub(super) approval: Approval,
}

impl Errand {
    /// Says an `event`, `ok` or `error`, if anybody listens.
    pub(super) async fn say(&self, what: &str, body: Value) {
        if !self.caller.is_gone() {
            let _ = self.replies.send(self.line(what, body)).await;
        }
    }

    fn line(&self, what: &str, body: Value) -> String {
        json!({ "id": self.id, what: body }).to_string()
    }

    pub(super) fn warn(&self, text: String) {
        let _ = self.replies.try_send(self.line("event", json!(Event::Warning { text })));
    }

    /// Asks the open pool something that has no events.
    pub(super) async fn ask(&self, request: Request) -> Result<Reply, ApiError> {
        let (replies, mut answers) = mpsc::channel(QUEUED_MAX);
        self.host.call(Call { request, caller: Caller::queue(replies) }).await;
        match timeout(POOL_DEADLINE, answers.recv()).await {
            Ok(Some(ReplyBody::Ok(reply))) => Ok(reply),
            Ok(Some(ReplyBody::Error(error))) => Err(error),
            _ => Err(ApiError::new(ErrorCode::Unavailable, "the open pool does not answer. Open it again")),
        }
    }

    /// How the open pool stands, if there is one.
    pub(super) async fn status(&self) -> Option<StatusView> {
        match self.ask(Request::Status).await {
            Ok(Reply::Status(status)) => Some(status),
            _ => None,
        }
    }

    /// Has the open pool take what was left in the home. One that isn't open does so when it starts.
    pub(super) async fn reload(&self) {
        let _ = self.ask(Request::Reload).await;
    }

    /// Closes the open pool, if there is one.
    pub(super) async fn close(&self) {
        let _ = self.ask(Request::Close).await;
    }

    /// Reads an invite, and adds its cluster where none is known.
    pub(super) async fn invite(&self, text: &str) -> Result<Invite, ApiError> {
        let invite = Invite::parse(text)?;
        if let Some(address) = account::server_to_add(self.host.home(), &invite)? {
            self.host.add_server(&address.to_string()).await?;
        }
        Ok(invite)
    }
}
