//! What a subscriber receives.

use super::call::{Call, Line};
use super::error::{Error, ErrorKind};
use serde::Deserialize;
use serde_json::Value;
use std::fmt;

/// A message of the pool.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[non_exhaustive]
pub struct Message {
    /// The id, which is the same on every device.
    pub id: String,
    pub text: String,
    /// The author's display name, which need not be unique. Use `device_id` to decide whom to obey.
    pub author: String,
    /// The id of the author's device, in hex.
    pub device_id: String,
    /// Whether this device wrote the message.
    pub this_device: bool,
    /// When it was written, in milliseconds since 1970 UTC.
    pub at_ms: u64,
    /// The recipient of a private message: `LOGIN` or `LOGIN/DEVICE`.
    pub whispered_to: Option<String>,
    /// Whether the text mentions this device's account.
    #[serde(default)]
    pub mentions_me: bool,
}

/// Something that happened in the pool. Ignore the kinds that you do not know.
#[derive(Clone, Debug)]
pub struct Event {
    json: Value,
    message: Option<Message>,
}

impl Event {
    fn parse(json: Value) -> Result<Event, Error> {
        let message = (json["event"] == "message").then(|| Message::deserialize(&json));
        Ok(Event { message: message.transpose().map_err(Error::unexpected)?, json })
    }

    /// Returns the event's name in the local API, such as `message`, `offer` or `closed`.
    pub fn kind(&self) -> &str {
        self.json["event"].as_str().unwrap_or_default()
    }

    /// Returns the message, if the kind is `message`. It may be this device's own, or an old one that the device lacked.
    pub fn message(&self) -> Option<&Message> {
        self.message.as_ref()
    }

    /// Returns the whole event, as `rockpool open --json` prints it.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// Returns why the pool was closed, unless that was on request.
    fn failure(&self) -> Option<Error> {
        let kind = match self.json["reason"].as_str() {
            Some("asked") => return None,
            Some("disk") => ErrorKind::Disk,
            _ => ErrorKind::Denied,
        };
        Some(Error::new(kind, self.json["text"].as_str().unwrap_or("the pool was closed")))
    }
}

/// A subscription. The device never waits for a slow reader: it drops events, and says so in one of the kind `skipped`.
pub struct Events {
    call: Call,
    first: Option<Event>,
    closed: Option<Event>,
}

impl Events {
    /// Waits for the first event, which shows that the subscription is in place.
    pub(super) async fn start(call: Call) -> Result<Events, Error> {
        let mut events = Events { call, first: None, closed: None };
        events.first = events.next().await?;
        Ok(events)
    }

    /// Waits for the next event. Cancel-safe.
    ///
    /// Returns `None` after the pool was closed on request. Fails after any other end, and if the device has ended with
    /// events still queued for this reader.
    pub async fn next(&mut self) -> Result<Option<Event>, Error> {
        if self.first.is_some() {
            return Ok(self.first.take());
        }
        if let Some(closed) = &self.closed {
            return closed.failure().map_or(Ok(None), Err);
        }
        let Some(Line::Event(json)) = self.call.next().await? else { return Err(Error::disconnected()) };
        let event = Event::parse(json)?;
        self.closed = (event.kind() == "closed").then(|| event.clone());
        Ok(Some(event))
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Events").field("closed", &self.closed).finish_non_exhaustive()
    }
}
