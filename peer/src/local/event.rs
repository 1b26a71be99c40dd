//! What a subscriber receives.

use super::call::{Call, Line};
use super::error::Error;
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

    /// Returns the new message, if the kind is `message`. This device's own messages arrive too.
    pub fn message(&self) -> Option<&Message> {
        self.message.as_ref()
    }

    /// Returns the whole event, as `rockpool open --json` prints it.
    pub fn json(&self) -> &Value {
        &self.json
    }
}

/// A subscription. The device never waits for a slow reader: it drops events, and says so in one of the kind `skipped`.
pub struct Events {
    call: Call,
    first: Option<Event>,
    closed: bool,
}

impl Events {
    /// Waits for the first event, which shows that the subscription is in place.
    pub(super) async fn start(call: Call) -> Result<Events, Error> {
        let mut events = Events { call, first: None, closed: false };
        events.first = events.next().await?;
        Ok(events)
    }

    /// Waits for the next event. Returns `None` after `closed`, and fails if the device ends without it. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Event>, Error> {
        if self.first.is_some() || self.closed {
            return Ok(self.first.take());
        }
        let Some(Line::Event(json)) = self.call.next().await? else { return Err(Error::disconnected()) };
        let event = Event::parse(json)?;
        self.closed = event.kind() == "closed";
        Ok(Some(event))
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Events").field("closed", &self.closed).finish_non_exhaustive()
    }
}
