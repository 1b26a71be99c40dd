//! What tests ask about the world.

use rockpool_proto::DeviceId;

use super::{Node, World};
use crate::*;

impl World {
    /// Describes all devices' links, for failure messages.
    pub(crate) fn describe_links(&self) -> String {
        let links = |node: &Node| format!("{}: {:?}\n", node.id, node.peer.as_ref().map(Peer::debug_summary));
        self.nodes.iter().map(links).collect()
    }

    /// Describes a device's downloads, for failure messages.
    pub(crate) fn describe_downloads(&self, node: usize) -> String {
        let progress = self.nodes[node].events.iter().rev().filter(|event| {
            !matches!(event, Event::Entry(_) | Event::DownloadProgress { .. } | Event::DeviceJoined { .. })
        });
        let lately: Vec<_> = progress.take(12).collect();
        format!("lately {lately:?}; {}", self.peer(node).debug_summary())
    }

    /// Returns `node`'s end of its connection to `device`.
    pub(crate) fn connection(&self, node: usize, device: DeviceId, purpose: Purpose) -> Option<ConnectionId> {
        let mut ends = self.channels.keys().filter(|(owner, _)| *owner == node).map(|(_, connection)| *connection);
        ends.find(|connection| connection.device == device && connection.purpose == purpose)
    }

    /// Returns `node`'s ends of its connections for file data, with the Bulk connection first.
    pub(crate) fn file_connections(&self, node: usize) -> Vec<ConnectionId> {
        let ends = self.channels.keys().filter(|(owner, it)| *owner == node && it.purpose == Purpose::Bulk);
        ends.map(|(_, connection)| *connection).collect()
    }

    pub(crate) fn all_linked(&self) -> bool {
        let running = self.running_nodes();
        running.iter().all(|node| self.peer(*node).linked().count() == running.len() - 1)
    }

    /// Returns the texts that a device shows, in order.
    pub(crate) fn visible_texts(&self, node: usize) -> Vec<String> {
        let entries = self.peer(node).history(None, usize::MAX).into_iter();
        entries
            .filter_map(|entry| match &entry.body {
                Body::Text(text) => Some(text.text.clone()),
                _ => None,
            })
            .collect()
    }

    pub(crate) fn warnings(&self, node: usize) -> Vec<&Warning> {
        let events = self.nodes[node].events.iter();
        events
            .filter_map(|event| match event {
                Event::Warning(warning) => Some(warning),
                _ => None,
            })
            .collect()
    }

    pub(crate) fn is_download_complete(&self, node: usize, download: DownloadId) -> bool {
        self.nodes[node].downloads.get(&download).is_some_and(|landing| landing.complete)
    }
}
