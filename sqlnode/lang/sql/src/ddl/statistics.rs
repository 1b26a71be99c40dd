//! Executes CREATE, ALTER and DROP STATISTICS. The objects are checked and named, but the planner does not use them.

use std::collections::BTreeMap;

use rockpool_catalog::access::Securable;
use rockpool_catalog::{StatisticsObject, Table};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{Alter, AlterAction, StatisticsChange};
use rockpool_types::{Privileges, Result, SqlError, SqlState};
use sqlparser::ast;

use super::{Ddl, fail, validate_new_identifier};

const KEYS_MAX: usize = 8;

impl<'a> Ddl<'a> {
    fn statistics_named(&self, schema: u32, name: &str) -> Option<(&'a Table, &'a StatisticsObject)> {
        self.catalog.tables().find_map(|table| {
            Some((table.as_ref(), table.tuning.statistics.iter().find(|it| it.schema == schema && it.name == name)?))
        })
    }

    fn require_statistics(&self, name: &ast::ObjectName) -> Result<(&'a Table, &'a StatisticsObject)> {
        let parts = name_parts(name)?;
        let in_schema = |schema: &String| self.statistics_named(self.catalog.schema(schema)?.id, parts.last()?);
        let found = match parts.as_slice() {
            [.., schema, _] => in_schema(schema),
            _ => self.path.iter().find_map(in_schema),
        };
        found.ok_or_else(|| {
            SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("statistics object \"{}\" does not exist", parts.join(".")),
            )
        })
    }

    fn require_free_statistics_name(&self, object: &StatisticsObject) -> Result<()> {
        match self.statistics_named(object.schema, &object.name) {
            Some(_) => {
                fail(SqlState::DUPLICATE_OBJECT, format!("statistics object \"{}\" already exists", object.name))
            }
            None => Ok(()),
        }
    }

    pub(super) fn create_statistics(&mut self, table: &mut Table, change: &StatisticsChange) -> Result<()> {
        let StatisticsChange::Create { name, if_not_exists, kinds, keys } = change else { return Ok(()) };
        if let Some(kind) =
            kinds.iter().map(case_fold_ident).find(|it| !["ndistinct", "dependencies", "mcv"].contains(&it.as_str()))
        {
            return fail(SqlState::SYNTAX_ERROR, format!("unrecognized statistics kind \"{kind}\""));
        }
        let (schema, name) = self.resolve_place(name, false)?;
        let object = StatisticsObject {
            schema: self.require_schema(&schema)?.id,
            name,
            columns: self.statistics_columns(table, keys)?,
        };
        match self.require_free_statistics_name(&object) {
            Ok(()) => table.tuning.statistics.push(object),
            Err(taken) => self.skip_if(*if_not_exists, taken)?,
        }
        Ok(())
    }

    fn statistics_columns(&self, table: &Table, keys: &[ast::Expr]) -> Result<Vec<usize>> {
        if keys.len() > KEYS_MAX {
            return fail(SqlState::TOO_MANY_COLUMNS, format!("cannot have more than {KEYS_MAX} columns in statistics"));
        }
        let mut stored = Vec::new();
        for key in keys {
            let bound = self.binder().bind_key_expr(key, table)?;
            if keys.len() == 1 && matches!(bound, rockpool_plan::Expr::Column { .. }) {
                return fail(SqlState::INVALID_OBJECT_DEFINITION, "extended statistics require at least 2 columns");
            }
            if bound.has_subquery() {
                return Err(SqlError::unsupported("a subquery in statistics"));
            }
            let key = self.store_expression(&bound)?;
            if stored.contains(&key) {
                return fail(SqlState::DUPLICATE_COLUMN, "duplicate column or expression in statistics definition");
            }
            stored.push(key);
        }
        Ok(stored.iter().flat_map(|key| key.referenced_columns()).copied().collect())
    }

    pub(super) fn alter_statistics(&mut self, alter: &Alter) -> Result<()> {
        let mut changed = BTreeMap::new();
        for action in &alter.actions {
            let name =
                if let AlterAction::Statistics(StatisticsChange::Drop(name)) = action { name } else { &alter.name };
            match self.require_statistics(name) {
                Ok((table, object)) => {
                    self.authority().require_control(&Securable::table(table))?;
                    let objects = &mut changed.entry(table.id).or_insert_with(|| table.clone()).tuning.statistics;
                    objects.retain(|other| other != object);
                    objects.extend(self.altered_statistics(object, action)?);
                }
                Err(missing) => self.skip_if(alter.if_exists, missing)?,
            }
        }
        changed.values().try_for_each(|table| self.writer.put_table(table))
    }

    /// Returns `None` if the action drops the object. Its owner is always that of its table.
    fn altered_statistics(&self, before: &StatisticsObject, action: &AlterAction) -> Result<Option<StatisticsObject>> {
        let mut object = before.clone();
        match action {
            AlterAction::Statistics(_) => return Ok(None),
            AlterAction::Rename(name) => object.name = validate_new_identifier(name)?,
            AlterAction::SetSchema(name) => {
                let schema = self.require_schema(&case_fold_ident(name))?;
                self.authority().require_on_schema(&schema.name, Privileges::CREATE)?;
                object.schema = schema.id;
            }
            AlterAction::StatisticsTarget(_, target) => super::tuning::check_statistics_target(target)?,
            _ => {}
        }
        if object != *before {
            self.require_free_statistics_name(&object)?;
        }
        Ok(Some(object))
    }
}
