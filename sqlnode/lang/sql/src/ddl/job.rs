//! The catalog changes with which a schema job starts, succeeds or fails. `jobs` runs the batches in between.

use std::sync::Arc;

use rockpool_catalog::session::{SchemaChangeMode, lock_session_state};
use rockpool_catalog::{
    Catalog, CatalogWriter, Deferral, ForeignKey, Index, JobPhase, JobProgress, JobSession, ReferentialAction,
    Relation, Sequence, Table, TableJob, index_prefix,
};
use rockpool_plan::env::Runtime;
use rockpool_types::codec::prefix_end;
use rockpool_types::{Result, SqlError, SqlState};

use super::Ddl;

/// A table counts as large from this many bytes of rows, however few they are.
const JOB_BYTES_MIN: usize = 1 << 20;

impl Ddl<'_> {
    /// Applies `change` to a table and stores the result. For a large table, if the mode allows it, only the definition
    /// is computed, and a job is started for the rows.
    pub(super) fn change_table(
        &mut self,
        table: &Table,
        command: &'static str,
        change: impl Fn(&mut Self, &mut Table) -> Result<()>,
    ) -> Result<()> {
        rockpool_catalog::require_no_job(table)?;
        if self.wants_job(table)? {
            let savepoint = self.writer.store().savepoint();
            let output = rockpool_catalog::session::count_session_output(self.runtime.session);
            let mut target = table.clone();
            self.row_work = Some(Default::default());
            change(self, &mut target)?;
            // Other sessions would run a conversion's routines with their own roles and settings.
            let conversions = self.row_work.iter().flat_map(|work| &work.conversions);
            if conversions
                .flat_map(|it| it.value.referenced_relations())
                .any(|id| self.catalog.routines.by_id(*id).is_some())
            {
                self.forbid_job();
            }
            if self.try_start_job(table, target, command)? {
                return Ok(());
            }
            self.writer.store().rollback_to(savepoint);
            rockpool_catalog::session::truncate_session_output(self.runtime.session, output);
            self.created_sequences.clear();
            self.cascaded_keys.clear();
            self.converted.clear();
        }
        let mut changed = table.clone();
        change(self, &mut changed)?;
        self.writer.put_table(&changed)
    }

    /// Returns true if the statement may start a job, and the table is large enough for one.
    fn wants_job(&mut self, table: &Table) -> Result<bool> {
        let SchemaChangeMode::Online { rows_min } = self.mode else { return Ok(false) };
        // A job acts as if its role had logged in, which must not give its functions open access.
        let authority = self.authority();
        let gains_access = !authority.has_open_access
            && rockpool_catalog::access::membership::has_open_access(&self.catalog.access, authority.role);
        if gains_access && !authority.is_superuser && !self.catalog.routines.is_empty() {
            return Ok(false);
        }
        // No other session writes to a temporary table.
        if rockpool_catalog::is_temporary_schema(&table.schema) {
            return Ok(false);
        }
        let prefix = index_prefix(table.id, table.primary_index().id);
        let (mut rows, mut bytes) = (0, 0);
        for pair in self.writer.store().peek_scan(&prefix, &prefix_end(&prefix))?.take(rows_min) {
            (rows, bytes) = (rows + 1, bytes + pair?.1.len());
            if bytes >= JOB_BYTES_MIN {
                return Ok(true);
            }
        }
        Ok(rows >= rows_min)
    }

    /// Starts a job for the collected work on rows. Returns false if there is none, or if a job cannot do it.
    fn try_start_job(&mut self, table: &Table, mut target: Table, command: &'static str) -> Result<bool> {
        if self.row_work.as_ref().is_some_and(|work| work.rewrites) && table.has_index(target.primary_index().id) {
            self.renumber_index(&mut target, 0)?;
        }
        let Some(work) = self.row_work.take().filter(|work| (work.scans || work.rewrites) && !work.needs_transaction)
        else {
            return Ok(false);
        };
        let is_new = |key: &&ForeignKey| table.foreign_keys.iter().all(|known| known.id != key.id);
        let new_keys: Vec<ForeignKey> = target.foreign_keys.iter().filter(is_new).cloned().collect();
        let session = self.runtime.session;
        let job = TableJob {
            id: self.writer.allocate_oid(),
            target,
            new_foreign_keys: new_keys.iter().map(|key| key.id).collect(),
            renumbered: work.renumbered,
            new_sequences: self.created_sequences.iter().filter_map(|it| Some((it.id, it.owned_by?.1))).collect(),
            session: JobSession {
                user: session.user.clone(),
                time_us: session.transaction_time_us,
                search_path: session.search_path.clone(),
                settings: if work.conversions.is_empty() { Default::default() } else { session.settings.clone() },
            },
            conversions: work.conversions,
        };
        if !new_keys.iter().all(|key| can_enforce_early(table, &job, key))
            || job.new_indexes(table).any(|(_, index)| needs_deferrable_check(table, &job, index))
        {
            return Ok(false);
        }
        for sequence in &self.created_sequences {
            // The owning column does not exist until the job succeeds.
            self.writer.put_sequence(&Sequence { owned_by: None, ..sequence.clone() }, self.runtime.random_nonce())?;
        }
        let progress = JobProgress {
            id: job.id,
            table: table.id,
            command: command.to_owned(),
            user: session.user.clone(),
            backend_pid: session.backend_pid,
            started_us: session.statement_time_us,
            runner: self.runtime.random_nonce(),
            rows: 0,
            phase: JobPhase::Scanning(Vec::new()),
        };
        JobProgress::prune(self.writer.store())?;
        progress.write(self.writer.store())?;
        let mut live = Table { job: Some(Arc::new(job)), ..table.clone() };
        // A cascade could not be undone if the validation fails.
        let (on_delete, on_update) = (ReferentialAction::NoAction, ReferentialAction::NoAction);
        live.foreign_keys.extend(new_keys.into_iter().map(|key| ForeignKey { on_delete, on_update, ..key }));
        self.writer.put_table(&live)?;
        lock_session_state(&session.state).schema_changes.started_job = Some((progress.id, progress.runner));
        Ok(true)
    }

    /// Ends the job of a table that is being dropped.
    pub(super) fn end_job_of_dropped_table(&mut self, table: &Table) -> Result<()> {
        let Some(job) = &table.job else { return Ok(()) };
        job.new_sequences.iter().try_for_each(|(id, _)| self.writer.drop_sequence(*id))?;
        let Some(progress) = JobProgress::read(self.writer.store(), job.id)? else { return Ok(()) };
        let message = format!("relation \"{}\" was dropped during the schema change", table.name);
        let phase = JobPhase::Ended(Err(SqlError::new(SqlState::UNDEFINED_TABLE, message)));
        JobProgress { phase, ..progress }.write(self.writer.store())
    }
}

/// Returns true if a new foreign key can be enforced on the table as it is, while the job validates it.
fn can_enforce_early(table: &Table, job: &TableJob, key: &ForeignKey) -> bool {
    let unchanged = |columns: &[usize]| columns.iter().all(|&at| at < table.columns.len() && !job.converts(at));
    let has_parent_index = || table.indexes.iter().any(|index| index.can_be_referenced_by(&key.parent_columns));
    unchanged(&key.columns) && (key.parent != table.id || (unchanged(&key.parent_columns) && has_parent_index()))
}

/// Returns true for a deferrable unique index whose keys are not already known to be unique. A job cannot validate it,
/// since transactions may hold duplicates until they commit.
fn needs_deferrable_check(table: &Table, job: &TableJob, index: &Index) -> bool {
    let is_rebuilt = job.renumbered.iter().any(|&(old, new)| new == index.id && table.has_index(old));
    index.deferral != Deferral::Never && (!is_rebuilt || index.columns.iter().any(|&at| job.converts(at)))
}

/// Replaces a table with its job's target.
pub(crate) fn publish_job(
    writer: &mut CatalogWriter<'_>,
    table: &Table,
    job: &TableJob,
    runtime: &Runtime<'_>,
) -> Result<()> {
    let (catalog, target) = (runtime.catalog, &job.target);
    check_names_are_free(catalog, target)?;
    for index in table.indexes.iter().filter(|index| !target.has_index(index.id)) {
        match job.renumbered.iter().find(|(old, _)| *old == index.id) {
            Some(&(old, new)) => writer.move_index_comments(old, new)?,
            None => writer.drop_comments(index.id)?,
        }
    }
    for (id, column) in &job.new_sequences {
        let Some(sequence) = catalog.sequence_by_id(*id) else { continue };
        if target.columns.get(*column).is_none_or(|column| column.dropped) {
            writer.drop_sequence(*id)?;
        } else {
            let owned = Sequence { owned_by: Some((table.id, *column)), ..Sequence::clone(sequence) };
            writer.put_sequence(&owned, runtime.random_nonce())?;
        }
    }
    for at in (0..table.columns.len()).filter(|&at| target.columns[at].dropped && !table.columns[at].dropped) {
        drop_column_objects(writer, catalog, table.id, at)?;
    }
    writer.put_table_after_job(target)
}

/// Fails if another relation has taken one of the target's names since the job started.
fn check_names_are_free(catalog: &Catalog, target: &Table) -> Result<()> {
    let indexes = target.indexes.iter().skip(usize::from(!target.has_primary_key()));
    for name in indexes.map(|index| &index.name).chain([&target.name]) {
        match catalog.relation(&target.schema, name) {
            Some(Relation::Table(table) | Relation::Index(table, _)) if table.id == target.id => {}
            Some(_) => {
                return Err(SqlError::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
            }
            None => {}
        }
    }
    Ok(())
}

/// Drops the comment and the sequences of a column.
pub(super) fn drop_column_objects(
    writer: &mut CatalogWriter<'_>,
    catalog: &Catalog,
    table: u32,
    at: usize,
) -> Result<()> {
    for sequence in catalog.sequences().filter(|sequence| sequence.owned_by == Some((table, at))) {
        writer.drop_sequence(sequence.id)?;
    }
    writer.put_comment(table, at as u32 + 1, None)
}

/// Restores a table's definition from before its job. The keys that the job wrote are left to the reclaimer.
pub(crate) fn abandon_job(writer: &mut CatalogWriter<'_>, table: &Table, job: &TableJob) -> Result<()> {
    job.new_sequences.iter().try_for_each(|(id, _)| writer.drop_sequence(*id))?;
    let mut before = Table { job: None, ..table.clone() };
    before.foreign_keys.retain(|key| !job.new_foreign_keys.contains(&key.id));
    writer.put_table_after_job(&before)
}
