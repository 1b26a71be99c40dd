//! Limits on the calls of a connection without a node certificate, which is untrusted until a service has checked its
//! token.
//!
//! ```text
//!   request ── bytes charged to the UploadTracker ──> service ──> response ── must be read, or the connection is closed
//!      └────────────── must be answered in time ─────────┘
//! ```
//!
//! A long-lived stream, such as a device's signalling, counts as answered once its response headers are sent. From then
//! on its service decides how long it lasts.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use rockpool_database::database::{Refusal, RefusalKind};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::codegen::Service;

use crate::admission::{ConnectionSlot, ResponseGuard, Upload, UploadTracker};

/// Suggested delay before a client that was refused a connection tries this node again.
const FULL_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Path prefix of all gRPC calls for devices.
pub(super) const DEVICE_SERVICES_PREFIX: &str = "/rockpool.meta.v1.";
/// Path prefixes of the calls that succeed only with a token or a password, and so authenticate the connection.
const AUTHENTICATING_CALLS: [&str; 16] = [
    "Accounts/",
    "Checkup/",
    "Devices/",
    "Kept/",
    "Mailbox/",
    "Push/",
    "Ledgers/",
    "Pools/",
    "Relay/",
    "Signalling/",
    "Auth/Login",
    "Auth/Refresh",
    "Auth/WhoAmI",
    "Resync/RenewTicket",
    "Resync/ReturnCommits",
    "Resync/EndWait",
];

/// Timeouts for clients that are not nodes.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientTimeouts {
    /// Time allowed from connecting to the first call.
    pub(super) first_call: Duration,
    /// Time allowed from the start of a call to its response.
    pub(super) answer: Duration,
    /// Time allowed for the client to read more of a response.
    pub(super) reading: Duration,
}

impl Default for ClientTimeouts {
    fn default() -> ClientTimeouts {
        let seconds = Duration::from_secs;
        ClientTimeouts { first_call: seconds(15), answer: seconds(30), reading: seconds(30) }
    }
}

/// A connection from a client that is not a node, with its limits and timeouts.
pub(super) struct ClientConnection {
    router: Router,
    slot: Arc<ConnectionSlot>,
    uploads: Arc<UploadTracker>,
    unread: Arc<UnreadResponses>,
    timeouts: ClientTimeouts,
}

impl ClientConnection {
    pub(super) fn new(
        router: Router,
        slot: Arc<ConnectionSlot>,
        uploads: Arc<UploadTracker>,
        timeouts: ClientTimeouts,
    ) -> ClientConnection {
        ClientConnection { router, slot, uploads, unread: Arc::default(), timeouts }
    }

    /// Counts the connection as admitted when it makes a request, or returns UNAVAILABLE if the listener is full.
    pub(super) fn admit(&self) -> Result<(), Status> {
        self.slot.admit().map_err(|_| {
            let text = "This node has reached its connection limit. Try another node, or again soon.";
            Status::from(Refusal::temporary(RefusalKind::Unavailable, text, FULL_RETRY_DELAY))
        })
    }

    /// Serves one call under the connection's limits.
    pub(super) async fn serve_call(self: Arc<Self>, request: Request) -> Response {
        if let Err(full) = self.admit() {
            return error_response(full);
        }
        let call = request.uri().path().strip_prefix(DEVICE_SERVICES_PREFIX).unwrap_or_default();
        let authenticates = AUTHENTICATING_CALLS.iter().any(|beginning| call.starts_with(beginning));
        let upload = Arc::new(self.uploads.begin_request());
        let request = request
            .map(|body| Body::new(MeteredBody { body, prefix: GrpcPrefix::default(), upload: Arc::clone(&upload) }));
        let mut router = self.router.clone();
        let answer = self
            .with_deadline(&upload, router.call(request))
            .await
            .map_or_else(error_response, IntoResponse::into_response);
        upload.finish();
        // A successful call has `grpc-status` in its trailers, not its headers.
        if authenticates && answer.status().is_success() && !answer.headers().contains_key(Status::GRPC_STATUS) {
            self.slot.mark_authenticated();
        }
        self.with_read_timeout(answer)
    }

    /// Serves a call in its own task, as HTTP/2 does, so that no transaction stays open while the connection is
    /// throttled.
    pub(super) async fn answer_in_task(self: Arc<Self>, request: Request) -> Response {
        let cpu = Arc::clone(&self.slot.cpu);
        let task =
            AbortOnDropHandle::new(tokio::spawn(async move { cpu.run_charging_cpu(self.serve_call(request)).await }));
        task.await.unwrap_or_else(|_| error_response(Status::internal("This call failed inside the node. Try again.")))
    }

    /// Waits for a message of up to `bytes` that is not part of a call, under the same memory limit and timeout as a
    /// call.
    pub(super) async fn receive_within_limits<T>(
        &self,
        bytes: usize,
        message: impl Future<Output = T>,
    ) -> Result<T, Status> {
        let upload = self.uploads.begin_request();
        upload.charge_bytes(bytes);
        self.with_deadline(&upload, message).await
    }

    async fn with_deadline<T>(&self, upload: &Upload, work: impl Future<Output = T>) -> Result<T, Status> {
        tokio::select! {
            done = work => Ok(done),
            () = upload.wait_for_abort() => Err(Status::resource_exhausted(
                "This request was incomplete, and was aborted to free memory. Send it again.",
            )),
            () = tokio::time::sleep(self.timeouts.answer) => Err(Status::deadline_exceeded(
                "This call timed out. Send it again.",
            )),
        }
    }

    /// Wraps a response so that the connection is closed if the client stops reading it.
    pub(super) fn with_read_timeout(&self, answer: Response) -> Response {
        // A pending response protects its connection from eviction only if the client is authenticated, because anyone
        // can get responses and leave them unread.
        let guard = self.slot.cpu.is_authenticated().then(|| self.slot.begin_response());
        answer.map(|body| Body::new(TrackedResponse::new(body, Arc::clone(&self.unread), guard)))
    }

    /// Resolves, with the reason, when the connection should be closed for a timeout or an eviction.
    pub(super) async fn wait_for_close_reason(&self) -> &'static str {
        let silent = async {
            tokio::time::sleep(self.timeouts.first_call).await;
            if self.slot.is_pending() {
                return "it made no call";
            }
            loop {
                tokio::time::sleep(self.timeouts.reading / 2).await;
                if self.unread.is_overdue(self.timeouts.reading) {
                    return "it did not read its responses";
                }
            }
        };
        tokio::select! {
            why = silent => why,
            () = self.slot.wait_for_eviction() => "it was evicted",
        }
    }
}

fn error_response(status: Status) -> Response {
    status.into_http::<tonic::body::Body>().into_response()
}

/// Request body that counts its bytes against the memory limit as they arrive. The first message's announced length is
/// counted up front, because its buffer is allocated then.
struct MeteredBody {
    body: Body,
    prefix: GrpcPrefix,
    upload: Arc<Upload>,
}

/// Incremental parser for the prefix of a gRPC message: a compression flag and the length.
#[derive(Default)]
struct GrpcPrefix {
    bytes: [u8; 5],
    read: usize,
}

impl GrpcPrefix {
    /// Consumes bytes, and returns the announced length once, when they complete the prefix.
    fn consume_bytes(&mut self, data: &[u8]) -> Option<usize> {
        let missing = &mut self.bytes[self.read..];
        let new = missing.len().min(data.len());
        missing[..new].copy_from_slice(&data[..new]);
        self.read += new;
        let [_, length @ ..] = self.bytes;
        // Cap the length that counts against the memory limit: an oversized message is rejected without being buffered.
        let length = (u32::from_be_bytes(length) as usize).min(CLIENT_RPC_BYTES_MAX);
        (new > 0 && self.read == self.bytes.len()).then_some(length)
    }
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(Some(Ok(frame))) = &frame
            && let Some(data) = frame.data_ref()
        {
            let announced = self.prefix.consume_bytes(data).unwrap_or_default();
            self.upload.charge_bytes(data.len() + announced);
        }
        if frame.is_ready() && self.body.is_end_stream() {
            self.upload.finish();
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Tracks a connection's responses that the client has not read yet, and since when they have been waiting.
#[derive(Default)]
struct UnreadResponses {
    waiting: Mutex<(u64, BTreeMap<u64, Instant>)>,
}

impl UnreadResponses {
    fn is_overdue(&self, within: Duration) -> bool {
        self.waiting.lock().1.values().any(|since| since.elapsed() >= within)
    }
}

/// Response body that tracks whether the client is reading. HTTP/2 polls it only when the stream's flow control window
/// is open, regardless of other traffic on the connection.
struct TrackedResponse {
    body: Body,
    unread: Arc<UnreadResponses>,
    number: u64,
    _guard: Option<ResponseGuard>,
}

impl TrackedResponse {
    fn new(body: Body, unread: Arc<UnreadResponses>, guard: Option<ResponseGuard>) -> TrackedResponse {
        let number = {
            let mut waiting = unread.waiting.lock();
            waiting.0 += 1;
            waiting.0
        };
        let answer = TrackedResponse { body, unread, number, _guard: guard };
        answer.mark_waiting();
        answer
    }

    fn mark_waiting(&self) {
        self.unread.waiting.lock().1.insert(self.number, Instant::now());
    }

    fn clear_waiting(&self) {
        self.unread.waiting.lock().1.remove(&self.number);
    }
}

impl HttpBody for TrackedResponse {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        match frame {
            Poll::Ready(_) => self.mark_waiting(),
            Poll::Pending => self.clear_waiting(),
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TrackedResponse {
    fn drop(&mut self) {
        self.clear_waiting();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::{AdmissionControl, ConnectionLimits};
    use axum::body::to_bytes;
    use axum::routing::any;
    use futures::FutureExt;
    use futures::stream::{self, StreamExt};
    use std::convert::Infallible;
    use std::net::IpAddr;

    const SHORT_TIMEOUT: Duration = Duration::from_millis(50);
    const LONG_TIMEOUT: Duration = Duration::from_secs(3_600);

    /// Creates a client connection with two routes: one reads the whole request, and one sends a response that never
    /// ends.
    fn client(timeouts: ClientTimeouts, bytes_max: usize) -> Arc<ClientConnection> {
        let read = |body: Body| async { to_bytes(body, usize::MAX).await.map_err(|error| error.to_string()) };
        let live = || async { Body::from_stream(stream::pending::<Result<Bytes, Infallible>>()) };
        let router = Router::new().route("/read", any(read)).route("/live", any(live));
        let admission =
            AdmissionControl::new("test", ConnectionLimits { pending: 1, admitted: 1, admitted_per_address: 1 });
        let slot = Arc::new(admission.slot_for_test(IpAddr::from([10, 0, 0, 1])));
        Arc::new(ClientConnection::new(router, slot, UploadTracker::new(bytes_max, 0), timeouts))
    }

    fn send_request(client: &Arc<ClientConnection>, path: &str, body: Body) -> impl Future<Output = Response> + use<> {
        Arc::clone(client).serve_call(Request::builder().uri(path).body(body).unwrap())
    }

    /// Returns a request body that stalls after this many bytes.
    fn stalled_body(bytes: usize) -> Body {
        let begun = stream::iter([Ok::<_, Infallible>(Bytes::from(vec![0; bytes]))]);
        Body::from_stream(begun.chain(stream::pending()))
    }

    fn grpc_status_code(answer: &Response) -> Option<tonic::Code> {
        answer.headers().get("grpc-status").map(|code| tonic::Code::from_bytes(code.as_bytes()))
    }

    #[tokio::test]
    async fn connection_without_a_call_times_out() {
        let timeouts = ClientTimeouts { first_call: SHORT_TIMEOUT, answer: LONG_TIMEOUT, reading: LONG_TIMEOUT };
        assert_eq!(client(timeouts, 100).wait_for_close_reason().await, "it made no call");
        let asks = client(timeouts, 100);
        send_request(&asks, "/read", Body::empty()).await;
        assert!(!asks.slot.is_pending());
    }

    #[tokio::test]
    async fn stalled_request_gets_deadline_exceeded() {
        let client =
            client(ClientTimeouts { first_call: LONG_TIMEOUT, answer: SHORT_TIMEOUT, reading: LONG_TIMEOUT }, 100);
        let answer = send_request(&client, "/read", stalled_body(10)).await;
        assert_eq!(grpc_status_code(&answer), Some(tonic::Code::DeadlineExceeded));
        assert_eq!(grpc_status_code(&send_request(&client, "/read", Body::empty()).await), None);
    }

    #[tokio::test]
    async fn incomplete_request_is_aborted_to_free_memory() {
        let client =
            client(ClientTimeouts { first_call: LONG_TIMEOUT, answer: LONG_TIMEOUT, reading: LONG_TIMEOUT }, 100);
        let unfinished = tokio::spawn(send_request(&client, "/read", stalled_body(90)));
        // Once the stalled request counts against the memory limit, a second request exceeds that limit and aborts the
        // stalled one.
        while !unfinished.is_finished() {
            assert_eq!(grpc_status_code(&send_request(&client, "/read", Body::from(vec![0; 90])).await), None);
            tokio::task::yield_now().await;
        }
        assert_eq!(grpc_status_code(&unfinished.await.unwrap()), Some(tonic::Code::ResourceExhausted));
    }

    #[test]
    fn length_prefix_is_reported_once_across_chunks() {
        let mut prefix = GrpcPrefix::default();
        let read = [&[0][..], &[0, 0], &[], &[1, 4, 9], &[9; 9]].map(|data| prefix.consume_bytes(data));
        assert_eq!(read, [None, None, None, Some(260), None]);
        assert_eq!(GrpcPrefix::default().consume_bytes(&[0xff; 9]), Some(CLIENT_RPC_BYTES_MAX));
    }

    #[tokio::test]
    async fn unread_responses_close_connection_but_idle_streams_do_not() {
        let client =
            client(ClientTimeouts { first_call: SHORT_TIMEOUT, answer: LONG_TIMEOUT, reading: SHORT_TIMEOUT }, 100);
        let mut quiet = send_request(&client, "/live", Body::empty()).await.into_body().into_data_stream();
        assert!(quiet.next().now_or_never().is_none());
        assert!(!client.unread.is_overdue(Duration::ZERO), "nothing waits for its reader");
        let _not_taken = send_request(&client, "/read", Body::from("something")).await;
        assert_eq!(client.wait_for_close_reason().await, "it did not read its responses");
    }
}
