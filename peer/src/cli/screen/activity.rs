//! What the chat shows of the others' activity, and what it reports of the user's: reading and typing.

use crate::api::{DeviceView, Request};
use crate::cli::print::sanitize_line;

#[derive(Default)]
pub(super) struct Activity {
    pub typists: Vec<DeviceView>,
    /// The number of messages that only this device has.
    pub undelivered: usize,
    /// The last message reported as read, and the number of messages that were loaded then.
    read: Option<(String, usize)>,
    /// The tick at which typing was last reported, unless its end has been since.
    typed_at: Option<u64>,
}

impl Activity {
    /// Returns the request that marks the conversation as read, if it has changed since the last one.
    pub(super) fn read_up_to(&mut self, newest: &str, loaded: usize) -> Option<Request> {
        let read = Some((newest.to_owned(), loaded));
        (std::mem::replace(&mut self.read, read) != self.read).then(|| Request::MarkRead { message: newest.to_owned() })
    }

    /// Returns the request that reports a change of the input line, at most one for each tick of typing.
    pub(super) fn typed(&mut self, is_message: bool, tick: u64) -> Option<Request> {
        let typed_at = is_message.then_some(tick);
        (std::mem::replace(&mut self.typed_at, typed_at) != typed_at).then_some(Request::Typing { active: is_message })
    }

    pub(super) fn typing_text(&self) -> Option<String> {
        let mut names = Vec::from_iter(self.typists.iter().map(|device| sanitize_line(&device.author)));
        names.sort();
        names.dedup();
        match &names[..] {
            [] => None,
            [one] => Some(format!("{one} is typing")),
            [one, other] => Some(format!("{one} and {other} are typing")),
            many => Some(format!("{} people are typing", many.len())),
        }
    }
}
