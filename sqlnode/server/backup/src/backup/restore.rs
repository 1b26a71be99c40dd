//! Offline restore: creates the data folder of a new cluster's first node from a backup.
//!
//! ```text
//!   folder marked -> records committed -> read back and compared -> changes applied -> tables reset -> keys, identity
//!   -> mark removed
//! ```
//!
//! A node refuses to start on a marked folder, and the next restore into it starts over.

use std::path::Path;
use std::sync::Arc;

use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{
    Authority, ClusterId, DataFolder, Identity, IdentityRecord, Keyring, StoreState, write_atomically, write_pgpass,
};
use rockpool_cluster::listen::web::lan_authority_file;
use rockpool_database::clock::ClockRecord;
use rockpool_database::database::{Database, Environment, SystemEnvironment};
use rockpool_runtime::{Engine, EngineOptions};
use rockpool_sql::Caches;

use super::Progress;
use super::load::{load_store, restore_failed_error};
use super::reset::{first_node_id, reset_tables};
use super::restore_point::RestorePoint;

/// The outcome of a restore: the new node's identity, and which secrets were regenerated.
pub struct RestoreOutcome {
    pub identity: Identity,
    /// The fingerprint of the restored data, before the tables were reset.
    pub fingerprint: blake3::Hash,
    pub new_authority: bool,
    pub new_password: bool,
}

/// Restores a backup into a folder that belongs to no node. Uses the backup's keys if it has them and `with_keys` is
/// set. `keyring` replaces the backup's CAs.
pub async fn restore(
    point: &RestorePoint<'_>,
    data: &Path,
    with_keys: bool,
    keyring: Option<Keyring>,
    progress: Progress<'_>,
) -> Result<RestoreOutcome, StartError> {
    let environment: &dyn Environment = &SystemEnvironment;
    let node_id = first_node_id(point.facts.highest_node, environment);
    let identity = Identity { cluster_id: ClusterId(environment.random()), node_id };
    let saved_keys = point.base.read_keys().await?.filter(|_| with_keys);
    let (saved_keyring, root_password, lan_authorities) =
        saved_keys.map(|keys| (Some(keys.keyring), keys.root_password, keys.lan_authorities)).unwrap_or_default();
    let keyring = keyring.or(saved_keyring);
    let new_authority = keyring.is_none();
    let keyring = match keyring {
        Some(keyring) => keyring,
        None => Authority::generate(&identity.cluster_id.to_string())?.into(),
    };

    let folder = DataFolder::open(data)?;
    folder.begin_restore()?;
    let options = EngineOptions { bootstrap: true, ..EngineOptions::new(folder.store_path(), node_id) };
    let engine = Engine::open(options).await.map_err(restore_failed_error)?;
    let filled = async {
        let database = Database::new(engine.clone(), Caches::default(), Arc::new(SystemEnvironment));
        let fingerprint = load_store(&engine, point, progress).await?;
        // An unreadable timeline must not prevent the restore. The node then doubts its clock.
        let trusted_ms = database.timeline().map_or(0, |timeline| timeline.last_trusted_ms(point.timestamp));
        let reset = reset_tables(&database, identity, &keyring, root_password.as_deref().map(String::as_str));
        let fresh_password = reset.await.map_err(restore_failed_error)?;
        // The commits of the restore are partial states that the database never had, so nobody may read them.
        engine.forget_history().await.map_err(restore_failed_error)?;
        Ok::<_, StartError>((fingerprint, fresh_password, trusted_ms))
    };
    let filled = filled.await;
    engine.shutdown().await;
    let (fingerprint, fresh_password, trusted_ms) = filled?;

    keyring.write(data)?;
    for (host, pem) in &lan_authorities {
        write_atomically(&lan_authority_file(data, host), pem, 0o600)?;
    }
    if let Some(password) = fresh_password.as_ref().or(root_password.as_ref()) {
        write_pgpass(data, password)?;
    }
    // The backup is the new node's past, against which it judges this host's clock.
    let past = serde_json::json!(ClockRecord::trusted_at(trusted_ms));
    write_atomically(&data.join(ClockRecord::FILE), past.to_string().as_bytes(), 0o600)?;
    folder.end_restore(&IdentityRecord { identity, store: StoreState::Opened })?;
    Ok(RestoreOutcome { identity, fingerprint, new_authority, new_password: fresh_password.is_some() })
}
