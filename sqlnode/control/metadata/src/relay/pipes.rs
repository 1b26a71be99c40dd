//! Pipes: two devices' streams, joined crosswise.
//!
//! Each call's response reads from the other call's request. So nothing is queued here, and a slow reader slows the writer.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use rockpool_proto::{AccountId, PoolId};
use rockpool_relay::{Flow, Grant};
use tokio::sync::{oneshot, watch};
use tonic::Status;

use super::Relay;

/// How long the first end waits for the second.
const MEETING_TIMEOUT: Duration = Duration::from_secs(15);
const ENDS_PER_ACCOUNT_MAX: usize = 128;
/// An end that is forwarded to another node can fill HTTP/2 windows of 2 MiB, so all together get half of the memory.
static ENDS_MAX: LazyLock<usize> =
    LazyLock::new(|| (rockpool_os::memory::total_bytes().unwrap_or(u64::MAX) >> 22).clamp(32, 4_096) as usize);
/// What each chunk is charged beyond its data, for its headers.
const CHUNK_OVERHEAD_BYTES: usize = 32;
/// The longest pause before the quota is asked again, which the operator may have raised.
const QUOTA_PAUSE_MAX: Duration = Duration::from_secs(1);

/// What one device sends through a pipe.
pub(crate) type Chunks = BoxStream<'static, Result<Bytes, Status>>;
pub(crate) type PipeName = (PoolId, [u8; 16]);

#[derive(Default)]
pub(super) struct Pipes {
    /// For each end that came first, its chunks and the way to give it the other's.
    waiting: HashMap<PipeName, (Chunks, oneshot::Sender<Chunks>)>,
    ends: HashMap<AccountId, usize>,
}

impl Pipes {
    pub(super) fn count(&self) -> usize {
        self.ends.values().sum()
    }
}

/// Counts towards an account's pipes until it is dropped.
struct End(Arc<Relay>, AccountId);

impl Drop for End {
    fn drop(&mut self) {
        let ends = &mut self.0.pipes.lock().ends;
        if *ends.entry(self.1).and_modify(|count| *count -= 1).or_default() == 0 {
            ends.remove(&self.1);
        }
    }
}

/// Withdraws an end that no other has met.
struct Waiting(Arc<Relay>, PipeName);

impl Drop for Waiting {
    fn drop(&mut self) {
        // Its chunks take the lock when they are dropped.
        let _withdrawn = self.0.pipes.lock().waiting.remove(&self.1);
    }
}

impl Relay {
    /// Counts a device's end of a pipe, and slows its chunks to the quota in its latest grant.
    pub(crate) fn meter(self: &Arc<Self>, chunks: Chunks, grant: watch::Receiver<Grant>) -> Result<Chunks, Status> {
        let (mut pipes, account) = (self.pipes.lock(), grant.borrow().account);
        let share = ENDS_PER_ACCOUNT_MAX.min(*ENDS_MAX / 2);
        if pipes.count() >= *ENDS_MAX || pipes.ends.get(&account).is_some_and(|count| *count >= share) {
            return Err(Status::resource_exhausted("The relay carries too many links. Try again later."));
        }
        *pipes.ends.entry(account).or_default() += 1;
        let start = (chunks, grant, Flow::default(), End(Arc::clone(self), account));
        let metered = stream::try_unfold(start, |(mut chunks, grant, mut flow, end)| async move {
            let Some(chunk) = chunks.try_next().await? else { return Ok(None) };
            let bytes = chunk.len() + CHUNK_OVERHEAD_BYTES;
            while let Err(wait) =
                end.0.drive(|server, now| server.quotas().try_charge(now, &grant.borrow(), &mut flow, bytes))
            {
                tokio::time::sleep(wait.min(QUOTA_PAUSE_MAX)).await;
            }
            Ok(Some((chunk, (chunks, grant, flow, end))))
        });
        Ok(metered.boxed())
    }

    /// Gives `own` to the pipe's other end. Returns an empty chunk once that is there, and then its chunks.
    pub(crate) fn meet(self: &Arc<Self>, name: PipeName, own: Chunks) -> Chunks {
        let announce = |other: Chunks| stream::iter([Ok(Bytes::new())]).chain(other);
        let mut pipes = self.pipes.lock();
        if let Some((other, first)) = pipes.waiting.remove(&name) {
            drop(pipes);
            let _ = first.send(own);
            return announce(other).boxed();
        }
        let (arrival, other) = oneshot::channel();
        pipes.waiting.insert(name, (own, arrival));
        let waiting = Waiting(Arc::clone(self), name);
        let met = async move {
            let _waiting = waiting;
            let other = tokio::time::timeout(MEETING_TIMEOUT, other).await.ok().and_then(Result::ok);
            other.map(announce).ok_or_else(|| Status::not_found("The other device did not come to the relay."))
        };
        stream::once(met).try_flatten().boxed()
    }
}
