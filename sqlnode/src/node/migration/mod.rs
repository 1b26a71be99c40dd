//! Moves a stopped cluster's metadata between the embedded engine and an external database.
//!
//! ```text
//!   record: filling or exporting -> tables copied and compared -> record: filled or exported -> identity.toml
//! ```
//!
//! `identity.toml` decides which copy the node uses, so an interrupted migration can be run again. The source is never
//! emptied. The cluster keeps its id and its CA, so devices notice only an outage.

mod copy;
mod foreign_keys;
mod tables;

use std::sync::Arc;

use rockpool_backup::backup::{reset_external_tables, restart_backup_history};
use rockpool_cluster::cluster::{
    Addresses, Members, create_system_tables, read_ca_state, read_members, write_ca_state,
};
use rockpool_cluster::compat;
use rockpool_cluster::config::Config;
use rockpool_cluster::error::{ConfigError, StartError};
use rockpool_cluster::identity::{
    DataFolder, Identity, IdentityRecord, Keyring, StoreState, is_stateless, read_identity,
};
use rockpool_database::database::{
    Database, DbError, ExternalStore, SystemEnvironment, Tx, count, delete_timeline, time,
};
use rockpool_database::roles;
use rockpool_metadata::meta::schema;
use rockpool_proto::NodeId;
use rockpool_runtime::{Engine, EngineOptions, VersionRange};
use rockpool_sql::{Caches, DatabaseInfo};

use super::folder_check::{check_folder, engine_error};
use super::stateless::record::{self, Phase};
use super::stateless::{connect_error, explain};

/// Receives the name and the number of rows of each table that has been copied.
pub(crate) type TableProgress<'a> = &'a dyn Fn(&str, u64);

/// What the operator must know after a migration.
pub(crate) struct Leftovers {
    /// The tables that the other store has no place for.
    pub(crate) tables: Vec<String>,
    pub(crate) notes: Vec<String>,
}

/// The folder of a stopped node, and the external database that the settings name.
pub(crate) struct StoppedNode {
    folder: DataFolder,
    identity: Identity,
    store: ExternalStore,
    external: Database,
}

impl StoppedNode {
    /// Locks the folder, which must belong to a stateless node exactly if `expects_stateless`.
    pub(crate) async fn open(config: &Config, expects_stateless: bool) -> Result<StoppedNode, StartError> {
        let data = &config.data;
        check_folder(data)?;
        let refuse = |what: &str| StartError::Foreign(format!("{} {what}", data.display()));
        let known = read_identity(data)?.filter(|known| known.store == StoreState::Opened);
        let identity = known.ok_or_else(|| refuse("has not been used by a node; check --data"))?.identity;
        let folder = DataFolder::open(data)?;
        match (is_stateless(data), expects_stateless) {
            (true, false) => return Err(refuse("belongs to a stateless node already")),
            (false, true) => return Err(refuse("belongs to a node that uses the embedded engine")),
            _ => {}
        }
        let unnamed =
            || ConfigError::Combination("the settings name no database: set ROCKPOOL_STORE to its URL".to_owned());
        let store = ExternalStore::new(&config.store, Arc::new(SystemEnvironment)).ok_or_else(unnamed)?;
        store.check_servers().await.map_err(connect_error)?;
        Ok(StoppedNode { folder, identity, external: Database::from_external(store.clone()), store })
    }

    /// Moves the data to the store that the node does not use.
    pub(crate) async fn migrate(&self, progress: TableProgress<'_>) -> Result<Leftovers, StartError> {
        let to_external = !is_stateless(self.folder.path());
        // The engine of a larger cluster would wait for the other members.
        check_alone(&read_members(self.folder.path())?, self.identity.node_id)?;
        let options = EngineOptions::new(self.folder.store_path(), self.identity.node_id);
        let engine = Engine::open(EngineOptions { bootstrap: !to_external, ..options }).await.map_err(engine_error)?;
        let embedded = Database::new(engine.clone(), Caches::default(), Arc::new(SystemEnvironment));
        let moved = match to_external {
            true => self.import(&embedded, progress).await,
            false => self.export(&engine, &embedded, progress).await,
        };
        engine.shutdown().await;
        let left_behind = moved.map_err(explain)?;
        self.folder
            .write_identity_as(&IdentityRecord { identity: self.identity, store: StoreState::Opened }, to_external)?;
        Ok(left_behind)
    }

    async fn import(&self, embedded: &Database, progress: TableProgress<'_>) -> Result<Leftovers, StartError> {
        let cluster_id = self.identity.cluster_id;
        compat::migrate(embedded).await?;
        self.check_only_member(embedded).await?;
        record::claim(&self.store, cluster_id, embedded.applied_version().unwrap_or(VersionRange::KNOWN.oldest))
            .await?;
        let mut left_behind = self.copy_tables(embedded, true, progress).await?;
        let databases = DatabaseInfo::list_others(&embedded.begin().await?, embedded.caches()).map_err(DbError::Sql)?;
        left_behind.tables.extend(databases.iter().filter(|it| !it.is_empty).map(|it| format!("database {}", it.name)));
        let authorities = Keyring::read(self.folder.path())?.state();
        let ensure_authorities = |tx: &mut Tx<'_>| -> Result<(), DbError> {
            if read_ca_state(tx)?.is_none() { write_ca_state(tx, Some(&authorities)) } else { Ok(()) }
        };
        self.external.transaction(ensure_authorities).await?;
        record::advance(&self.store, cluster_id, &[Phase::Filling], Phase::Filled).await?;
        Ok(left_behind)
    }

    async fn export(
        &self,
        engine: &Engine,
        embedded: &Database,
        progress: TableProgress<'_>,
    ) -> Result<Leftovers, StartError> {
        let cluster_id = self.identity.cluster_id;
        let from = [Phase::Filled, Phase::Active, Phase::Exporting, Phase::Exported];
        record::check(record::inspect(&self.store).await?, cluster_id, &from)?;
        self.check_only_member(&self.external).await?;
        let version = record::advance(&self.store, cluster_id, &from, Phase::Exporting).await?.version;
        // The store may be the one from before the migration to the database.
        compat::migrate(embedded).await?;
        if embedded.applied_version() < Some(version) {
            engine.upgrade(version).await.map_err(engine_error)?;
        }
        let left_behind = self.copy_tables(embedded, false, progress).await?;
        embedded.transaction(restart_backup_history).await?;
        embedded.transaction(delete_timeline).await?;
        record::advance(&self.store, cluster_id, &[Phase::Exporting], Phase::Exported).await?;
        Ok(left_behind)
    }

    async fn check_only_member(&self, source: &Database) -> Result<(), StartError> {
        let (members, _) = Members::new(source.clone(), self.identity.cluster_id).list().await?;
        check_alone(&members.nodes, self.identity.node_id)
    }

    /// Replaces the target's metadata with the source's, and returns the source's other tables.
    async fn copy_tables(
        &self,
        embedded: &Database,
        to_external: bool,
        progress: TableProgress<'_>,
    ) -> Result<Leftovers, DbError> {
        for database in [embedded, &self.external] {
            database.transaction(create_system_tables).await?;
            database.transaction(roles::ensure_newer_columns).await?;
            schema::migrate(database).await?;
        }
        let in_embedded = embedded.transaction(tables::read_columns).await?;
        let in_external = self.store.report(tables::read_columns).await?;
        let tables = tables::plan(&in_embedded, &in_external, &self.store.report(tables::read_constraints).await?)?;
        let (source, target) = if to_external { (embedded, &self.external) } else { (&self.external, embedded) };
        let keys = foreign_keys::truncate(target, &tables).await?;
        for table in &tables {
            progress(&table.name, copy::copy_table(source, target, table).await?);
        }
        // The background migrations have changed the source's schema only, so they must run again.
        target.transaction(|tx| tx.execute("DELETE FROM system.settings WHERE name LIKE 'migration.%'", &[])).await?;
        // A node that has joined but never started has a folder for the other store.
        let sql = "UPDATE system.nodes SET removed_at = $2 WHERE node_id <> $1 AND removed_at IS NULL";
        let own = self.identity.node_id.0;
        target.transaction(|tx| tx.execute(sql, &[count(own), time(tx.now_us())])).await?;

        let in_source = if to_external { in_embedded } else { in_external };
        let mut left_behind: Vec<String> = in_source.into_keys().collect();
        left_behind.retain(|name| !tables::describes_store(name) && tables.iter().all(|table| table.name != *name));
        // An external database may also hold the tables of other programs.
        left_behind.retain(|name| to_external || tables::is_metadata(name));
        Ok(Leftovers { tables: left_behind, notes: foreign_keys::validate(target, &keys).await? })
    }

    /// Prepares a database that has lost commits for the cluster's next start. See `docs/operating/after-restore.md`.
    pub(crate) async fn mark_restored(&self) -> Result<(), StartError> {
        let folder = self.folder.path();
        let found = record::inspect(&self.store).await;
        let checked = found.and_then(|found| record::check(found, self.identity.cluster_id, &Phase::RESUMABLE));
        checked.map_err(|error| explain(error.into()))?;
        let highest =
            read_members(folder)?.iter().map(|member| member.node_id).fold(self.identity.node_id, NodeId::max);
        let keyring = Keyring::read(folder)?;
        reset_external_tables(&self.external, &keyring, highest).await.map_err(|error| explain(error.into()))
    }
}

fn check_alone(members: &[Addresses], own: NodeId) -> Result<(), StartError> {
    let others: Vec<String> = members.iter().filter(|it| it.node_id != own).map(|it| it.node_id.to_string()).collect();
    if others.is_empty() {
        return Ok(());
    }
    Err(StartError::Refused(format!(
        "only a cluster of one node is migrated, and this one also has {}. Start this node, take the others out with \
         `rockpool-node remove`, and stop it again. Nothing was changed",
        others.join(", ")
    )))
}
