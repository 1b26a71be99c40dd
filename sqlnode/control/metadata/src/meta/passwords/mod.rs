//! Password hashing with Argon2id, on blocking threads and with limited concurrency.
//!
//! Hashing is deliberately expensive. It must not starve other work, and a flood must not lock out legitimate logins.
//! So a caller first gets a [`HashPermit`] from a fair [`queue`], and the permit is released when the hash is done.

mod queue;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use argon2::{Algorithm, Argon2, Params, Version};
use parking_lot::Mutex;
use rockpool_os::memory::budgeted;
use tokio::sync::oneshot;
use zeroize::Zeroizing;

use super::secrets::constant_time_eq;
use crate::database::{DbError, Environment, Refusal, RefusalKind};
use crate::network::Network;
pub(crate) use queue::ClientClass;
use queue::{Enqueued, FairQueue, QueueFull, Ticket};

/// A password hash with its salt and cost parameters, which are stored so that the cost can be raised later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PasswordHash {
    pub(crate) memory_kib: u32,
    /// Number of Argon2 passes over the memory.
    pub(crate) passes: u32,
    /// A random salt, unique to this password.
    pub(crate) salt: Vec<u8>,
    pub(crate) hash: Vec<u8>,
}

/// The algorithm name stored with each [`PasswordHash`].
pub(crate) const PASSWORD_ALGORITHM: &str = "argon2id";
/// The Argon2id memory cost. 19 MiB with two passes is OWASP's first choice for one lane.
const ARGON2_MEMORY_KIB: u32 = 19 * 1024;
const ARGON2_PASSES: u32 = 2;
const HASH_BYTES: usize = 32;
/// Maximum number of passwords hashed concurrently.
const CONCURRENT_HASHES_MAX: usize = 2;
/// Rough duration of one hash, used to compute the suggested retry delay.
const ESTIMATED_HASH_DURATION: Duration = Duration::from_millis(50);
/// Maximum retry delay suggested to a client when the hashing queue is full.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// Hashes passwords off the async threads, a few at a time.
#[derive(Clone)]
pub(crate) struct PasswordHasher {
    scheduler: Arc<Mutex<Scheduler>>,
    /// A decoy hash, verified when the account does not exist so that the response takes the same time.
    decoy: PasswordHash,
}

/// The hashing queue, with the channels that wake its waiters.
struct Scheduler {
    queue: FairQueue,
    waiting: HashMap<Ticket, oneshot::Sender<()>>,
}

impl Scheduler {
    fn wake_next(&mut self) {
        while let Some(ticket) = self.queue.dequeue() {
            // Waking a waiter fails if it has just given up. Dropping its permit then frees its place in the hashing
            // queue.
            self.waiting.remove(&ticket).and_then(|called| called.send(()).ok());
        }
    }
}

/// A permit to hash one password. Dropping it admits the next waiter.
pub(crate) struct HashPermit {
    scheduler: Arc<Mutex<Scheduler>>,
    ticket: Ticket,
}

impl Drop for HashPermit {
    fn drop(&mut self) {
        let mut scheduler = self.scheduler.lock();
        scheduler.waiting.remove(&self.ticket);
        scheduler.queue.remove_request(self.ticket);
        scheduler.wake_next();
    }
}

impl PasswordHasher {
    /// Creates a hasher with the default cost parameters.
    pub(crate) fn new(environment: &dyn Environment) -> Self {
        let scheduler = Scheduler { queue: FairQueue::new(budgeted(CONCURRENT_HASHES_MAX)), waiting: HashMap::new() };
        Self {
            scheduler: Arc::new(Mutex::new(scheduler)),
            decoy: PasswordHash {
                memory_kib: ARGON2_MEMORY_KIB,
                passes: ARGON2_PASSES,
                salt: environment.random::<16>().to_vec(),
                hash: environment.random::<HASH_BYTES>().to_vec(),
            },
        }
    }

    /// Waits in the fair queue for a hashing permit, given the client's priority class and address.
    pub(crate) async fn acquire_permit(
        &self,
        class: ClientClass,
        address: Option<Network>,
    ) -> Result<HashPermit, DbError> {
        let (permit, called) = {
            let mut scheduler = self.scheduler.lock();
            let Enqueued { ticket, dropped } = scheduler.queue.enqueue(class, address).map_err(queue_full_error)?;
            if let Some(dropped) = dropped {
                scheduler.waiting.remove(&dropped);
            }
            let (call, called) = oneshot::channel();
            scheduler.waiting.insert(ticket, call);
            scheduler.wake_next();
            (HashPermit { scheduler: Arc::clone(&self.scheduler), ticket }, called)
        };
        match called.await {
            Ok(()) => Ok(permit),
            Err(_) => Err(queue_full_error(QueueFull { ahead: 0 })),
        }
    }

    /// Hashes a new password with a fresh salt.
    pub(crate) async fn hash(
        &self,
        permit: HashPermit,
        environment: &dyn Environment,
        password: &str,
    ) -> Result<PasswordHash, DbError> {
        let salt = environment.random::<16>().to_vec();
        let hash = compute_hash_blocking(permit, password, salt.clone(), ARGON2_MEMORY_KIB, ARGON2_PASSES).await?;
        Ok(PasswordHash { memory_kib: ARGON2_MEMORY_KIB, passes: ARGON2_PASSES, salt, hash: hash.to_vec() })
    }

    /// Checks a password against a hash. Without a hash it takes the same time and returns false.
    pub(crate) async fn verify(
        &self,
        permit: HashPermit,
        password: &str,
        expected: Option<&PasswordHash>,
    ) -> Result<bool, DbError> {
        let against = expected.unwrap_or(&self.decoy);
        let hash =
            compute_hash_blocking(permit, password, against.salt.clone(), against.memory_kib, against.passes).await?;
        Ok(constant_time_eq(&*hash, &against.hash) && expected.is_some())
    }
}

fn queue_full_error(QueueFull { ahead }: QueueFull) -> DbError {
    let hashes = u32::try_from(ahead).unwrap_or(u32::MAX).div_ceil(CONCURRENT_HASHES_MAX as u32);
    let wait = ESTIMATED_HASH_DURATION.saturating_mul(hashes).clamp(Duration::from_secs(2), RETRY_DELAY_MAX);
    let text = format!(
        "This node is busy with logins and sign-ups from new devices. Try again in {} s, or at another node. A \
         device that logged in before need not wait for them.",
        wait.as_secs_f64().ceil()
    );
    Refusal::temporary(RefusalKind::Exhausted, text, wait).into()
}

/// Computes a hash on a blocking thread, which holds the permit until it finishes, even if the caller has gone.
async fn compute_hash_blocking(
    permit: HashPermit,
    password: &str,
    salt: Vec<u8>,
    memory_kib: u32,
    passes: u32,
) -> Result<Zeroizing<[u8; HASH_BYTES]>, DbError> {
    let password = Zeroizing::new(password.to_owned());
    let hashing = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let mut hash = Zeroizing::new([0; HASH_BYTES]);
        let params = Params::new(memory_kib, passes, 1, Some(HASH_BYTES))?;
        let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        argon2.hash_password_into(password.as_bytes(), &salt, &mut *hash)?;
        Ok(hash)
    });
    let outcome: Result<_, argon2::Error> = hashing.await.map_err(|_| DbError::Stopping)?;
    outcome.map_err(|error| DbError::Fatal(format!("a password's stored hash parameters are invalid: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::SystemEnvironment;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn verifies_right_password_and_rejects_wrong_or_missing_one() {
        let hasher = PasswordHasher::new(&SystemEnvironment);
        let permit = async || hasher.acquire_permit(ClientClass::Unknown, None).await.unwrap();
        let hash = hasher.hash(permit().await, &SystemEnvironment, "correct horse").await.unwrap();
        assert!(hasher.verify(permit().await, "correct horse", Some(&hash)).await.unwrap());
        assert!(!hasher.verify(permit().await, "correct horsf", Some(&hash)).await.unwrap());
        assert!(!hasher.verify(permit().await, "correct horse", None).await.unwrap());
    }

    #[tokio::test]
    async fn known_device_gets_hashing_permit_during_flood() {
        let hasher = PasswordHasher::new(&SystemEnvironment);
        let address = |number: u32| Some(Network::of(std::net::IpAddr::V4((number << 16).into())));
        let _taken = hasher.acquire_permit(ClientClass::Unknown, address(0)).await.unwrap();
        // Poll each request for a permit once, so that it enters the hashing queue.
        let mut flood: Vec<_> =
            (10..1_000).map(|n| Box::pin(hasher.acquire_permit(ClientClass::Unknown, address(n)))).collect();
        let refused = flood.iter_mut().filter_map(|unrelated| unrelated.poll_once()).count();
        assert!(refused > 900, "{refused}");
        let mut known = Box::pin(hasher.acquire_permit(ClientClass::Device, address(10)));
        assert!(known.poll_once().expect("the next turn").is_ok());
    }

    /// Polls a future once without consuming it.
    trait PollOnce: Future + Unpin {
        fn poll_once(&mut self) -> Option<Self::Output> {
            (&mut *self).now_or_never()
        }
    }

    impl<F: Future + Unpin> PollOnce for F {}
}
