//! Who may use the node's relay, the `Relay` service for devices, and `Forwarding` between nodes.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::stream::{self, BoxStream, Stream};
use futures::{StreamExt as _, TryStreamExt as _};
use rockpool_proto::internal::meta::v1::{PipeMessage, relay_server};
use rockpool_proto::operations::v1::forwarding_client::ForwardingClient;
use rockpool_proto::operations::v1::forwarding_server::Forwarding;
use rockpool_proto::operations::v1::{Empty, ForwardedChunk, ForwardedDatagram};
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_relay::{Claim, Grant, Keys, RECHECK_INTERVAL, Verdict};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::Services;
use crate::coordinators::nodes::require_node;
use crate::database::{DbError, Refusal, RefusalKind, Tx, time, uuid};
use crate::meta::convert::id;
use crate::meta::restrictions::{self, Subject};
use crate::meta::{accounts, leases, policy, pools, reports, schema, validate};
use crate::relay::{Chunks, PipeName, Relay, RelaySettings};

/// The size of a pipe's largest chunk, with its envelope.
pub(super) const MESSAGE_BYTES_MAX: usize = 33 * 1024;

type Replies<T> = BoxStream<'static, Result<T, Status>>;

impl Services {
    /// Starts this node's relay, which runs until the coordinators stop, and announces it to devices.
    #[doc(hidden)]
    pub async fn start_relay(&self, settings: RelaySettings) -> Result<Arc<Relay>, DbError> {
        // A secret of its own would need a write, which a node on a full disk cannot make.
        let keys = Keys::new(&schema::cluster_secret(self.database(), "sequencer").await?);
        let nodes = Arc::clone(self.coordinators().nodes());
        let (relay, claims) = Relay::new(nodes.me(), keys, settings, Box::new(move |node| nodes.channel(node)));
        let services = self.clone();
        let running = Arc::clone(&relay).run(claims, move |claim| Box::pin(services.clone().judge_claim(claim)));
        tokio::spawn(self.coordinators().stopping().clone().run_until_cancelled_owned(running));
        Ok(Arc::clone(self.coordinators().relay().get_or_init(|| relay)))
    }

    fn must_relay(&self) -> Result<&Arc<Relay>, Status> {
        let text = "This node relays nothing. Its operator can change that with `rockpool-node setup`.";
        self.coordinators().relay().get().ok_or_else(|| Status::failed_precondition(text))
    }

    async fn judge_claim(self, claim: Claim) -> Verdict {
        match self.database().transaction(|tx| self.grant(tx, claim)).await {
            Ok(grant) => Verdict::Granted(grant),
            Err(DbError::Refused(_)) => Verdict::Refused,
            Err(_) => Verdict::Unknown,
        }
    }

    /// Admits a device that is logged in, and may be in a pool that allows the relay.
    fn grant(&self, tx: &mut Tx<'_>, claim: Claim) -> Result<Grant, DbError> {
        let sql = "SELECT account_id, device_id FROM meta.sessions \
                   WHERE session_id = $1 AND ended_at IS NULL AND refresh_expires_at > $2";
        let params = [uuid(&claim.session), time(tx.expiry_us())];
        let session = tx.query_opt(sql, &params)?;
        let session = session.ok_or_else(|| Refusal::new(RefusalKind::Unauthenticated, "This session has ended."))?;
        let (account, device) = (AccountId(session.uuid(0)?), DeviceId(session.uuid(1)?));
        accounts::must_not_have_expired(tx, account)?;
        if let Some(pool) = claim.pool {
            restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
            pools::must_belong(tx, pool, account)?;
            reports::must_not_be_suspended(tx, pool, device)?;
            if !self.load_ledger(tx, pool)?.allows_relay() {
                return Err(Refusal::new(RefusalKind::FailedPrecondition, "This pool refuses relays.").into());
            }
        }
        Ok(Grant {
            account,
            account_bytes_per_day: policy::RELAY_BYTES.number_or_default(tx)?,
            node_bytes_per_day: policy::RELAY_NODE_BYTES.number_or_default(tx)?,
        })
    }

    /// Keeps a grant current, and returns once the claim is refused.
    async fn watch_claim(self, claim: Claim, current: watch::Sender<Grant>) {
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            match self.clone().judge_claim(claim).await {
                Verdict::Granted(grant) => current.send_modify(|current| *current = grant),
                Verdict::Refused => return,
                Verdict::Unknown => {}
            }
        }
    }
}

#[tonic::async_trait]
impl relay_server::Relay for Services {
    type PipeStream = Replies<PipeMessage>;

    async fn pipe(&self, request: Request<Streaming<PipeMessage>>) -> Result<Response<Self::PipeStream>, Status> {
        let (metadata, _, mut up) = request.into_parts();
        let (relay, caller) = (self.must_relay()?, self.authenticate(&metadata).await?);
        // A connection check opens nothing.
        let Some(open) = up.message().await?.and_then(|first| first.open) else {
            relay.check_allowances(caller.account)?;
            return Ok(Response::new(stream::empty().boxed()));
        };
        let name @ (pool, _) = pipe_name(&open.pool_id, &open.pipe_id)?;
        let claim = Claim { session: caller.session.0, pool: Some(pool) };
        let (grant, owner) =
            self.database().transaction(|tx| Ok((self.grant(tx, claim)?, leases::owner(tx, pool)?))).await?;
        let (current, grant) = watch::channel(grant);
        // A device that stops reading would keep its response alive, so its request ends with the grant too.
        let up = up.map_ok(|message| message.data).take_until(until_closed(grant.clone()));
        let own = relay.meter(up.boxed(), grant)?;
        // Both ends meet at the node that has the pool's coordinator.
        let nodes = self.coordinators().nodes();
        let other = match owner.filter(|owner| owner.node != nodes.me()).and_then(|owner| nodes.channel(owner.node)) {
            Some(channel) => meet_at(channel, name, own).await?,
            None => relay.meet(name, own),
        };
        let watching =
            self.coordinators().stopping().clone().run_until_cancelled_owned(self.clone().watch_claim(claim, current));
        let other = other.take_until(AbortOnDropHandle::new(tokio::spawn(watching)));
        Ok(Response::new(other.map_ok(|data| PipeMessage { open: None, data }).boxed()))
    }
}

async fn until_closed(mut grant: watch::Receiver<Grant>) {
    while grant.changed().await.is_ok() {}
}

fn pipe_name(pool: &[u8], pipe: &[u8]) -> Result<PipeName, Refusal> {
    Ok((PoolId(validate::bytes("pool id", pool)?), validate::bytes("pipe id", pipe)?))
}

/// Calls [`Relay::meet`] on another node.
async fn meet_at(node: Channel, name: PipeName, own: Chunks) -> Result<Chunks, Status> {
    let down = ForwardingClient::new(node).pipe(Forwarded { name: Some(name), chunks: own }).await?;
    Ok(down.into_inner().map_ok(|chunk| chunk.data).boxed())
}

/// The request of a forwarded pipe: its name, and then the device's chunks.
struct Forwarded {
    name: Option<PipeName>,
    chunks: Chunks,
}

impl Stream for Forwarded {
    type Item = ForwardedChunk;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ForwardedChunk>> {
        if let Some((pool, pipe)) = self.name.take() {
            return Poll::Ready(Some(ForwardedChunk {
                pool_id: id(&pool.0),
                pipe_id: id(&pipe),
                ..Default::default()
            }));
        }
        self.chunks.poll_next_unpin(cx).map(|chunk| Some(ForwardedChunk { data: chunk?.ok()?, ..Default::default() }))
    }
}

#[tonic::async_trait]
impl Forwarding for Services {
    type PipeStream = Replies<ForwardedChunk>;

    async fn datagrams(&self, request: Request<Streaming<ForwardedDatagram>>) -> Result<Response<Empty>, Status> {
        require_node(&**self.coordinators().nodes(), &request)?;
        let (relay, mut datagrams, stopping) =
            (self.must_relay()?, request.into_inner(), self.coordinators().stopping());
        let stopped = || Status::from(DbError::Stopping);
        while let Some(datagram) = stopping.run_until_cancelled(datagrams.message()).await.ok_or_else(stopped)?? {
            relay.deliver(&datagram);
        }
        Ok(Response::new(Empty {}))
    }

    async fn pipe(&self, request: Request<Streaming<ForwardedChunk>>) -> Result<Response<Self::PipeStream>, Status> {
        require_node(&**self.coordinators().nodes(), &request)?;
        let (relay, mut up) = (self.must_relay()?, request.into_inner());
        let first = up.message().await?.unwrap_or_default();
        let other = relay.meet(pipe_name(&first.pool_id, &first.pipe_id)?, up.map_ok(|chunk| chunk.data).boxed());
        let other = other.take_until(self.coordinators().stopping().clone().cancelled_owned());
        Ok(Response::new(other.map_ok(|data| ForwardedChunk { data, ..Default::default() }).boxed()))
    }
}
