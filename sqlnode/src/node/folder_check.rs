//! Checks a data folder before a start writes to it, so that a refused folder stays as it was.

use std::path::Path;

use rockpool_cluster::compat;
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{
    DataFolder, IdentityRecord, Keyring, NodeTls, check_store_exists, damage_error, is_stateless, read_identity,
    read_pgpass,
};
use rockpool_runtime::{Engine, EngineError};
use x509_parser::certificate::X509Certificate;

/// Refuses a folder that is damaged or of a later release. Its only changes are to write a lost `CURRENT` file again, and
/// to release the reserve on a full disk.
pub(super) fn check_folder(folder: &Path) -> Result<(), StartError> {
    DataFolder::inspect_while_locked(folder, || {
        let Some(record) = read_identity(folder)? else { return Ok(()) };
        if is_stateless(folder) {
            return check_credentials(folder, &record);
        }
        check_store_exists(folder, &record)?;
        let store = folder.join("store");
        let preview = rockpool_runtime::repair_stores(&store).and_then(|()| rockpool_runtime::preview(&store));
        if let Some(data) = preview.map_err(engine_error)? {
            compat::check_formats(folder, data)?;
        }
        check_credentials(folder, &record)?;
        rockpool_runtime::release_reserve_if_full(&store);
        Ok(())
    })
}

/// Refuses a node's folder if the settings put the cluster's data elsewhere than it is.
pub(super) fn check_store_setting(folder: &Path, has_external_store: bool) -> Result<(), StartError> {
    if read_identity(folder)?.is_none() || is_stateless(folder) == has_external_store {
        return Ok(());
    }
    let (kind, advice) = match has_external_store {
        true => ("a node that stores the cluster's data itself", "with --store embedded"),
        false => ("a stateless node", "with the --store of its cluster"),
    };
    Err(StartError::Foreign(format!(
        "{} belongs to {kind}: start it {advice}, or move the data with `rockpool-node migrate`",
        folder.display()
    )))
}

fn check_credentials(folder: &Path, record: &IdentityRecord) -> Result<(), StartError> {
    match Keyring::read(folder) {
        Ok(keyring) if keyring.trusted().all(|authority| is_self_signed(authority.certificate())) => {}
        Err(error @ StartError::Io { .. }) => return Err(error),
        _ => {
            let what = "ca.crt or tls/ca.key is missing or damaged. Every node of a cluster has the same two files, and the \
                        second certificate in tls/node.pem is a copy of ca.crt";
            return Err(damage_error(folder, folder, what));
        }
    }
    // The node's certificate is the only other record of its id. Under another id, it would vote as that node.
    let (stated, certified) = (record.identity.node_id, NodeTls::read(folder).ok());
    if let Some(node) = certified.and_then(|tls| NodeTls::node_of(&tls.certificate)).filter(|node| *node != stated) {
        let reason = format!(
            "identity.toml says that this is {stated}, but tls/node.pem was issued to {node}. Correct identity.toml, or, \
             if it is right, delete tls/node.pem"
        );
        return Err(StartError::Damaged { path: folder.to_owned(), reason });
    }
    read_root_password(folder).map(drop)
}

/// Returns true if a certificate verifies under its own key. A corrupt one would have another fingerprint, and no device
/// would trust it.
fn is_self_signed(certificate: &[u8]) -> bool {
    let verifies = |parsed: X509Certificate<'_>| {
        let (key, signature) = (&parsed.public_key().subject_public_key.data, &parsed.signature_value.data);
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms.all;
        algorithms
            .iter()
            .any(|algorithm| algorithm.verify_signature(key, parsed.tbs_certificate.as_ref(), signature).is_ok())
    };
    x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| verifies(parsed))
}

pub(super) fn read_root_password(folder: &Path) -> Result<String, StartError> {
    read_pgpass(folder)?.ok_or_else(|| StartError::Damaged {
        path: folder.join("pgpass"),
        reason:
            "the file is missing or holds no line for root. Copy it from another node of the cluster, or write the \
                 line `*:*:*:root:PASSWORD` into it, with mode 0600. The node also starts with a wrong password there"
                .to_owned(),
    })
}

/// Converts an error that keeps the engine from running. Damage gets the advice that fits the size of the cluster.
pub(super) fn engine_error(error: EngineError) -> StartError {
    let store = match &error {
        EngineError::Version(unknown) => return StartError::Version(*unknown),
        EngineError::Damaged { folder: store, .. } => Some(store.as_path()),
        EngineError::LogLost { folder: log, .. } => log.parent(),
        _ => None,
    };
    match store.and_then(Path::parent) {
        Some(folder) => damage_error(folder, folder, &error.to_string()),
        None => StartError::Store(error.to_string()),
    }
}

/// Returns the damage that stopped the engine, if any, since `error` is then only its consequence.
pub(super) fn root_cause(engine: &Engine, error: StartError) -> StartError {
    engine.damage().map_or(error, engine_error)
}

/// Waits until the engine fails.
pub(super) async fn engine_failure(engine: &Engine) -> StartError {
    // An error means that the node thread has ended, which it does only on a failure or at shutdown.
    let _ = engine.subscribe().wait_for(|status| status.failure.is_some()).await;
    match &engine.status().failure {
        Some(failure) => StartError::Store(failure.to_string()),
        None => std::future::pending().await,
    }
}
