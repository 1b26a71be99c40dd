//! Establishes a node's identity at startup: loads it from the data folder, creates it for a new cluster, or receives
//! it by joining one.

use rockpool_cluster::cluster::{Addresses, join_with_keyring};
use rockpool_cluster::config::{Config, TokenSource};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{
    Authority, ClusterId, DataFolder, Identity, IdentityRecord, JoinToken, Keyring, NodeKey, NodeTls, RootPassword,
    StoreState, generate_password, write_pgpass,
};
use rockpool_database::address::host_of;
use rockpool_database::database::{Environment, SystemEnvironment};
use rockpool_proto::NodeId;
use zeroize::Zeroizing;

use super::folder_check::read_root_password;

/// The id of a cluster's first node.
pub(super) const FIRST_NODE: NodeId = NodeId(1);

/// A node's identity, credentials and addresses.
pub(super) struct NodeIdentity {
    pub(super) record: IdentityRecord,
    pub(super) keyring: Keyring,
    pub(super) tls: NodeTls,
    pub(super) root_password: RootPassword,
    pub(super) addresses: Addresses,
    /// The member list, if the node has just joined. Otherwise empty.
    pub(super) joined: Vec<Addresses>,
}

/// Loads, creates or obtains the node's identity. `identity.toml` is written last, as the commit point.
pub(super) async fn establish_identity(
    config: &Config,
    folder: &DataFolder,
    own: Addresses,
) -> Result<NodeIdentity, StartError> {
    match (folder.read_identity()?, &config.join, &config.token) {
        (Some(record), ..) => {
            folder.check_store(&record)?;
            load_identity(config, folder, record, own).await
        }
        (None, Some(address), Some(source)) => {
            let token = read_token(source).await?;
            let (joined, keyring) = join_with_keyring(address, &token, &NodeKey::generate()?, &own, None).await?;
            let identity = Identity { cluster_id: joined.cluster_id, node_id: joined.node_id };
            persist_identity(config, folder, identity, keyring, joined.root_password, own, joined.nodes)
        }
        (None, ..) => create_identity(config, folder, own),
    }
}

pub(super) async fn load_identity(
    config: &Config,
    folder: &DataFolder,
    record: IdentityRecord,
    own: Addresses,
) -> Result<NodeIdentity, StartError> {
    let keyring = Keyring::read(folder.path())?;
    if let Some(source) = config.token.clone()
        && let Some(token) = read_blocking(move || source.peek()).await?
        && !keyring.descends_from(token.fingerprint)
    {
        return Err(StartError::Foreign(format!(
            "{} belongs to node {} of cluster {}, but the token lets into another cluster; choose an empty folder \
             with --data, or start without --join and a token",
            folder.path().display(),
            record.identity.node_id,
            record.identity.cluster_id
        )));
    }
    if config.token.is_some() {
        tracing::info!("this folder has joined already: --join and its token are not needed any more");
    }
    resume_identity(folder, record, keyring, own)
}

/// Creates the identity of a new cluster's first node.
pub(super) fn create_identity(
    config: &Config,
    folder: &DataFolder,
    own: Addresses,
) -> Result<NodeIdentity, StartError> {
    let environment: &dyn Environment = &SystemEnvironment;
    let cluster_id = ClusterId(environment.random());
    let keyring = Keyring::from(Authority::generate(&cluster_id.to_string())?);
    let identity = Identity { cluster_id, node_id: FIRST_NODE };
    let password = Zeroizing::new(generate_password(environment.random()));
    persist_identity(config, folder, identity, keyring, password, own, Vec::new())
}

pub(super) async fn read_token(source: &TokenSource) -> Result<JoinToken, StartError> {
    let source = source.clone();
    let token = read_blocking(move || source.read()).await??;
    Ok(token)
}

/// Runs a read that may wait for user input on a blocking thread, so that signals are still handled.
async fn read_blocking<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Result<T, StartError> {
    let failed = |error| StartError::Store(format!("the token can't be read: {error}"));
    tokio::task::spawn_blocking(read).await.map_err(failed)
}

/// Loads the identity of a node that has run before. The certificate is reissued at every start, so that it always
/// names the currently advertised host.
fn resume_identity(
    folder: &DataFolder,
    record: IdentityRecord,
    keyring: Keyring,
    own: Addresses,
) -> Result<NodeIdentity, StartError> {
    let tls = keyring.issue(record.identity.node_id, &host_of(&own.grpc))?;
    tls.write(folder.path())?;
    let root_password = read_root_password(folder.path())?;
    let addresses = Addresses { node_id: record.identity.node_id, ..own };
    let root_password = RootPassword::new(folder.path(), root_password.into());
    Ok(NodeIdentity { record, keyring, tls, root_password, addresses, joined: Vec::new() })
}

pub(super) fn persist_identity(
    config: &Config,
    folder: &DataFolder,
    identity: Identity,
    keyring: Keyring,
    root_password: Zeroizing<String>,
    own: Addresses,
    joined: Vec<Addresses>,
) -> Result<NodeIdentity, StartError> {
    let tls = keyring.issue(identity.node_id, &host_of(&own.grpc))?;
    keyring.write(folder.path())?;
    tls.write(folder.path())?;
    write_pgpass(folder.path(), &root_password)?;
    let record = IdentityRecord { identity, store: StoreState::Absent };
    folder.write_identity_as(&record, config.store.url.is_some())?;
    let addresses = Addresses { node_id: identity.node_id, ..own };
    let root_password = RootPassword::new(folder.path(), root_password);
    Ok(NodeIdentity { record, keyring, tls, root_password, addresses, joined })
}
