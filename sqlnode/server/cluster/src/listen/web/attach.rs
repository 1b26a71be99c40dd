//! `Signalling.Attach` or `Relay.Pipe` over a WebSocket, because a browser cannot stream a request.
//!
//! ```text
//!   up     text "Bearer HEX"     binary request ...        text "end", or a close of 1000 or 1001: clean end
//!   down   text {"code":0,...}   binary response ...       text {"code":CODE,"message":"..."}, close
//! ```
//!
//! Only the framing changes: the socket becomes the body of an ordinary gRPC call. So backpressure applies in both
//! directions, and nothing is queued here.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::http::header;
use bytes::{Buf, Bytes, BytesMut};
use futures::stream::{self, SplitSink, SplitStream};
use futures::{SinkExt, StreamExt};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use rockpool_proto::limits::SIGNAL_BYTES_MAX;
use tonic::{Code, Status};

use crate::listen::client_connection::ClientConnection;

/// Maximum size of a message from the browser: the largest signal plus its envelope.
const MESSAGE_BYTES_MAX: usize = SIGNAL_BYTES_MAX + 1024;
/// Initial size of a WebSocket's buffers. It is small, since most sockets only ping.
const BUFFER_BYTES: usize = 4 * 1024;
/// Limit on a WebSocket's write buffer: enough for any one message, but not for unbounded pongs.
const UNSENT_BYTES_MAX: usize = 1024 * 1024;
/// Size of a gRPC message's prefix: a compression flag and the length.
const GRPC_PREFIX_BYTES: usize = 5;
/// How long the client has to receive the final status before the socket is closed.
const CLOSE_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// The receiving half of a browser's WebSocket, which the gRPC service reads for the duration of the call.
type SocketReader = Arc<Mutex<SplitStream<WebSocket>>>;
type SocketWriter = SplitSink<WebSocket, Message>;

/// Applies the message and buffer size limits to a WebSocket.
pub(super) fn with_limits(upgrade: WebSocketUpgrade) -> WebSocketUpgrade {
    upgrade
        .max_message_size(MESSAGE_BYTES_MAX)
        .max_frame_size(MESSAGE_BYTES_MAX)
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES)
        .max_write_buffer_size(UNSENT_BYTES_MAX)
}

/// Runs the call at `path` over a WebSocket, then sends its final status and closes the socket.
pub(super) async fn serve_socket(socket: WebSocket, path: &str, client: &Arc<ClientConnection>) {
    let (mut down, up) = socket.split();
    let up = Arc::new(Mutex::new(up));
    let ended = bridge_call(path, &up, &mut down, client).await;
    let (Ok(status) | Err(status)) = &ended;
    let part = async {
        let _ = down.send(status_message(status)).await;
        let _ = down.send(Message::Close(Some(CloseFrame { code: close_code::NORMAL, reason: "".into() }))).await;
        // Drain the socket: closing with unread data resets the connection, which may lose the status. Skip this for a
        // client that was aborted to free memory.
        if !matches!(&ended, Err(status) if status.code() == Code::ResourceExhausted) {
            let _ = client
                .receive_within_limits(MESSAGE_BYTES_MAX, async {
                    while let Some(Ok(_)) = next_socket_message(&up).await {}
                })
                .await;
        }
    };
    // Give up on the final status if the client is gone or not reading.
    let _ = tokio::time::timeout(CLOSE_GRACE_PERIOD, part).await;
}

/// Bridges the WebSocket to the gRPC call. Returns the service's final status, or an error if the transport
/// failed.
async fn bridge_call(
    path: &str,
    up: &SocketReader,
    down: &mut SocketWriter,
    client: &Arc<ClientConnection>,
) -> Result<Status, Status> {
    let no_token = || Status::unauthenticated("The first message has to be the text `Bearer` and an access token.");
    let Some(Ok(Message::Text(token))) =
        client.receive_within_limits(MESSAGE_BYTES_MAX, next_socket_message(up)).await?
    else {
        return Err(no_token());
    };
    let up = Arc::clone(up);
    let request = Request::post(path)
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::AUTHORIZATION, token.as_str())
        .body(Body::from_stream(stream::poll_fn(move |cx| poll_body(&up, cx)).fuse()))
        .map_err(|_| no_token())?;
    let answer = Arc::clone(client).answer_in_task(request).await;
    if let Some(refusal) = Status::from_header_map(answer.headers()) {
        return Ok(refusal);
    }
    down.send(status_message(&Status::ok(""))).await.map_err(stream_error)?;
    let (mut body, mut unsent) = (answer.into_body(), BytesMut::new());
    while let Some(frame) = body.frame().await.transpose().map_err(stream_error)? {
        if let Some(status) = frame.trailers_ref().and_then(Status::from_header_map) {
            return Ok(status);
        }
        unsent.extend_from_slice(&frame.into_data().unwrap_or_default());
        while let Some(message) = take_message(&mut unsent) {
            down.send(Message::Binary(message)).await.map_err(stream_error)?;
        }
    }
    Err(stream_error("the service gave no status"))
}

async fn next_socket_message(up: &SocketReader) -> Option<Result<Message, axum::Error>> {
    std::future::poll_fn(|cx| up.lock().poll_next_unpin(cx)).await
}

/// Polls the WebSocket for the next chunk of the gRPC request body. Only a clean close ends the body. Any other end is
/// an error, because a device whose stream broke keeps its seat in the pool's overlay for a while.
fn poll_body(up: &SocketReader, cx: &mut Context<'_>) -> Poll<Option<Result<Vec<u8>, Status>>> {
    loop {
        return Poll::Ready(match ready!(up.lock().poll_next_unpin(cx)) {
            Some(Ok(Message::Binary(message))) => {
                Some(Ok([&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()))
            }
            Some(Ok(Message::Ping(_) | Message::Pong(_))) => continue,
            Some(Ok(Message::Text(word))) if word.as_str() == "end" => None,
            Some(Ok(Message::Close(Some(CloseFrame { code: close_code::NORMAL | close_code::AWAY, .. })))) => None,
            Some(Ok(Message::Text(_))) => {
                Some(Err(Status::invalid_argument("The only text after the token is `end`.")))
            }
            Some(Ok(Message::Close(_))) | None => Some(Err(stream_error("it was not closed cleanly"))),
            Some(Err(error)) => Some(Err(stream_error(error))),
        });
    }
}

/// Removes and returns the first gRPC message from the buffer, once it is complete.
fn take_message(bytes: &mut BytesMut) -> Option<Bytes> {
    let ([_, length @ ..], rest) = bytes.split_first_chunk::<GRPC_PREFIX_BYTES>()?;
    let length = u32::from_be_bytes(*length) as usize;
    (rest.len() >= length).then(|| {
        bytes.advance(GRPC_PREFIX_BYTES);
        bytes.split_to(length).freeze()
    })
}

fn status_message(status: &Status) -> Message {
    Message::text(serde_json::json!({ "code": status.code() as i32, "message": status.message() }).to_string())
}

fn stream_error(why: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("The stream broke: {why}. Attach again."))
}
