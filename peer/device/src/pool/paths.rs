//! Which way each link goes, and how much it has carried.

use std::collections::BTreeMap;

use rockpool_peer_core::{ConnectionId, Input, LinkCommand, Peer, Purpose};

use super::view;
use crate::api::{Event, OwnLink, PathView};

/// The way of a connection, in the words of [`PathView`].
#[derive(Clone, Debug, serde::Deserialize)]
pub struct LinkPath {
    /// [`PathView::way`].
    pub way: String,
    /// [`PathView::over`].
    pub over: String,
    /// [`PathView::address`].
    pub address: String,
    /// [`PathView::why`].
    pub why: Option<String>,
}

/// The connections that are open, with their paths once they have one.
#[derive(Default)]
pub(super) struct Paths(BTreeMap<ConnectionId, Connection>);

#[derive(Default)]
struct Connection {
    path: Option<LinkPath>,
    sent_bytes: u64,
    received_bytes: u64,
}

impl Paths {
    pub(super) fn observe(&mut self, command: &LinkCommand) {
        match command {
            LinkCommand::CreateOffer { connection, .. } | LinkCommand::AcceptOffer { connection, .. } => {
                self.0.entry(*connection).or_default();
            }
            LinkCommand::Close(connection) => drop(self.0.remove(connection)),
            LinkCommand::AcceptAnswer { .. } | LinkCommand::AddCandidate { .. } => {}
        }
    }

    pub(super) fn count(&mut self, input: &Input) {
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

    /// A connection has found its first path, or another one: what people are told of that.
    pub(super) fn found(&mut self, peer: &Peer, id: ConnectionId, path: LinkPath) -> Option<Event> {
        let before = self.0.get_mut(&id)?.path.replace(path.clone());
        let is_same =
            before.as_ref().is_some_and(|it| (&it.way, &it.over, &it.why) == (&path.way, &path.over, &path.why));
        (id.purpose == Purpose::Control && !is_same)
            .then(|| Event::Path { path: shown(peer, id, path), changed: before.is_some() })
    }

    pub(super) fn all(&self, peer: &Peer) -> Vec<PathView> {
        self.links(peer).map(|link| link.path).collect()
    }

    pub(super) fn links(&self, peer: &Peer) -> impl Iterator<Item = OwnLink> {
        self.0.iter().filter_map(move |(id, it)| {
            let path = shown(peer, *id, it.path.clone()?);
            Some(OwnLink { path, sent_bytes: it.sent_bytes, received_bytes: it.received_bytes })
        })
    }
}

fn shown(peer: &Peer, id: ConnectionId, LinkPath { way, over, address, why }: LinkPath) -> PathView {
    PathView { to: view::device(peer, id.device), files: id.purpose != Purpose::Control, way, over, address, why }
}
