//! The callers of a broadcast: the one who feeds it, and those who listen.

use super::caller::{Caller, Said};
use crate::api::{ApiError, ErrorCode, Event, Reply};

/// Beyond, the oldest makes room: that a socket's reader has gone shows only when something is written to it.
const LISTENERS_MAX: usize = 16;
/// Lines that may wait for a listener before pictures are left out for it, and before sound is.
const PICTURE_BACKLOG_MAX: usize = 32;
const SOUND_BACKLOG_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Stage {
    /// Waits for the end of this device's broadcast.
    pub(super) speaker: Option<Caller>,
    listeners: Vec<Caller>,
    /// What a new listener is told first: the start, and the last picture.
    so_far: Vec<Event>,
}

impl Stage {
    pub(super) fn admit(&mut self, listener: Caller) {
        self.listeners.retain(|it| !it.is_gone());
        if self.listeners.len() == LISTENERS_MAX {
            let text = format!("{LISTENERS_MAX} others have begun to listen on this device since");
            self.listeners.remove(0).answer(Err(ApiError::new(ErrorCode::Limit, text)));
        }
        for event in &self.so_far {
            listener.event(event.clone());
        }
        self.listeners.push(listener);
    }

    /// Tells listeners of another device's broadcast.
    pub(super) fn play(&mut self, event: &Event) {
        let backlog_max = match event {
            Event::LiveFrame { frame, .. } if frame.picture => {
                self.so_far.truncate(1);
                self.so_far.push(event.clone());
                PICTURE_BACKLOG_MAX
            }
            Event::LiveFrame { .. } => SOUND_BACKLOG_MAX,
            _ => {
                self.so_far = Vec::from_iter(matches!(event, Event::LiveStarted(_)).then(|| event.clone()));
                usize::MAX
            }
        };
        self.listeners.retain(|it| it.backlog() > backlog_max || it.event(event.clone()) != Said::Gone);
    }

    pub(super) fn dismiss(&mut self) {
        self.listeners.drain(..).for_each(|listener| listener.answer(Ok(Reply::Done)));
    }
}
