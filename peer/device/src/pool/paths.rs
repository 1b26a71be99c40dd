//! Tracks each connection's network route and traffic counters.

use std::collections::BTreeMap;

use rockpool_peer_core::{ConnectionId, Input, LinkCommand, Peer, Purpose};

use super::view;
use crate::api::{Event, OwnLink, PathView};

/// The network route of a connection. The fields are as in [`PathView`].
#[derive(Clone, Debug, serde::Deserialize)]
pub struct LinkPath {
    pub way: String,
    pub over: String,
    pub address: String,
    pub why: Option<String>,
}

/// The open connections, with their routes once ICE has selected one.
#[derive(Default)]
pub(super) struct Paths(BTreeMap<ConnectionId, Connection>);

#[derive(Default)]
struct Connection {
    path: Option<LinkPath>,
    sent_bytes: u64,
    received_bytes: u64,
}

impl Paths {
    pub(super) fn track_link_command(&mut self, command: &LinkCommand) {
        match command {
            LinkCommand::CreateOffer { connection, .. } | LinkCommand::AcceptOffer { connection, .. } => {
                self.0.entry(*connection).or_default();
            }
            LinkCommand::Close(connection) => drop(self.0.remove(connection)),
            LinkCommand::AcceptAnswer { .. } | LinkCommand::AddCandidate { .. } => {}
        }
    }

    pub(super) fn count_traffic(&mut self, input: &Input) {
        let (id, sent_bytes, received_bytes) = match input {
            Input::Sent(id, _, bytes) => (id, *bytes, 0),
            Input::Frame(id, _, frame) => (id, 0, frame.len() as u64),
            _ => return,
        };
        if let Some(connection) = self.0.get_mut(id) {
            connection.sent_bytes += sent_bytes;
            connection.received_bytes += received_bytes;
        }
    }

    /// Records a connection's new route. Returns an event if it is a control connection and the route differs.
    pub(super) fn record_path(&mut self, peer: &Peer, id: ConnectionId, path: LinkPath) -> Option<Event> {
        let before = self.0.get_mut(&id)?.path.replace(path.clone());
        let is_same =
            before.as_ref().is_some_and(|it| (&it.way, &it.over, &it.why) == (&path.way, &path.over, &path.why));
        (id.purpose == Purpose::Control && !is_same)
            .then(|| Event::Path { path: path_view(peer, id, path), changed: before.is_some() })
    }

    pub(super) fn selected(&self) -> impl Iterator<Item = (ConnectionId, &LinkPath)> {
        self.0.iter().filter_map(|(id, it)| Some((*id, it.path.as_ref()?)))
    }

    pub(super) fn pending(&self) -> impl Iterator<Item = ConnectionId> {
        self.0.iter().filter(|(_, it)| it.path.is_none()).map(|(id, _)| *id)
    }

    pub(super) fn path_views(&self, peer: &Peer) -> Vec<PathView> {
        self.link_views(peer).map(|link| link.path).collect()
    }

    pub(super) fn link_views(&self, peer: &Peer) -> impl Iterator<Item = OwnLink> {
        self.0.iter().filter_map(move |(id, it)| {
            let path = path_view(peer, *id, it.path.clone()?);
            Some(OwnLink { path, sent_bytes: it.sent_bytes, received_bytes: it.received_bytes })
        })
    }
}

fn path_view(peer: &Peer, id: ConnectionId, LinkPath { way, over, address, why }: LinkPath) -> PathView {
    PathView { to: view::device_view(peer, id.device), files: id.purpose != Purpose::Control, way, over, address, why }
}
