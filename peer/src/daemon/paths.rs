//! Tells people which way each link goes.

use rockpool_peer_core::{ConnectionId, Purpose};

use super::pool_daemon::PoolDaemon;
use super::view;
use crate::api::{Event, PathView};
use crate::link::Path;

impl PoolDaemon {
    /// A connection has found its first path, or another one.
    pub(super) fn path_found(&mut self, id: ConnectionId, path: Path) {
        let Some(known) = self.links.path_mut(id) else { return };
        let before = known.replace(path).map(|before| (before.way, before.carrier));
        if id.purpose == Purpose::Control && before != Some((path.way, path.carrier)) {
            let path = self.path_view(id, path);
            self.audience.publish(Event::Path { path, changed: before.is_some() });
        }
    }

    /// The paths of all connections that have one.
    pub(super) fn paths(&self) -> Vec<PathView> {
        let mut paths: Vec<_> = self.links.paths().collect();
        paths.sort_by_key(|(id, _)| (id.device, id.purpose));
        paths.into_iter().map(|(id, path)| self.path_view(id, path)).collect()
    }

    fn path_view(&self, id: ConnectionId, path: Path) -> PathView {
        PathView {
            to: view::device(&self.machine.peer, id.device),
            files: id.purpose != Purpose::Control,
            way: path.way.name().to_owned(),
            over: path.carrier.name().to_owned(),
            address: path.remote,
            why: path.way.why(),
        }
    }
}
