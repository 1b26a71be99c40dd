//! Forwards one page's requests to the daemon, over a single connection to preserve their order.

use std::collections::HashMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use rockpool_device::pool::{Call, Caller, SendStatus};
use tokio::sync::{mpsc, oneshot};

use crate::api::{ApiError, ErrorCode, Event, Remedy, ReplyBody, ReplyLine, Request};
use crate::home::HomeFolder;
use crate::local_client::{self, LocalClient, ReplyReader, RequestWriter};

/// The interval for retrying to deliver an event to a page whose queue is full. The daemon's socket is not read
/// meanwhile, so the daemon counts the events that it skips.
const SLOW_READER_PAUSE: Duration = Duration::from_millis(10);

/// The requests in flight, by their id on the daemon's socket. Dropping a request's `oneshot::Sender` stops the watch
/// for its caller's abort.
type InFlight = Mutex<HashMap<u64, (Caller, oneshot::Sender<()>)>>;

/// Forwards requests until the channel closes, reconnecting whenever the daemon changes.
pub(super) async fn run(home: HomeFolder, mut calls: mpsc::Receiver<Call>) {
    while let Some(first) = calls.recv().await {
        let none = || ApiError::new(ErrorCode::Unavailable, "no pool is open");
        let mut local = match LocalClient::try_connect(&home).await.and_then(|local| local.ok_or_else(none)) {
            Ok(local) => local,
            Err(error) => {
                first.caller.answer(Err(error));
                continue;
            }
        };
        let is_outdated = predates_web_app(&mut local).await;
        let ((events, requests), waiting) = (local.split(), InFlight::default());
        let why = tokio::select! {
            // Poll request forwarding first, so that the first request is registered before a dead connection is
            // detected, and therefore gets an error.
            biased;
            () = forward_requests(requests, first, &mut calls, &waiting) => return,
            ended = forward_replies(events, &waiting, is_outdated) => ended.err().unwrap_or_else(local_client::disconnected_error),
        };
        waiting.into_inner().into_values().for_each(|(caller, _)| caller.answer(Err(why.clone())));
    }
}

/// Returns whether the daemon is too old to know all of the page's requests. The probe is a request that later daemons
/// never reject as invalid.
async fn predates_web_app(local: &mut LocalClient) -> bool {
    local.request_and_wait(Request::Preferred, drop).await.is_err_and(|error| error.code == ErrorCode::Invalid)
}

async fn forward_requests(
    mut requests: RequestWriter,
    first: Call,
    calls: &mut mpsc::Receiver<Call>,
    waiting: &InFlight,
) {
    let (mut next, mut watches) = (Some(first), FuturesUnordered::new());
    while let Some(Call { request, caller }) = next {
        let (id, (watching, answered)) = (requests.next_id(), oneshot::channel());
        waiting.lock().insert(id, (caller.clone(), watching));
        if let Err(error) = requests.send(request).await {
            waiting.lock().remove(&id);
            caller.answer(Err(error));
        }
        watches.push(async move {
            tokio::select! {
                () = caller.gone() => id,
                _ = answered => id,
            }
        });
        next = loop {
            tokio::select! {
                // Poll aborts first, so that an abort is sent before any request that the page made after it.
                biased;
                Some(id) = watches.next() => {
                    let is_aborted = waiting.lock().remove(&id).is_some();
                    if is_aborted {
                        requests.abort(id).await;
                    }
                }
                call = calls.recv() => break call,
            }
        };
    }
}

async fn forward_replies(mut events: ReplyReader, waiting: &InFlight, is_outdated: bool) -> Result<(), ApiError> {
    while let Some(ReplyLine { id, body }) = events.next().await? {
        let caller = match &body {
            ReplyBody::Ok(_) | ReplyBody::Error(_) | ReplyBody::Event(Event::Closed { .. }) => {
                waiting.lock().remove(&id).map(|(caller, _)| caller)
            }
            ReplyBody::Event(_) => waiting.lock().get(&id).map(|(caller, _)| caller.clone()),
        };
        let Some(caller) = caller else { continue };
        match body {
            ReplyBody::Ok(reply) => caller.answer(Ok(reply)),
            ReplyBody::Error(error) if is_outdated && error.code == ErrorCode::Invalid => {
                caller.answer(Err(error.with_cause("the request is not supported", Remedy::RestartDaemon)));
            }
            ReplyBody::Error(error) => caller.answer(Err(error)),
            ReplyBody::Event(event) => {
                while caller.event(event.clone()) == SendStatus::Full {
                    tokio::time::sleep(SLOW_READER_PAUSE).await;
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rockpool_device::pool::caller::QUEUED_MAX;
    use rockpool_os::local_socket::Listener;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;
    use crate::api::{Reply, RequestLine};

    /// Relays one request to a daemon that rejects it as invalid, and returns the error's remedy.
    async fn remedy_of_invalid_request(knows_probe: bool) -> Option<Remedy> {
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
        let listener = Listener::bind(home.socket_path()).unwrap();
        tokio::spawn(async move {
            let (reader, mut writer) = listener.accept().await.unwrap().into_split();
            let mut lines = BufReader::new(reader).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                let RequestLine { id, request } = serde_json::from_str(&line).unwrap();
                let body = match request {
                    Request::Preferred if knows_probe => ReplyBody::Ok(Reply::Preferred(Vec::new())),
                    _ => ReplyBody::Error(ApiError::new(ErrorCode::Invalid, "any text")),
                };
                let reply = serde_json::to_string(&ReplyLine { id, body }).unwrap() + "\n";
                writer.write_all(reply.as_bytes()).await.unwrap();
            }
        });
        let ((calls, to_relay), (sender, mut replies)) = (mpsc::channel(1), mpsc::channel(QUEUED_MAX));
        tokio::spawn(run(home, to_relay));
        assert!(calls.send(Call { request: Request::Map, caller: Caller::queue(sender) }).await.is_ok());
        let Some(ReplyBody::Error(error)) = replies.recv().await else { panic!("the request must fail") };
        error.remedy
    }

    #[tokio::test]
    async fn only_an_outdated_daemon_gets_the_restart_remedy() {
        assert_eq!(remedy_of_invalid_request(false).await, Some(Remedy::RestartDaemon));
        assert_eq!(remedy_of_invalid_request(true).await, None);
    }
}
