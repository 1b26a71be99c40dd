//! `Signalling.Attach` over a WebSocket, because a browser can't stream a request.
//!
//! ```text
//!   up     text "Bearer HEX"     binary ToCluster ...      text "end", or a close of 1000 or 1001: goodbye
//!   down   text {"code":0,...}   binary FromCluster ...    text {"code":CODE,"message":"..."}, close
//! ```
//!
//! Only the framing is changed: the socket becomes the body of an ordinary call. So it is read when the service reads, and the
//! service is read when the socket has room; nothing queues here.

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

use crate::listen::guest::Guest;

/// Bytes in a message up: the largest signal, and what is around it.
const MESSAGE_BYTES_MAX: usize = SIGNAL_BYTES_MAX + 1024;
/// Bytes that a socket's buffers begin with. Most sockets only ping.
const BUFFER_BYTES: usize = 4 * 1024;
/// Bytes that may wait to be sent: any one message, and no endless row of pongs.
const UNSENT_BYTES_MAX: usize = 1024 * 1024;
/// Bytes in front of a gRPC message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;
/// How long the other side has to take the last word.
const LINGER: Duration = Duration::from_secs(5);

/// The service reads it for as long as the call lasts.
type Up = Arc<Mutex<SplitStream<WebSocket>>>;
type Down = SplitSink<WebSocket, Message>;

/// Sets the bounds of a socket.
pub(super) fn bounded(upgrade: WebSocketUpgrade) -> WebSocketUpgrade {
    upgrade
        .max_message_size(MESSAGE_BYTES_MAX)
        .max_frame_size(MESSAGE_BYTES_MAX)
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES)
        .max_write_buffer_size(UNSENT_BYTES_MAX)
}

/// Carries the one call of a socket, and says how it ended.
pub(super) async fn carry(socket: WebSocket, guest: &Arc<Guest>) {
    let (mut down, up) = socket.split();
    let up = Arc::new(Mutex::new(up));
    let ended = call(&up, &mut down, guest).await;
    let (Ok(status) | Err(status)) = &ended;
    let part = async {
        let _ = down.send(text(status)).await;
        let _ = down.send(Message::Close(Some(CloseFrame { code: close_code::NORMAL, reason: "".into() }))).await;
        // To close with something unread resets the connection, and the status may be lost with it. But who had to give up
        // memory does not get it back for this.
        if !matches!(&ended, Err(status) if status.code() == Code::ResourceExhausted) {
            let _ = guest.hear(MESSAGE_BYTES_MAX, async { while let Some(Ok(_)) = next(&up).await {} }).await;
        }
    };
    // Who is gone, or does not listen, needs no last word.
    let _ = tokio::time::timeout(LINGER, part).await;
}

/// The service's status, or as an error that of the way there.
async fn call(up: &Up, down: &mut Down, guest: &Arc<Guest>) -> Result<Status, Status> {
    let no_token = || Status::unauthenticated("The first message has to be the text `Bearer` and an access token.");
    let Some(Ok(Message::Text(token))) = guest.hear(MESSAGE_BYTES_MAX, next(up)).await? else { return Err(no_token()) };
    let up = Arc::clone(up);
    let request = Request::post("/rockpool.meta.v1.Signalling/Attach")
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::AUTHORIZATION, token.as_str())
        .body(Body::from_stream(stream::poll_fn(move |cx| poll_body(&up, cx)).fuse()))
        .map_err(|_| no_token())?;
    let answer = Arc::clone(guest).answer_apart(request).await;
    if let Some(refusal) = Status::from_header_map(answer.headers()) {
        return Ok(refusal);
    }
    down.send(text(&Status::ok(""))).await.map_err(broken)?;
    let (mut body, mut unsent) = (answer.into_body(), BytesMut::new());
    while let Some(frame) = body.frame().await.transpose().map_err(broken)? {
        if let Some(status) = frame.trailers_ref().and_then(Status::from_header_map) {
            return Ok(status);
        }
        unsent.extend_from_slice(&frame.into_data().unwrap_or_default());
        while let Some(message) = take_message(&mut unsent) {
            down.send(Message::Binary(message)).await.map_err(broken)?;
        }
    }
    Err(broken("the service gave no status"))
}

async fn next(up: &Up) -> Option<Result<Message, axum::Error>> {
    std::future::poll_fn(|cx| up.lock().poll_next_unpin(cx)).await
}

/// The next piece of the call's body. Only a goodbye is its end: a device whose stream broke keeps its place for a while.
fn poll_body(up: &Up, cx: &mut Context<'_>) -> Poll<Option<Result<Vec<u8>, Status>>> {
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
            Some(Ok(Message::Close(_))) | None => Some(Err(broken("it was closed without a goodbye"))),
            Some(Err(error)) => Some(Err(broken(error))),
        });
    }
}

/// The first gRPC message, once it is whole.
fn take_message(bytes: &mut BytesMut) -> Option<Bytes> {
    let ([_, length @ ..], rest) = bytes.split_first_chunk::<PREFIX_BYTES>()?;
    let length = u32::from_be_bytes(*length) as usize;
    (rest.len() >= length).then(|| {
        bytes.advance(PREFIX_BYTES);
        bytes.split_to(length).freeze()
    })
}

fn text(status: &Status) -> Message {
    Message::text(serde_json::json!({ "code": status.code() as i32, "message": status.message() }).to_string())
}

fn broken(why: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("The stream broke: {why}. Attach again."))
}
