//! Executes CREATE, ALTER, DROP and COMMENT ON DATABASE.

use std::collections::BTreeSet;
use std::time::Duration;

use rockpool_catalog::access::{Securable, denied_error};
use rockpool_catalog::session::CommandTag;
use rockpool_catalog::{DEFAULT_TEMPLATE, Database, Databases, depend_on_whole_catalog, main_database};
use rockpool_parser::name::case_fold_ident;
use rockpool_parser::{DatabaseAction, DatabaseChange, DatabaseOption, DatabaseStatement};
use rockpool_types::codec::prefix_end;
use rockpool_types::{BackendSignal, DatabaseId, DatabaseStore, Direction, Pair, Result, SqlError, SqlState, Store};
use sqlparser::ast::{Ident, Owner};

use super::database_options::{
    apply_options, change_setting, check_size, option_value, setting_text, warn_about_locale,
};
use super::{Ddl, validate_new_identifier};

/// How often, and at which interval, a statement looks whether a database's sessions have ended.
const SESSION_POLLS_MAX: u32 = 100;
const SESSION_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How much of a template is read before it is written.
const COPY_BATCH_BYTES: usize = 256 << 10;

fn refuse_main(database: &Database, verb: &str) -> Result<()> {
    match database.id.is_main() {
        true => Err(SqlError::unsupported(format!("{verb} database \"{}\"", database.name))
            .with_detail("It holds the cluster's own tables.")),
        false => Ok(()),
    }
}

impl<'a> Ddl<'a> {
    /// Writes a new catalog version only in the main database, whichever the session is in.
    pub(super) fn run_database_statement(mut self, statement: &DatabaseStatement) -> Result<CommandTag> {
        depend_on_whole_catalog(&main_database(self.writer.store()))?;
        let (name, mut databases) = (case_fold_ident(&statement.name), self.catalog.databases.clone());
        match &statement.action {
            DatabaseAction::Create(options) => self.create_database(&statement.name, options, &mut databases)?,
            DatabaseAction::Drop { if_exists: true, .. } if databases.named(&name).is_err() => {
                self.notice_does_not_exist("database", &name);
            }
            DatabaseAction::Drop { force, .. } => self.drop_database(&name, *force, &mut databases)?,
            DatabaseAction::Alter(change) => {
                let mut database = self.owned_database(&name)?.clone();
                self.alter_database(&mut database, change)?;
                databases.by_id.insert(database.id, database);
            }
        }
        self.store_access_changes()?;
        self.store_databases(&databases).map(|()| CommandTag::Command(statement.tag))
    }

    /// Gives the databases of some roles to another, for REASSIGN OWNED.
    pub(super) fn reassign_databases(&mut self, roles: &BTreeSet<String>, to: &Owner) -> Result<()> {
        let mut databases = self.catalog.databases.clone();
        for database in databases.by_id.values_mut().filter(|database| roles.contains(&database.owner)) {
            self.change_database_owner(database, to)?;
        }
        self.store_databases(&databases)
    }

    fn store_databases(&mut self, databases: &Databases) -> Result<()> {
        if *databases == self.catalog.databases {
            return Ok(());
        }
        self.runtime.session.require_version(7, "creating or changing a database")?;
        databases.write_changes(&self.catalog.databases, self.writer.store())?;
        self.announce_shared_change()
    }

    fn owned_database(&self, name: &str) -> Result<&'a Database> {
        let database = self.catalog.databases.named(name)?;
        self.authority().require_owner(&Securable::database(database)).map(|()| database)
    }

    fn require_createdb(&self, verb: &str) -> Result<()> {
        match self.authority().has_attribute(|role| role.create_db) {
            true => Ok(()),
            false => Err(denied_error(format!("permission denied to {verb} database"))
                .with_hint("A superuser can allow it with ALTER ROLE ... CREATEDB.")),
        }
    }

    fn free_database_name(&self, name: &Ident) -> Result<String> {
        let name = validate_new_identifier(name)?;
        match self.catalog.databases.named(&name) {
            Ok(_) => Err(SqlError::new(SqlState::DUPLICATE_DATABASE, format!("database \"{name}\" already exists"))),
            Err(_) => Ok(name),
        }
    }

    fn create_database(&mut self, name: &Ident, options: &[DatabaseOption], databases: &mut Databases) -> Result<()> {
        let mut database = Database::default();
        apply_options(&mut database, options, true)?;
        let owner = option_value(options, "owner").map(|owner| Owner::Ident(Ident::with_quote('"', owner)));
        database.owner = self.existing_role(&owner.unwrap_or(Owner::CurrentUser))?;
        self.require_createdb("create")?;
        self.authority().require_membership(&database.owner)?;
        let template = self.catalog.databases.named(option_value(options, "template").unwrap_or(DEFAULT_TEMPLATE))?;
        if !template.is_template && !self.authority().owns(&Securable::database(template)) {
            return Err(denied_error(format!("permission denied to copy database \"{}\"", template.name)));
        }
        refuse_main(template, "copying")?;
        database.name = self.free_database_name(name)?;
        database.id = databases.allocate_id()?;
        if !rockpool_catalog::is_empty(&DatabaseStore::read_only(self.writer.store(), template.id))? {
            self.wait_until_unused(template, false)?;
        }
        for area in DatabaseId::AREAS {
            self.copy_keys(&template.id.prefix_in(area), &database.id.prefix_in(area))?;
        }
        warn_about_locale(options, self.runtime.session);
        databases.by_id.insert(database.id, database);
        Ok(())
    }

    /// Copies the stored keys under one prefix to another.
    fn copy_keys(&mut self, from: &[u8], to: &[u8]) -> Result<()> {
        let mut store = DatabaseStore::new(self.writer.store(), DatabaseId::MAIN);
        let (mut start, end) = (from.to_vec(), prefix_end(from));
        loop {
            let batch = read_batch(&store, &start, &end)?;
            let Some((last, _)) = batch.last() else { return Ok(()) };
            start = [&last[..], &[0]].concat();
            for (key, value) in batch {
                self.runtime.count_row_and_check_cancel()?;
                store.put([to, &key[from.len()..]].concat(), value)?;
            }
        }
    }

    /// Removes a database from the list, and leaves its keys to the reclaimer.
    fn drop_database(&mut self, name: &str, force: bool, databases: &mut Databases) -> Result<()> {
        let database = self.owned_database(name)?;
        if database.is_template {
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot drop a template database"));
        }
        if database.id == self.catalog.database.id {
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, "cannot drop the currently open database"));
        }
        refuse_main(database, "dropping")?;
        self.wait_until_unused(database, force)?;
        self.access_mut().objects.remove(&database.id.0);
        databases.by_id.remove(&database.id);
        Ok(())
    }

    fn alter_database(&mut self, database: &mut Database, change: &DatabaseChange) -> Result<()> {
        let is_current = database.id == self.catalog.database.id;
        match change {
            DatabaseChange::Options(options) => {
                apply_options(database, options, false)?;
                if database.refuses_connections && (is_current || database.id.is_main()) {
                    let message = "cannot disallow connections for the current database or for rockpool";
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
            }
            DatabaseChange::Rename(name) => {
                self.require_createdb("rename")?;
                let name = self.free_database_name(name)?;
                refuse_main(database, "renaming")?;
                if is_current {
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "current database cannot be renamed"));
                }
                self.wait_until_unused(database, false)?;
                database.name = name;
            }
            DatabaseChange::Owner(owner) => self.change_database_owner(database, owner)?,
            DatabaseChange::Set(name, value) => change_setting(database, name, setting_text(name, value))?,
            DatabaseChange::SetFromCurrent(name) => {
                let message = format!("unrecognized configuration parameter \"{name}\"");
                let current = self.runtime.eval_context().settings.get(name);
                let current = current.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message))?;
                change_setting(database, name, Some(current))?;
            }
            DatabaseChange::ResetAll => database.settings.clear(),
            DatabaseChange::Comment(comment) => database.comment = comment.clone().filter(|text| !text.is_empty()),
        }
        check_size(database)
    }

    fn change_database_owner(&mut self, database: &mut Database, owner: &Owner) -> Result<()> {
        let owner = self.existing_role(owner)?;
        if owner == database.owner {
            return Ok(());
        }
        self.authority().require_membership(&owner)?;
        self.require_createdb("change owner of")?;
        database.owner = owner;
        Securable::database(database).entry(self.access_mut());
        self.announce_revocation()
    }

    /// Waits until no other session is connected to a database, since a client's disconnect may still be on its way.
    /// With `force`, ends those sessions.
    fn wait_until_unused(&self, database: &Database, force: bool) -> Result<()> {
        let session = self.runtime.session;
        let Some(backends) = session.locks.as_ref().and_then(|locks| locks.backends()) else { return Ok(()) };
        for _ in 0..SESSION_POLLS_MAX {
            let mut others = backends.list_again()?;
            others.retain(|other| other.database == database.id && other.pid != session.backend_pid);
            if others.is_empty() {
                return Ok(());
            }
            for other in others.iter().filter(|_| force) {
                let only_role = (!self.authority().is_superuser).then_some(session.user.as_str());
                backends.signal_as(other.pid, BackendSignal::Terminate, only_role, Duration::ZERO)?;
            }
            backends.sleep(SESSION_POLL_INTERVAL)?;
        }
        let message = format!("database \"{}\" is being accessed by other users", database.name);
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message).with_hint("pg_stat_activity lists their sessions."))
    }
}

fn read_batch(store: &dyn Store, start: &[u8], end: &[u8]) -> Result<Vec<Pair>> {
    let (mut pairs, mut batch, mut bytes) = (store.scan(start, end, Direction::Forward)?, Vec::new(), 0);
    while bytes < COPY_BATCH_BYTES
        && let Some((key, value)) = pairs.next().transpose()?
    {
        bytes += key.len() + value.len();
        batch.push((key, value));
    }
    Ok(batch)
}
