//! The handle by which an application negotiates and closes a link.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::connection::{Description, LinkCandidate};
use crate::driver::{Driver, LinkEvent};
use crate::error::LinkError;
use crate::path::Path;
use crate::servers::IceServer;
use crate::settings::LinkConfig;

/// One WebRTC connection. See the crate's documentation for the order of calls. Dropping it closes it.
pub struct Link {
    driver: Arc<Driver>,
}

impl Link {
    /// Binds sockets and creates an idle connection.
    pub async fn new(config: &LinkConfig) -> Result<(Self, mpsc::Receiver<LinkEvent>), LinkError> {
        let (driver, events) = Driver::spawn(config)?;
        Ok((Link { driver }, events))
    }

    /// Returns the offer to sign and send. This side opens the channels.
    pub async fn create_offer(&self) -> Result<String, LinkError> {
        self.driver.update(|state, now| {
            state.start_gathering(now);
            Ok(state.connection.create_offer())
        })
    }

    /// Updates the ICE servers or their credentials, effective from the next session description.
    pub async fn set_ice_servers(&self, servers: &[IceServer]) -> Result<(), LinkError> {
        self.driver.update(|state, _| {
            state.config.ice_servers = servers.to_vec();
            Ok(())
        })
    }

    /// Restarts ICE on new sockets and returns the new offer. The path in use stays until a new one works.
    pub async fn restart(&self) -> Result<String, LinkError> {
        self.create_offer().await
    }

    /// Applies the peer's initial or ICE restart offer, and returns the answer to sign and send.
    pub async fn accept_offer(&self, sdp: &str) -> Result<String, LinkError> {
        let offer = Description::parse(sdp)?;
        self.driver.update(|state, now| {
            if state.connection.offer_starts_ice(&offer)? {
                state.start_gathering(now);
            }
            state.connection.accept_offer(now, offer)
        })
    }

    /// Applies the peer's answer to our offer.
    pub async fn apply_answer(&self, sdp: &str) -> Result<(), LinkError> {
        let answer = Description::parse(sdp)?;
        self.driver.update(|state, now| state.connection.apply_answer(now, answer))
    }

    /// Adds a remote candidate, buffering it if the remote description has not arrived yet.
    pub async fn add_candidate(&self, candidate: LinkCandidate) -> Result<(), LinkError> {
        self.driver.update(|state, _| state.connection.add_candidate(&candidate.candidate))
    }

    /// Waits until ICE selects a path, initially or after a disconnection or restart.
    pub async fn path_found(&self) {
        self.driver.path_found.notified().await;
    }

    /// Returns the network path in use, if any.
    pub async fn path(&self) -> Option<Path> {
        self.driver.update(|state, _| Ok(state.connection.path())).ok().flatten()
    }

    pub(crate) fn relay_failure(&self) -> Option<String> {
        self.driver.update(|state, _| Ok(state.connection.relay_failure())).ok().flatten()
    }

    /// Closes the link and releases its sockets. A `Closed` event follows.
    pub async fn close(&self) {
        if let Some(releasing) = self.driver.close() {
            let _ = releasing.await;
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.driver.close();
    }
}
