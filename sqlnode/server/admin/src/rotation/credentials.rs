//! A running node's keyring, and everything that has to change with it.

use std::path::PathBuf;
use std::sync::Arc;

use prometheus_client::metrics::gauge::Gauge;
use rockpool_cluster::cluster::{MemberTable, read_ca_state};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{CaState, INTERNAL_NAME, Keyring, NodeTls, expiry_of};
use rockpool_database::address::host_of;
use rockpool_database::database::{Database, DbError, Tx};
use rockpool_database::log_target;
use rockpool_database::metrics::Metrics;
use rockpool_pgwire::pg::PgServer;
use rockpool_proto::cluster::v1 as wire;
use rockpool_runtime::{LinkAcceptor, TlsOptions};
use tokio::sync::{Mutex, watch};
use tokio::task::block_in_place;
use tonic::Status;

pub fn link_tls_options(tls: &NodeTls) -> TlsOptions {
    TlsOptions {
        authority_pem: tls.trusted_pem(),
        certificate_pem: tls.chain_pem(),
        key_pem: tls.key_pem().to_string(),
        server_name: INTERNAL_NAME.to_owned(),
        node_of: NodeTls::node_of,
    }
}

pub struct NodeCredentials {
    folder: PathBuf,
    keyring: watch::Sender<Arc<Keyring>>,
    /// Held from reading the replicated state until the keyring matches it, so that no older state is applied later.
    changing: Mutex<()>,
    pub(super) database: Database,
    pub(super) table: Arc<MemberTable>,
    /// The links of Raft, which a stateless node lacks.
    links: Option<LinkAcceptor>,
    pg: Arc<PgServer>,
    expiry: Gauge,
    trusted: Gauge,
}

impl NodeCredentials {
    pub fn new(
        folder: PathBuf,
        keyring: Keyring,
        database: Database,
        table: Arc<MemberTable>,
        links: Option<LinkAcceptor>,
        pg: Arc<PgServer>,
        metrics: &Metrics,
    ) -> NodeCredentials {
        let (keyring, changing) = (watch::Sender::new(Arc::new(keyring)), Mutex::default());
        let (expiry, trusted) = (Gauge::default(), Gauge::default());
        metrics.add_authority(expiry.clone(), trusted.clone());
        let credentials = NodeCredentials { folder, keyring, changing, database, table, links, pg, expiry, trusted };
        credentials.update_metrics();
        credentials
    }

    pub fn subscribe(&self) -> watch::Receiver<Arc<Keyring>> {
        self.keyring.subscribe()
    }

    pub(super) fn keyring(&self) -> Arc<Keyring> {
        Arc::clone(&self.keyring.borrow())
    }

    /// Reads the cluster's state. Before the first rotation, that is this node's own.
    pub(super) fn read_state(&self, tx: &mut Tx<'_>) -> Result<CaState, DbError> {
        Ok(read_ca_state(tx)?.unwrap_or_else(|| self.keyring().state()))
    }

    pub(super) fn report(&self) -> wire::CaReport {
        let keyring = self.keyring();
        wire::CaReport {
            trusted: keyring.trusted().map(|authority| authority.fingerprint().0.to_vec().into()).collect(),
            keys: u32::try_from(keyring.key_count()).unwrap_or(u32::MAX),
        }
    }

    /// Brings the keyring to the cluster's state, after adding `key`. Returns that state, or `None` if a key is missing.
    pub(super) async fn follow(&self, key: Option<&[u8]>) -> Result<Option<CaState>, Status> {
        let _changing = self.changing.lock().await;
        let state = self.database.transaction(|tx| self.read_state(tx)).await?;
        let old = self.keyring();
        let held = key.map_or_else(|| Some((*old).clone()), |key| old.with_key(key, &state));
        let held = held.ok_or_else(|| Status::failed_precondition("that is not the key of a CA of this cluster"))?;
        let followed = held.follow(&state);
        let state = followed.is_some().then_some(state);
        let new = followed.unwrap_or(held);
        if new.encode() != old.encode() {
            block_in_place(|| self.replace(&old, new)).map_err(|error| Status::internal(error.to_string()))?;
        }
        Ok(state)
    }

    /// Stores a keyring, and then uses it. After a failure, the next attempt does all of it again.
    fn replace(&self, old: &Keyring, new: Keyring) -> Result<(), StartError> {
        new.replace(old, &self.folder)?;
        if new.state() != old.state() {
            let own = self.table.own();
            let tls = new.renew(&self.table.tls(), own.node_id, &host_of(&own.grpc))?;
            tls.write(&self.folder)?;
            self.pg.replace_tls(tls.server_config()?, tls.certificate_hash());
            self.table.replace_tls(tls.clone());
            if let Some(links) = &self.links {
                links.replace_tls(link_tls_options(&tls)).map_err(|error| StartError::Tls(error.to_string()))?;
            }
            let (current, trusted) = (new.current().fingerprint(), new.trusted().count());
            tracing::info!(target: log_target!(), %current, trusted, "the cluster's certificate authorities have changed");
        }
        self.keyring.send_replace(Arc::new(new));
        self.update_metrics();
        Ok(())
    }

    fn update_metrics(&self) {
        let keyring = self.keyring();
        self.expiry.set(expiry_of(keyring.current().certificate()));
        self.trusted.set(keyring.trusted().map(|_| 1).sum());
    }
}
