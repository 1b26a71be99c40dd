//! The gRPC service that opens feeds.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rockpool_cluster::cluster::{AuditedCall, LocalNode, require_member};
use rockpool_database::audit::AuditLog;
use rockpool_database::database::Database;
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::change_feed_server::{self, ChangeFeedServer};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_runtime::{Engine, Timestamp};
use rockpool_session::PastTime;
use rockpool_sqlstore::{ChangeFeed, FeedCursor, FeedLimits, TableFilter};
use rockpool_types::TextContext;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::holds::{FeedHolds, Progress};
use super::partitions::check_partitions;
use super::stream::{FeedStream, engine_status, run_blocking};
use super::wire::feed_status;

/// The most feeds that one node serves at once.
const FEEDS_MAX: usize = 8;
/// How long the index, and the holds of a feed that was behind, wait for its caller to come back.
const LINGER: Duration = Duration::from_secs(60);

type Replies = ReceiverStream<Result<wire::FeedReply, Status>>;

/// Implements the gRPC service `rockpool.cluster.v1.ChangeFeed`.
pub struct FeedService {
    node: Arc<dyn LocalNode>,
    engine: Engine,
    database: Database,
    audit: AuditLog,
    permits: Arc<Semaphore>,
    stopping: CancellationToken,
}

impl FeedService {
    /// Creates the gRPC server. Its streams end when `stopping` is cancelled.
    pub fn server(
        node: Arc<dyn LocalNode>,
        engine: Engine,
        database: Database,
        audit: AuditLog,
        stopping: CancellationToken,
    ) -> ChangeFeedServer<Self> {
        let permits = Arc::new(Semaphore::new(FEEDS_MAX));
        ChangeFeedServer::new(FeedService { node, engine, database, audit, permits, stopping })
            .max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }

    async fn start(&self, caller: NodeId, request: wire::FollowFeedRequest) -> Result<Response<Replies>, Status> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let permit = permit.map_err(|_| Status::resource_exhausted(format!("this node serves {FEEDS_MAX} feeds")))?;
        let filter = TableFilter::parse(&request.tables).map_err(feed_status)?;
        // After this, the replica has every commit that any node has put in a cursor.
        let called_at = self.engine.begin().await.map_err(engine_status)?.read_timestamp();
        if !request.tables.is_empty() {
            self.database.read_snapshot(|tx| check_partitions(tx, &request.tables)).await?;
        }
        let (cursor, engine) = (self.first_cursor(&request, called_at).await?, self.engine.clone());
        let feed = run_blocking(move || {
            let history = engine.history().map_err(engine_status)?;
            let mut limits = FeedLimits::default();
            limits.scan_keys_bytes = rockpool_os::memory::budgeted(limits.scan_keys_bytes);
            ChangeFeed::open(&history, filter, cursor, limits).map_err(feed_status)
        })
        .await?;
        let (replies, receiver) = mpsc::channel(1);
        let stream =
            FeedStream { node: Arc::clone(&self.node), engine: self.engine.clone(), caller, called_at, replies };
        tokio::spawn(self.stopping.clone().run_until_cancelled_owned(serve(stream, feed, permit)));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn first_cursor(&self, request: &wire::FollowFeedRequest, now: Timestamp) -> Result<FeedCursor, Status> {
        let after = request.after.trim();
        let timestamp = match after.split_once('/') {
            // Otherwise the slash is in the name of a time zone.
            Some((digits, _)) if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                if request.snapshot {
                    return Err(Status::invalid_argument("a snapshot cannot start inside a commit"));
                }
                return after.parse().map_err(feed_status);
            }
            None if after.is_empty() => now,
            _ => {
                let time = PastTime::parse(after, self.database.environment().now_us(), &TextContext::utc());
                self.database.resolve_past_time(time.map_err(feed_status)?).await.map_err(feed_status)?
            }
        };
        Ok(if request.snapshot { FeedCursor::snapshot_at(timestamp) } else { FeedCursor::after(timestamp) })
    }
}

async fn serve(stream: FeedStream, feed: ChangeFeed, permit: OwnedSemaphorePermit) {
    let (engine, _index) = (stream.engine.clone(), stream.engine.keep_write_index());
    let progress =
        watch::Sender::new(Progress { needed: feed.cursor().oldest_needed(), busy_since: Some(Instant::now()) });
    let mut holds = FeedHolds::default();
    tokio::select! {
        () = stream.run(feed, &progress) => {}
        () = holds.follow(&engine, &progress) => {}
    }
    drop(stream);
    // Holds that linger count as a feed, which bounds their number.
    let was_behind = progress.borrow().busy_since.is_some() && holds.is_holding();
    let kept = was_behind.then_some((holds, permit));
    tokio::time::sleep(LINGER).await;
    drop(kept);
}

#[tonic::async_trait]
impl change_feed_server::ChangeFeed for FeedService {
    type FollowStream = Replies;

    async fn follow(&self, request: Request<wire::FollowFeedRequest>) -> Result<Response<Replies>, Status> {
        let (caller, tables) = (require_member(&*self.node, &request), &request.get_ref().tables);
        let subject = if tables.is_empty() { "all tables".to_owned() } else { tables.join(", ") };
        let call = AuditedCall::begin(Some(&self.audit), caller, &request, "changes.follow", subject)?;
        let started = self.start(call.by, request.into_inner()).await;
        call.finish(started).await
    }
}
