//! The events of the main loop.

use std::path::PathBuf;

use serde_json::Value;
use tao::event_loop::EventLoopProxy;

use crate::error::{Error, Result};
use crate::instance::Activation;
use crate::link::Link;
use crate::supervisor;

pub(super) enum AppEvent {
    Activated(Activation),
    ShowWindow,
    HideWindow,
    Quit,
    ToggleAutostart,
    Supervisor(supervisor::Input),
    /// An update waits in the subscription's queue.
    PoolUpdate,
    PageStarted,
    PageLoaded,
    /// The text of an IPC request.
    Request(String),
    /// The result of the IPC request with this id.
    Reply(u64, Result<Value>),
    LinkClicked(Link),
    Dragging(bool),
    Dropped(Vec<PathBuf>),
    /// A failure to show above the page.
    Failed(Error),
    Timeout,
}

#[derive(Clone)]
pub(super) struct Events(pub EventLoopProxy<AppEvent>);

impl Events {
    /// Queues an event, which is dropped if the app is quitting.
    pub(super) fn send(&self, event: AppEvent) {
        let _ = self.0.send_event(event);
    }
}
