//! The queue in which joins wait for their transaction. [`JoinLimiter`] decides which are refused.

use std::time::Duration;

use parking_lot::Mutex;
use rockpool_base::Time;
use rockpool_directory::overload::{JOIN_WAIT_MAX, JOINS_RUNNING_MAX, JoinLimiter};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::database::{DbError, Refusal, RefusalKind};

pub(super) struct JoinGate {
    limiter: Mutex<JoinLimiter>,
    running: Semaphore,
}

impl Default for JoinGate {
    fn default() -> Self {
        Self { limiter: Mutex::default(), running: Semaphore::new(JOINS_RUNNING_MAX) }
    }
}

impl JoinGate {
    /// Runs `join` when it is its turn, or refuses without having started it.
    pub(super) async fn run<T>(&self, now: Time, join: impl Future<Output = Result<T, DbError>>) -> Result<T, DbError> {
        self.limiter.lock().admit(now).map_err(overload_error)?;
        let _admitted = Admitted(&self.limiter);
        let Ok(_running) = timeout(JOIN_WAIT_MAX, self.running.acquire()).await else {
            return Err(overload_error(self.limiter.lock().next_retry_delay(now.after(JOIN_WAIT_MAX))));
        };
        join.await
    }

    pub(super) fn is_busy(&self) -> bool {
        self.limiter.lock().is_busy()
    }
}

/// Ends a join's admission when it is dropped.
struct Admitted<'a>(&'a Mutex<JoinLimiter>);

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.0.lock().finish();
    }
}

fn overload_error(retry_after: Duration) -> DbError {
    let text = "This node is busy with other devices that are connecting. Try again in a moment.";
    Refusal::temporary(RefusalKind::Exhausted, text, retry_after).into()
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;
    use rockpool_directory::overload::JOINS_ADMITTED_MAX;
    use tonic::{Code, Status};

    use super::*;

    fn retry_after_ms(refused: Result<(), DbError>) -> u64 {
        let status = Status::from(refused.unwrap_err());
        assert_eq!(status.code(), Code::ResourceExhausted);
        status.metadata().get("retry-after-ms").unwrap().to_str().unwrap().parse().unwrap()
    }

    #[tokio::test]
    async fn full_node_refuses_at_once_and_waiting_joins_time_out() {
        let (gate, mut stalled) = (JoinGate::default(), Vec::new());
        for _ in 0..JOINS_ADMITTED_MAX {
            let mut join = Box::pin(tokio::task::unconstrained(gate.run(Time(0), pending::<Result<(), DbError>>())));
            assert!(join.as_mut().now_or_never().is_none());
            stalled.push(join);
        }
        assert_eq!(retry_after_ms(gate.run(Time(0), ready(Ok(()))).now_or_never().unwrap()), 250);
        assert!(retry_after_ms(stalled.pop().unwrap().await) >= 250);
        stalled.clear();
        gate.run(Time(0), ready(Ok(()))).await.unwrap();
    }
}
