//! Binds `LOCK TABLE`.

use std::collections::BTreeSet;

use rockpool_catalog::access::Securable;
use rockpool_catalog::{Table, TableLocks};
use rockpool_parser::name::name_parts;
use rockpool_types::{LockReason, Privileges, Result, SqlError, SqlState};
use sqlparser::ast::{self, LockTableMode};

use super::{Binder, QUERY_DEPTH_MAX};

struct LockTargets {
    /// The privileges of which one is needed.
    privileges: Privileges,
    /// In the order in which they are locked.
    tables: Vec<u32>,
    expanded_views: BTreeSet<u32>,
}

impl Binder<'_> {
    pub fn bind_table_locks(&mut self, lock: &ast::Lock) -> Result<TableLocks> {
        let changing = Privileges::UPDATE | Privileges::DELETE | Privileges::TRUNCATE;
        let (mode, privileges) = match lock.lock_mode {
            Some(LockTableMode::AccessShare) => (0, Privileges::SELECT),
            Some(LockTableMode::RowShare) => (1, changing),
            Some(LockTableMode::RowExclusive) => (2, changing | Privileges::INSERT),
            Some(LockTableMode::ShareUpdateExclusive) => (3, changing),
            Some(LockTableMode::Share) => (4, changing),
            Some(LockTableMode::ShareRowExclusive) => (5, changing),
            Some(LockTableMode::Exclusive) => (6, changing),
            Some(LockTableMode::AccessExclusive) | None => (7, changing),
        };
        let mut targets = LockTargets { privileges, tables: Vec::new(), expanded_views: BTreeSet::new() };
        for target in &lock.tables {
            if self.find_system_table(&name_parts(&target.name)?).is_none() {
                let table = self.resolve_modified_relation(&target.name)?;
                let only = target.only || self.source.extracted_clauses().follows_only(&target.name);
                self.add_lock_target(&table, only, 0, &mut targets)?;
            }
        }
        let reason = if lock.nowait { LockReason::NoWait } else { LockReason::Wait };
        Ok(TableLocks { tables: targets.tables, mode, reason })
    }

    /// Adds a table with its descendants, or a view with the relations that it reads.
    fn add_lock_target(&mut self, table: &Table, only: bool, depth: usize, targets: &mut LockTargets) -> Result<()> {
        if depth > QUERY_DEPTH_MAX {
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "views are nested too deeply"));
        }
        let catalog = self.catalog;
        self.record_table_access(table, true);
        self.require_on_relation(&Securable::table(table), targets.privileges);
        let tree = catalog.table_and_descendants(table.id).into_iter().map(|member| member.id);
        targets.tables.extend(tree.filter(|id| !only || *id == table.id));
        let view = table.view.as_ref().filter(|_| table.is_plain_view() && targets.expanded_views.insert(table.id));
        let Some(view) = view else { return Ok(()) };
        let mut sources = view.sources.iter().filter(|it| !it.is_type()).filter_map(|it| catalog.table_by_id(it.id));
        self.as_view_owner(table, targets.privileges, |binder| {
            sources.try_for_each(|source| binder.add_lock_target(source, false, depth + 1, targets))
        })
    }
}
