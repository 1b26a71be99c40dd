//! A client for programs, such as bots, that use the pool that `rockpool open` has open on this machine.
//!
//! It speaks the [local API](crate::api) as JSON and accepts unknown keys and events, so it also works with a later
//! `rockpool`. It needs a Tokio runtime. `examples/bot.rs` is a whole program.

mod call;
mod error;
mod event;

pub use error::{Error, ErrorKind};
pub use event::{Event, Events, Message};

use crate::home::{HomeFolder, default_root};
use call::{Call, Line};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// A handle to a running device.
///
/// Each call has a connection of its own, so calls may run concurrently, and work again once a pool is reopened.
/// Dropping a call's future abandons the request, which may already have taken effect.
#[derive(Clone, Debug)]
pub struct Client {
    socket: PathBuf,
}

impl Client {
    /// Connects to the device in the folder `home`; by default `$ROCKPOOL_HOME`, or else `~/.rockpool`.
    ///
    /// Fails with [`ErrorKind::Unavailable`] if it has no pool open, and with [`ErrorKind::NotFound`] if the folder is
    /// missing.
    pub async fn connect(home: Option<&Path>) -> Result<Client, Error> {
        let home = home.map_or_else(default_root, |home| Ok(home.to_owned())).map_err(Error::convert)?;
        if matches!(home.try_exists(), Ok(false)) {
            return Err(Error::new(ErrorKind::NotFound, format!("there is no home folder {}", home.display())));
        }
        let client = Client { socket: HomeFolder::open(Some(&home)).map_err(Error::convert)?.socket_path() };
        client.request(json!({"kind": "status"})).await?;
        Ok(client)
    }

    /// Sends a message to the pool, and returns once it is on this device's disk.
    pub async fn say(&self, text: &str) -> Result<Message, Error> {
        self.post(json!({"kind": "say", "text": text})).await
    }

    /// Sends a private message to `LOGIN` or `LOGIN/DEVICE`.
    pub async fn whisper(&self, to: &str, text: &str) -> Result<Message, Error> {
        self.post(json!({"kind": "whisper", "to": to, "text": text})).await
    }

    /// Replies to a message. A reply to a whisper is a whisper.
    pub async fn reply(&self, to: &Message, text: &str) -> Result<Message, Error> {
        self.post(json!({"kind": "reply", "message": to.id, "text": text})).await
    }

    /// Subscribes to the pool's events. The first is `opened`, and all that happen after this returns follow it.
    pub async fn subscribe(&self) -> Result<Events, Error> {
        Events::start(Call::start(&self.socket, json!({"kind": "subscribe"})).await?).await
    }

    /// Sends any request of the local API, without its `id`, and returns the value of `ok`. Progress events are skipped.
    pub async fn request(&self, request: Value) -> Result<Value, Error> {
        let mut call = Call::start(&self.socket, request).await?;
        loop {
            if let Line::Reply(reply) = call.next().await?.ok_or_else(Error::disconnected)? {
                return Ok(reply);
            }
        }
    }

    async fn post(&self, request: Value) -> Result<Message, Error> {
        Message::deserialize(&self.request(request).await?["message"]).map_err(Error::unexpected)
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    /// A client whose one request is answered with `lines`.
    fn answered_with(lines: String) -> Client {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        tokio::spawn(async move {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            stream.read_line(&mut String::new()).await.unwrap();
            let _ = stream.write_all(lines.as_bytes()).await;
            drop(folder);
        });
        Client { socket }
    }

    #[tokio::test]
    async fn accepts_the_events_and_error_codes_of_a_later_release() {
        let event = json!({"id": 1, "event": {"event": "tide", "height": 3}, "more": true});
        let error = json!({"id": 1, "error": {"code": "flooded", "message": "too wet", "depth": 2}});
        let mut events = answered_with(format!("{event}\n{error}\n")).subscribe().await.unwrap();
        let event = events.next().await.unwrap().unwrap();
        assert_eq!((event.kind(), &event.json()["height"]), ("tide", &json!(3)));
        let error = events.next().await.unwrap_err();
        assert_eq!((error.kind(), error.to_string().as_str()), (ErrorKind::Other, "too wet"));
    }

    #[tokio::test]
    async fn a_pool_that_closes_unasked_is_an_error() {
        for (reason, expected) in
            [("asked", None), ("revoked", Some(ErrorKind::Denied)), ("disk", Some(ErrorKind::Disk))]
        {
            let closed = json!({"event": {"event": "closed", "reason": reason, "text": "why"}});
            let mut events = answered_with(format!("{closed}\n")).subscribe().await.unwrap();
            assert_eq!(events.next().await.unwrap().unwrap().kind(), "closed");
            assert_eq!(events.next().await.err().map(|error| error.kind()), expected);
        }
    }

    #[tokio::test]
    async fn refuses_answers_that_are_cut_short_malformed_or_too_long() {
        let long = format!("{}\n", json!({"ok": "x".repeat(crate::api::LINE_BYTES_MAX)}));
        for (answer, kind) in
            [("{\"ok\":", ErrorKind::Unavailable), ("{}\n", ErrorKind::Other), (&long, ErrorKind::Other)]
        {
            assert_eq!(answered_with(answer.into()).request(json!({})).await.unwrap_err().kind(), kind);
        }
    }
}
