//! The client of the daemon's local socket API.

use crate::api::queries::{Answer, Query};
use crate::api::{
    ApiError, ControlLine, ErrorCode, Event, LINE_BYTES_MAX, Remedy, Reply, ReplyBody, ReplyLine, Request, RequestLine,
    StatusView,
};
use crate::home::HomeFolder;
use rockpool_os::local_socket::{ReadHalf, Stream, WriteHalf};
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// How long to wait for a background daemon to open its pool, or for another to release the home folder.
pub(crate) const DAEMON_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const DAEMON_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// A request about the store, which the daemon has locked. Only this program's own commands send it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum StoreRequest {
    /// Copies one pool, or all, into the empty file at [`HomeFolder::snapshot_path`], and unlinks that file.
    SnapshotStore { number: u32, pool: Option<[u8; 16]> },
    /// Deletes the rows of a pool that is not open.
    ErasePool { pool: [u8; 16] },
}

/// A request or a reply with its id.
#[derive(Serialize, Deserialize)]
pub(crate) struct Line<T> {
    pub(crate) id: u64,
    #[serde(flatten)]
    pub(crate) content: T,
}

/// The reply to a query.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Ok(Answer),
    Error(ApiError),
}

fn explain_earlier_version(error: ApiError) -> ApiError {
    match error.remedy {
        Some(Remedy::RestartDaemon) => ApiError::new(ErrorCode::Unavailable, EARLIER_VERSION),
        _ => error,
    }
}

const EARLIER_VERSION: &str = "an earlier version has a pool open. Run: rockpool close";

/// Returns `None` if the daemon is too old for the request.
pub(crate) fn unless_earlier_version<T>(result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match result {
        Err(error) if error.message == EARLIER_VERSION => Ok(None),
        other => other.map(Some),
    }
}

/// A connection to the daemon, for sequential requests.
pub(crate) struct LocalClient {
    events: ReplyReader,
    requests: RequestWriter,
}

impl LocalClient {
    /// Connects to the daemon, or fails because no pool is open.
    pub(crate) async fn connect(home: &HomeFolder) -> Result<LocalClient, ApiError> {
        Self::try_connect(home).await?.ok_or_else(|| {
            ApiError::new(ErrorCode::Unavailable, "no pool is open on this device")
                .with_remedy(Remedy::OpenPool, ". Run: rockpool open POOL   (with --detach to keep this terminal)")
        })
    }

    /// Connects to the daemon; returns `None` if no pool is open.
    pub(crate) async fn try_connect(home: &HomeFolder) -> Result<Option<LocalClient>, ApiError> {
        match Stream::connect(&home.socket_path()).await {
            // Check which user serves the socket: a long home path puts the socket in the shared temporary folder.
            Ok(stream) if !stream.is_trusted() => Err(ApiError::new(
                ErrorCode::Denied,
                format!("{} belongs to another user; refusing to use it", home.socket_path().display()),
            )),
            Ok(stream) => {
                let (reader, writer) = stream.into_split();
                let events = ReplyReader { reader: BufReader::new(reader), line: Vec::new() };
                Ok(Some(LocalClient { events, requests: RequestWriter { writer, next_id: 1 } }))
            }
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => Ok(None),
            Err(error) => Err(ApiError::new(
                ErrorCode::Internal,
                format!("cannot connect to {}: {error}", home.socket_path().display()),
            )),
        }
    }

    /// Sends a request and waits for its reply, passing intermediate events to `on_event`.
    pub(crate) async fn request_and_wait(
        &mut self,
        request: Request,
        on_event: impl FnMut(Event),
    ) -> Result<Reply, ApiError> {
        self.requests.send(request).await?;
        self.wait_for_reply(on_event).await
    }

    pub(crate) async fn request_store(&mut self, request: StoreRequest) -> Result<(), ApiError> {
        self.requests.send_line(|id| Line { id, content: request }).await?;
        self.wait_for_reply(drop).await.map(drop).map_err(explain_earlier_version)
    }

    pub(crate) async fn query(&mut self, query: &Query) -> Result<Answer, ApiError> {
        self.requests.send_line(|id| Line { id, content: query }).await?;
        let line = self.events.next_line().await?.ok_or_else(disconnected_error)?;
        match serde_json::from_slice(&line).map_err(|error| unexpected_reply_error(&error.to_string()))? {
            Line { content: Outcome::Ok(answer), .. } => Ok(answer),
            Line { content: Outcome::Error(error), .. } => Err(explain_earlier_version(error)),
        }
    }

    async fn wait_for_reply(&mut self, mut on_event: impl FnMut(Event)) -> Result<Reply, ApiError> {
        loop {
            match self.events.next().await?.map(|line| line.body) {
                Some(ReplyBody::Event(event)) => on_event(event),
                Some(ReplyBody::Ok(reply)) => return Ok(reply),
                Some(ReplyBody::Error(error)) => return Err(error),
                None => return Err(disconnected_error()),
            }
        }
    }

    /// Splits the connection for concurrent reading and writing.
    pub(crate) fn split(self) -> (ReplyReader, RequestWriter) {
        (self.events, self.requests)
    }
}

/// The read half of a daemon connection.
pub(crate) struct ReplyReader {
    reader: BufReader<ReadHalf>,
    /// The partially received next line.
    line: Vec<u8>,
}

impl ReplyReader {
    /// Returns the next reply line, or `None` once the daemon disconnects. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Option<ReplyLine>, ApiError> {
        let line = self.next_line().await?;
        line.map(|line| ReplyLine::parse(&line)).transpose().map_err(|error| unexpected_reply_error(&error.to_string()))
    }

    async fn next_line(&mut self) -> Result<Option<Vec<u8>>, ApiError> {
        let left = (LINE_BYTES_MAX + 1).saturating_sub(self.line.len());
        match (&mut self.reader).take(left as u64).read_until(b'\n', &mut self.line).await {
            Ok(_) if self.line.last() == Some(&b'\n') => {}
            Ok(_) if self.line.len() > LINE_BYTES_MAX => return Err(unexpected_reply_error("an overlong line")),
            Ok(_) | Err(_) => return Ok(None),
        }
        Ok(Some(std::mem::take(&mut self.line)))
    }
}

fn unexpected_reply_error(what: &str) -> ApiError {
    ApiError::new(
        ErrorCode::Internal,
        format!("the open pool's process answered something unexpected ({what}). Is it of another version?"),
    )
}

/// The write half of a daemon connection.
pub(crate) struct RequestWriter {
    writer: WriteHalf,
    next_id: u64,
}

impl RequestWriter {
    /// Returns the id that the next request will get.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id
    }

    /// Aborts a request. Write errors are ignored, since the request ends with the daemon anyway.
    pub(crate) async fn abort(&mut self, id: u64) {
        let line = serde_json::to_string(&ControlLine::Abort { id }).expect("an id always serializes") + "\n";
        let _ = self.writer.write_all(line.as_bytes()).await;
    }

    /// Sends a request and returns the id that its replies will carry.
    pub(crate) async fn send(&mut self, request: Request) -> Result<u64, ApiError> {
        self.send_line(|id| RequestLine { id, request }).await
    }

    async fn send_line<T: Serialize>(&mut self, line: impl FnOnce(u64) -> T) -> Result<u64, ApiError> {
        let id = self.next_id;
        self.next_id += 1;
        // Serialization fails for paths that are not UTF-8.
        let mut text = serde_json::to_string(&line(id))
            .map_err(|error| ApiError::new(ErrorCode::Invalid, format!("cannot encode the request: {error}")))?;
        text.push('\n');
        if text.len() > LINE_BYTES_MAX {
            let text = format!("this is more than {LINE_BYTES_MAX} bytes: ask for it in parts");
            return Err(ApiError::new(ErrorCode::Limit, text));
        }
        self.writer.write_all(text.as_bytes()).await.map_err(|_| disconnected_error())?;
        Ok(id)
    }
}

/// Returns the error for a daemon that has disconnected.
pub(crate) fn disconnected_error() -> ApiError {
    ApiError::new(ErrorCode::Unavailable, "the process that had the pool open has ended")
}

/// Asks the running daemon, if any, to reload the home folder's files. An unresponsive one reads them at its next
/// start.
pub(crate) async fn request_daemon_reload(home: &HomeFolder) {
    if let Ok(Some(mut local)) = LocalClient::try_connect(home).await {
        let _ = tokio::time::timeout(Duration::from_secs(5), local.request_and_wait(Request::Reload, drop)).await;
    }
}

/// Closes a daemon that has another pool open. If it has this pool open, returns its status instead.
pub(crate) async fn close_other_pool(
    home: &HomeFolder,
    pool_id: &str,
    leaving: impl Fn(&str),
) -> Result<Option<StatusView>, ApiError> {
    let deadline = Instant::now() + DAEMON_WAIT_TIMEOUT;
    loop {
        if let Some(mut local) = LocalClient::try_connect(home).await? {
            match local.request_and_wait(Request::Status, drop).await {
                Ok(Reply::Status(status)) if status.pool_id == pool_id => return Ok(Some(status)),
                Ok(Reply::Status(status)) => {
                    leaving(&status.pool);
                    match local.request_and_wait(Request::Close, drop).await {
                        Err(error) if error.code != ErrorCode::Unavailable => return Err(error),
                        // It has closed the pool, or had begun to end since it answered.
                        _ => {}
                    }
                }
                // The daemon is shutting down.
                _ => {}
            }
        } else {
            match home.lock_daemon() {
                Ok(_) => return Ok(None),
                // A daemon holds the home folder's lock but has no socket, so it is starting or stopping. If that lasts
                // until the deadline, return the lock error, which names the daemon's pid.
                Err(error) if Instant::now() >= deadline => return Err(error),
                Err(_) => {}
            }
        }
        if Instant::now() >= deadline {
            let text = "the process with the other pool does not end. Stop it, then try again";
            return Err(ApiError::new(ErrorCode::Unavailable, text));
        }
        tokio::time::sleep(DAEMON_POLL_INTERVAL).await;
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::UnixStream;

    #[tokio::test]
    async fn reading_a_partial_line_is_cancel_safe() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let (reader, _writer) = ours.into_split();
        let mut events = ReplyReader { reader: BufReader::new(reader), line: Vec::new() };
        let text = "x".repeat(100_000);
        let line = format!("{{\"id\":1,\"event\":{{\"event\":\"warning\",\"text\":\"{text}\"}}}}\n");
        let (first, second) = line.split_at(40_000);
        theirs.write_all(first.as_bytes()).await.unwrap();
        tokio::select! {
            biased;
            line = events.next() => panic!("half a line was taken for a whole one: {line:?}"),
            () = tokio::task::yield_now() => {}
        }
        theirs.write_all(second.as_bytes()).await.unwrap();
        let line = events.next().await.unwrap().unwrap();
        assert!(matches!(line.body, ReplyBody::Event(Event::Warning { text: found }) if found == text));
        drop(theirs);
        assert!(events.next().await.unwrap().is_none());
    }

    #[tokio::test]
    async fn rejects_a_request_with_a_non_utf8_path() {
        use std::os::unix::ffi::OsStrExt;
        let paths = vec![std::ffi::OsStr::from_bytes(b"/caf\xe9").into()];
        let (ours, _theirs) = UnixStream::pair().unwrap();
        let mut requests = RequestWriter { writer: ours.into_split().1, next_id: 1 };
        let error = requests.send(Request::Send { paths, portable: false }).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::Invalid, "{error}");
    }
}
