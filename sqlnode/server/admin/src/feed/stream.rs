//! Sends one feed to its caller. It reads a batch only when the one before has left, so its memory is bounded.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rockpool_cluster::cluster::{LocalNode, not_a_member_message};
use rockpool_database::log_target;
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1 as wire;
use rockpool_runtime::{Engine, EngineError, Timestamp};
use rockpool_sqlstore::{ChangeFeed, FeedStatus};
use tokio::sync::{mpsc, watch};
use tonic::Status;

use super::holds::Progress;
use super::wire::{event_to_wire, feed_status};

/// How often a quiet feed sends a reply, and checks that its node has a majority and its caller is a member.
const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);
/// How long a caller may leave a reply unread.
const SEND_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct FeedStream {
    pub(super) node: Arc<dyn LocalNode>,
    pub(super) engine: Engine,
    pub(super) caller: NodeId,
    /// A timestamp after every commit that was acknowledged before the call.
    pub(super) called_at: Timestamp,
    pub(super) replies: mpsc::Sender<Result<wire::FeedReply, Status>>,
}

pub(super) fn engine_status(error: EngineError) -> Status {
    Status::unavailable(error.to_string())
}

/// Runs work that reads the store.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Status::internal(error.to_string()))?
}

impl FeedStream {
    /// Sends replies until the caller has gone or an error has been sent to it.
    pub(super) async fn run(&self, feed: ChangeFeed, progress: &watch::Sender<Progress>) {
        if let Err(status) = self.send_batches(feed, progress).await {
            tracing::info!(target: log_target!(), by = %self.caller, reason = status.message(), "a change feed has failed");
            self.send(Err(status)).await;
        }
    }

    async fn send_batches(&self, mut feed: ChangeFeed, progress: &watch::Sender<Progress>) -> Result<(), Status> {
        // The first reply tells the caller where to resume before it has any event.
        let mut reply = wire::FeedReply { missing_tables: feed.missing_tables(), ..self.reply_at(&feed) };
        let (mut status, mut sent_cursor) = (FeedStatus::Behind, String::new());
        let (mut commits, mut confirmed) = (self.engine.subscribe(), Instant::now());
        loop {
            let is_heartbeat = confirmed.elapsed() >= HEARTBEAT_PERIOD;
            if is_heartbeat {
                self.confirm().await?;
                confirmed = Instant::now();
            }
            if is_heartbeat || reply.cursor != sent_cursor {
                sent_cursor.clone_from(&reply.cursor);
                if !self.send(Ok(reply)).await {
                    return Ok(());
                }
            }
            progress.send_modify(|progress| progress.needed = feed.cursor().oldest_needed());
            if status == FeedStatus::CaughtUp {
                progress.send_modify(|progress| progress.busy_since = None);
            }
            if status != FeedStatus::Behind {
                tokio::select! {
                    () = self.replies.closed() => return Ok(()),
                    () = tokio::time::sleep(HEARTBEAT_PERIOD) => {}
                    Ok(()) = commits.changed() => {}
                }
                progress.send_modify(|progress| progress.busy_since = progress.busy_since.or(Some(Instant::now())));
            }
            let events;
            (feed, events, status) = self.read(feed).await?;
            reply = wire::FeedReply { events, ..self.reply_at(&feed) };
        }
    }

    async fn read(&self, mut feed: ChangeFeed) -> Result<(ChangeFeed, Vec<wire::FeedEvent>, FeedStatus), Status> {
        let engine = self.engine.clone();
        run_blocking(move || {
            let history = engine.history().map_err(engine_status)?;
            let batch =
                feed.read(&history, |query| engine.find_indexed_writes(&history, query)).map_err(feed_status)?;
            Ok((feed, batch.events.into_iter().map(event_to_wire).collect(), batch.status))
        })
        .await
    }

    fn reply_at(&self, feed: &ChangeFeed) -> wire::FeedReply {
        let cursor = feed.cursor();
        wire::FeedReply {
            cursor: cursor.to_string(),
            between_commits: cursor.is_between_commits(),
            caught_up: cursor.is_between_commits() && self.called_at <= cursor.timestamp(),
            ..Default::default()
        }
    }

    /// Fails if the caller was removed, or if this node is cut off and would merely look quiet.
    async fn confirm(&self) -> Result<(), Status> {
        if self.node.known_members().iter().all(|member| member.node_id != self.caller) {
            return Err(Status::permission_denied(not_a_member_message(self.caller)));
        }
        self.engine.begin().await.map(drop).map_err(engine_status)
    }

    /// Returns false if the caller has gone or does not read.
    async fn send(&self, reply: Result<wire::FeedReply, Status>) -> bool {
        self.replies.send_timeout(reply, SEND_TIMEOUT).await.is_ok()
    }
}
