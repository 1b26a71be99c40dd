//! Establishes a stateless node's identity. The database tells where the members are, but holds no key: a new node gets
//! the CA from a member for a token, or from a copy of a member's files.

use std::path::Path;
use std::time::Duration;

use rockpool_cluster::cluster::{
    Addresses, Members, describe_anonymously, join_with_keyring, prepare_database, read_ca_state, write_ca_state,
};
use rockpool_cluster::config::{Config, TokenSource};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{DataFolder, Identity, Keyring, NodeKey, StoreState};
use rockpool_database::address::host_of;
use rockpool_database::database::{ConnectError, Database, DbError, ExternalStore};
use rockpool_database::roles;
use rockpool_metadata::meta::schema;
use rockpool_runtime::VersionRange;
use tokio::time::timeout;

use super::record::{self, Phase};
use super::{connect_error, explain};
use crate::node::folder_check::read_root_password;
use crate::node::identify::{FIRST_NODE, NodeIdentity, create_identity, load_identity, persist_identity, read_token};

/// How long the member that has this node's address may take to show that it is running.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Loads, creates or obtains the node's identity. Only a member can start while the database is unavailable.
pub(in crate::node) async fn establish_identity(
    config: &Config,
    folder: &DataFolder,
    store: &ExternalStore,
    own: Addresses,
) -> Result<NodeIdentity, StartError> {
    let known = folder.read_identity()?;
    // A first node whose first start was interrupted has an identity, but perhaps no cluster.
    let member =
        known.clone().filter(|known| known.store == StoreState::Opened || known.identity.node_id != FIRST_NODE);
    if let Some(member) = member {
        check_before_resuming(store, member.identity).await.map_err(explain)?;
        return load_identity(config, folder, member, own).await;
    }
    store.check_servers().await.map_err(connect_error)?;
    let found = record::inspect(store).await.map_err(|error| explain(error.into()))?;
    let established = match (known, found) {
        (Some(known), Some(found)) if found.cluster_id == known.identity.cluster_id => {
            let node = load_identity(config, folder, known, own).await?;
            if found.phase == Phase::Filling { create_cluster(store, node).await } else { Ok(node) }
        }
        (_, Some(found)) => join_cluster(config, folder, store, found, own).await,
        (_, None) if config.token.is_some() || config.ca_from.is_some() => Err(StartError::Foreign(
            "the database holds no cluster to join: check --store. A new cluster needs no token and no --ca-from"
                .to_owned(),
        )),
        (_, None) => create_cluster(store, create_identity(config, folder, own)?).await,
    };
    established.map_err(explain)
}

/// Refuses wrong settings at once, so that they are not remembered. Whatever may pass is waited for later.
async fn check_before_resuming(store: &ExternalStore, identity: Identity) -> Result<(), StartError> {
    match store.check_servers().await {
        Ok(()) => {}
        Err(ConnectError::Unavailable(_) | ConnectError::Unfit(_)) => return Ok(()),
        Err(error) => return Err(connect_error(error)),
    }
    let found = record::inspect(store).await;
    match found.and_then(|found| record::check(found, identity.cluster_id, &Phase::RESUMABLE)) {
        Err(error @ DbError::Refused(_)) => Err(error.into()),
        _ => Ok(()),
    }
}

async fn create_cluster(store: &ExternalStore, first: NodeIdentity) -> Result<NodeIdentity, StartError> {
    let (database, cluster_id) = (Database::from_external(store.clone()), first.record.identity.cluster_id);
    record::claim(store, cluster_id, VersionRange::KNOWN.newest).await?;
    let verifier = roles::new_verifier(&database, &first.root_password.current()).map_err(DbError::from)?;
    prepare_database(&database, cluster_id, &first.addresses, &verifier).await?;
    schema::migrate(&database).await?;
    // With this row, `--ca-from` is checked against the cluster's CA.
    let authorities = first.keyring.state();
    database.transaction(|tx| write_ca_state(tx, Some(&authorities))).await?;
    record::advance(store, cluster_id, &[Phase::Filling], Phase::Active).await?;
    Ok(first)
}

async fn join_cluster(
    config: &Config,
    folder: &DataFolder,
    store: &ExternalStore,
    found: record::StoreRecord,
    own: Addresses,
) -> Result<NodeIdentity, StartError> {
    let cluster_id = record::check(Some(found), found.cluster_id, &[Phase::Active])?.cluster_id;
    let database = Database::from_external(store.clone());
    let members = Members::new(database.clone(), cluster_id);
    match (&config.token, &config.ca_from) {
        (Some(token), _) => join_with_token(config, folder, &members, token, own).await,
        (None, Some(keys)) => join_with_keys(config, folder, &database, &members, keys, own).await,
        (None, None) => Err(StartError::Foreign(format!(
            "the database holds cluster {cluster_id}. To join it, give --token-file with a token from `rockpool-node \
             token`, or --ca-from with a copy of a member's keys"
        ))),
    }
}

/// Joins through the member of `--join`, or else through the first one in the database that answers.
async fn join_with_token(
    config: &Config,
    folder: &DataFolder,
    members: &Members,
    token: &TokenSource,
    own: Addresses,
) -> Result<NodeIdentity, StartError> {
    let (token, key, cluster_id) = (read_token(token).await?, NodeKey::generate()?, members.cluster_id());
    let mut addresses: Vec<String> = match &config.join {
        Some(address) => vec![address.clone()],
        None => members.list().await?.0.nodes.into_iter().map(|member| member.grpc).collect(),
    };
    addresses.retain(|address| *address != own.grpc);
    let mut why = "no other member is listed".to_owned();
    for address in &addresses {
        match join_with_keyring(address, &token, &key, &own, Some(cluster_id)).await {
            Ok((joined, keyring)) if joined.cluster_id == cluster_id => {
                let identity = Identity { cluster_id, node_id: joined.node_id };
                return persist_identity(config, folder, identity, keyring, joined.root_password, own, joined.nodes);
            }
            Ok(_) => {
                return Err(StartError::Foreign(format!("{address} belongs to another cluster than the database")));
            }
            Err(StartError::Unreachable(reason) | StartError::Undecided(reason)) => why = reason,
            Err(error) => return Err(error),
        }
    }
    Err(StartError::Unreachable(format!("no member accepts the token now ({why}); --ca-from needs no running member")))
}

/// Joins without a running member. The node takes the place of a stopped member that had its address.
async fn join_with_keys(
    config: &Config,
    folder: &DataFolder,
    database: &Database,
    members: &Members,
    keys: &Path,
    own: Addresses,
) -> Result<NodeIdentity, StartError> {
    let (copied, root_password, cluster_id) = (Keyring::read(keys)?, read_root_password(keys)?, members.cluster_id());
    let state = database.transaction(read_ca_state).await?;
    let keyring = state.and_then(|state| copied.follow(&state)).ok_or_else(|| {
        StartError::Foreign(format!(
            "{} lacks the current keys of cluster {cluster_id}: copy ca.crt and tls/ca.key from a member",
            keys.display()
        ))
    })?;
    let listed = members.list().await?.0.nodes;
    let replaced = listed.iter().find(|member| member.grpc == own.grpc).map(|member| member.node_id);
    if let Some(node) = replaced {
        let tls = keyring.issue(node, &host_of(&own.grpc))?;
        if matches!(timeout(PROBE_TIMEOUT, describe_anonymously(&own.grpc, &tls)).await, Ok(Some(_))) {
            return Err(StartError::Refused(format!("a member is running at {}: check --advertise", own.grpc)));
        }
    }
    let (node_id, nodes) = members.admit_without_token(&own, replaced).await?;
    persist_identity(config, folder, Identity { cluster_id, node_id }, keyring, root_password.into(), own, nodes)
}
