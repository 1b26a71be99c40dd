//! Creates, alters and drops triggers.

use rockpool_catalog::access::{Securable, denied_error};
use rockpool_catalog::{
    Catalog, CatalogWriter, Relation, StoredExpr, Table, Trigger, TriggerEvent, TriggerMode, TriggerTiming,
    require_no_job,
};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{CreateTrigger, RoutineName, TriggerAction, TriggerStatement};
use rockpool_types::{Privileges, Result, SqlError, SqlState, Store};
use sqlparser::ast::{self, AlterTableOperation as Op};

use super::create::reject_internal_schema;
use crate::ddl::{Ddl, validate_new_identifier};

/// Rejects the combinations of clauses that have no meaning.
fn check_trigger(trigger: &Trigger, table: &Table, is_partitioned: bool) -> Result<()> {
    use TriggerEvent::{Delete, Insert, Truncate};
    let (wrong, unsupported, invalid) =
        (SqlState::WRONG_OBJECT_TYPE, SqlState::FEATURE_NOT_SUPPORTED, SqlState::INVALID_OBJECT_DEFINITION);
    let (is_instead, is_view, transition) =
        (trigger.timing == TriggerTiming::InsteadOf, table.is_plain_view(), trigger.has_transition_table());
    let (on, read) = (
        |event| trigger.events.contains(&event),
        trigger.condition.as_ref().map_or(&[][..], StoredExpr::referenced_columns),
    );
    let reads = |is_new| read.iter().any(|at| at % 2 == Trigger::condition_position(None, is_new));
    let reads_generated = table.visible_columns().filter(|(_, it)| it.generated.is_some()).any(|(at, _)| {
        [None, Some(at)].iter().any(|column| read.contains(&Trigger::condition_position(*column, true)))
    });
    let problems = [
        (table.view.is_some() && !is_view, wrong, "a materialized view cannot have triggers"),
        (is_instead && !is_view, wrong, "only a view can have INSTEAD OF triggers"),
        (is_view && !is_instead && trigger.per_row, wrong, "a row trigger on a view must be INSTEAD OF"),
        (is_view && (on(Truncate) || transition), wrong, "a view has neither TRUNCATE triggers nor transition tables"),
        (trigger.per_row && on(Truncate), unsupported, "TRUNCATE FOR EACH ROW triggers are not supported"),
        (is_instead && !trigger.per_row, unsupported, "INSTEAD OF triggers must be FOR EACH ROW"),
        (
            is_instead && (trigger.condition.is_some() || !trigger.columns.is_empty()),
            unsupported,
            "INSTEAD OF triggers have neither WHEN nor column lists",
        ),
        (
            transition && trigger.per_row && is_partitioned,
            unsupported,
            "row triggers on partitions have no transition tables",
        ),
        (
            transition && trigger.timing != TriggerTiming::After,
            invalid,
            "only an AFTER trigger can have transition tables",
        ),
        (
            transition && (on(Truncate) || trigger.events.len() > 1 || !trigger.columns.is_empty()),
            unsupported,
            "transition tables need exactly one of INSERT, UPDATE and DELETE, without a column list",
        ),
        (transition && trigger.old_table == trigger.new_table, invalid, "OLD TABLE and NEW TABLE need different names"),
        (!trigger.per_row && !read.is_empty(), invalid, "the WHEN of a statement trigger cannot read columns"),
        (on(Insert) && (reads(false) || trigger.old_table.is_some()), invalid, "an INSERT trigger has no OLD rows"),
        (on(Delete) && (reads(true) || trigger.new_table.is_some()), invalid, "a DELETE trigger has no NEW rows"),
        (
            trigger.timing == TriggerTiming::Before && reads_generated,
            invalid,
            "the WHEN of a BEFORE trigger cannot read generated columns of NEW",
        ),
    ];
    problems
        .into_iter()
        .find(|(applies, ..)| *applies)
        .map_or(Ok(()), |(_, state, message)| Err(SqlError::new(state, message)))
}

impl<'a> Ddl<'a> {
    pub(in crate::ddl) fn run_trigger_statement(&mut self, statement: &TriggerStatement) -> Result<&'static str> {
        let tolerant = matches!(statement.action, TriggerAction::Drop { if_exists: true });
        if tolerant && self.find_relation(&statement.table)?.is_none() {
            self.notice_does_not_exist("relation", &name_parts(&statement.table)?.join("."));
            return Ok("DROP TRIGGER");
        }
        let (Relation::Table(table) | Relation::View(table)) = self.require_relation(&statement.table)? else {
            return Err(self.wrong_kind_error(&statement.table, "table or view"));
        };
        reject_internal_schema(&table.schema)?;
        self.authority().require_on_schema(&table.schema, Privileges::USAGE)?;
        let existing = self
            .authority()
            .require_control(&Securable::table(table))
            .and_then(|()| self.require_trigger(table, &statement.name));
        match (&statement.action, existing) {
            (TriggerAction::Create(create), _) => {
                self.create_trigger(table, &statement.name, create).map(|()| "CREATE TRIGGER")
            }
            (_, Err(error)) => {
                self.skip_if(tolerant && error.state == SqlState::UNDEFINED_OBJECT, error).map(|()| "DROP TRIGGER")
            }
            (action, Ok(trigger)) if trigger.table != table.id => {
                let state = match action {
                    TriggerAction::Drop { .. } => SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                    _ => SqlState::FEATURE_NOT_SUPPORTED,
                };
                Err(SqlError::new(state, format!("trigger {} on table {} is inherited", trigger.name, table.name))
                    .with_hint("Name the partitioned table instead."))
            }
            (TriggerAction::Drop { .. }, Ok(trigger)) => self.writer.drop_trigger(trigger).map(|()| "DROP TRIGGER"),
            (TriggerAction::Comment(text), Ok(trigger)) => {
                self.writer.put_comment(trigger.id, 0, text.as_deref()).map(|()| "COMMENT")
            }
            (TriggerAction::Rename(name), Ok(trigger)) => self
                .writer
                .put_trigger(&Trigger {
                    name: self.free_trigger_name(table, name, trigger.per_row)?,
                    ..trigger.clone()
                })
                .map(|()| "ALTER TRIGGER"),
        }
    }

    fn require_trigger(&self, table: &Table, name: &ast::Ident) -> Result<&'a Trigger> {
        let name = case_fold_ident(name);
        let found = self.catalog.triggers_on(table.id).find(|trigger| trigger.name == name);
        let missing = || {
            SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("trigger \"{name}\" for table \"{}\" does not exist", table.name),
            )
        };
        found.ok_or_else(missing)
    }

    fn free_trigger_name(&self, table: &Table, name: &ast::Ident, per_row: bool) -> Result<String> {
        let (name, catalog) = (validate_new_identifier(name)?, self.catalog);
        let below =
            catalog.partition_tree(table.id).into_iter().filter(|it| per_row && is_under(catalog, it.id, table.id));
        match below.map(|it| it.id).chain([table.id]).flat_map(|id| catalog.triggers_on(id)).any(|it| it.name == name) {
            true => Err(SqlError::new(
                SqlState::DUPLICATE_OBJECT,
                format!("trigger \"{name}\" for relation \"{}\" already exists", table.name),
            )),
            false => Ok(name),
        }
    }

    fn create_trigger(&mut self, table: &Table, name: &ast::Ident, create: &CreateTrigger) -> Result<()> {
        // A trigger runs with the rights of whoever writes to the table, so open access is not enough.
        if !self.authority().granted(&Securable::table(table)).intersects(Privileges::TRIGGER) {
            return Err(denied_error(format!("permission denied for {} {}", table.kind_name(), table.name)));
        }
        require_no_job(table)?;
        let mut trigger = Trigger { table: table.id, ..create.trigger.clone() };
        (trigger.id, trigger.name) = match self.require_trigger(table, name) {
            _ if create.or_replace && trigger.constraint.is_some() => {
                return Err(SqlError::unsupported("CREATE OR REPLACE CONSTRAINT TRIGGER"));
            }
            Ok(old) if create.or_replace && old.constraint.is_none() && old.table == table.id => {
                (old.id, old.name.clone())
            }
            _ => (self.writer.allocate_oid(), self.free_trigger_name(table, name, trigger.per_row)?),
        };
        for column in create.columns.iter().map(case_fold_ident) {
            let at = table.column_or_error(&column)?;
            if trigger.columns.contains(&at) {
                return Err(SqlError::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{column}\" specified more than once"),
                ));
            }
            trigger.columns.push(at);
        }
        if let Some(condition) = &create.condition {
            trigger.condition = Some(self.store_expression(&self.binder().bind_trigger_condition(condition, table)?)?);
        }
        trigger.referenced_table =
            create.referenced_table.as_ref().map_or(Ok(0), |name| self.table_for_update(name).map(|it| it.id))?;
        check_trigger(&trigger, table, self.catalog.partitions.is_member(table.id))?;
        trigger.function = self.trigger_function(&create.function)?;
        self.writer.put_trigger(&trigger)
    }

    fn trigger_function(&self, name: &ast::ObjectName) -> Result<u32> {
        if let Ok(oid) = rockpool_plan::system::procedure_oid(&format!("{name}()"))
            && rockpool_catalog::BuiltInTrigger::by_oid(oid).is_some()
        {
            return Ok(oid);
        }
        let function = self.require_routine(&RoutineName { name: name.clone(), parameters: Some(vec![]) }, None)?;
        if !function.result.is_trigger() {
            return Err(SqlError::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                format!("function {} must return type trigger", function.name),
            ));
        }
        self.require_execute(function).map(|()| function.id)
    }

    /// Executes `ENABLE TRIGGER` or `DISABLE TRIGGER`. Returns false for any other operation.
    pub(in crate::ddl) fn change_trigger_mode(&mut self, table: &Table, operation: &Op) -> Result<bool> {
        let (name, mode) = match operation {
            Op::EnableTrigger { name } => (name, TriggerMode::Origin),
            Op::DisableTrigger { name } => (name, TriggerMode::Disabled),
            Op::EnableReplicaTrigger { name } => (name, TriggerMode::Replica),
            Op::EnableAlwaysTrigger { name } => (name, TriggerMode::Always),
            _ => return Ok(false),
        };
        let triggers = match name.quote_style.is_none() && matches!(&case_fold_ident(name)[..], "all" | "user") {
            true => self.catalog.triggers_on(table.id).collect(),
            false => vec![self.require_trigger(table, name)?],
        };
        self.forbid_job();
        for mut trigger in triggers.into_iter().cloned() {
            trigger.partition_modes.retain(|(id, _)| !is_under(self.catalog, *id, table.id));
            match self.catalog.partitions.parent(table.id).filter(|_| trigger.table != table.id) {
                Some(parent) if self.catalog.trigger_mode(&trigger, parent) == mode => {}
                Some(_) => trigger.partition_modes.push((table.id, mode)),
                None => trigger.mode = mode,
            }
            self.writer.put_trigger(&trigger)?;
        }
        Ok(true)
    }
}

fn is_under(catalog: &Catalog, table: u32, ancestor: u32) -> bool {
    catalog.partitions.lineage(table).any(|id| id == ancestor)
}

/// Forgets the trigger modes of the partitions that a schema change has dropped or detached.
pub(in crate::ddl) fn forget_modes_of_former_partitions(before: &Catalog, store: &mut dyn Store) -> Result<()> {
    if before.routines.triggers().all(|trigger| trigger.partition_modes.is_empty()) {
        return Ok(());
    }
    let after = Catalog::read(store)?;
    let mut writer = CatalogWriter::new(store, &after);
    for old in after.routines.triggers() {
        let mut trigger = Trigger::clone(old);
        trigger.partition_modes.retain(|(id, _)| is_under(&after, *id, old.table));
        if trigger.partition_modes != old.partition_modes {
            writer.put_trigger(&trigger)?;
        }
    }
    Ok(())
}
