//! Checks the clauses that only tune PostgreSQL, and records those that dumps show.

use rockpool_catalog::{Index, IndexTuning, Table, is_temporary_schema};
use rockpool_parser::name::case_fold_ident;
use rockpool_parser::{AlterAction, RelationOption};
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

use super::alter::altered_column;
use super::{Ddl, fail};

/// The values that a storage parameter takes.
#[derive(Clone, Copy)]
enum Values {
    Bool,
    Between(i32, i32),
    BoolOrAuto,
}

fn table_parameter(name: &str) -> Option<Values> {
    Some(match name {
        "fillfactor" => Values::Between(10, 100),
        "parallel_workers" => Values::Between(0, 1_024),
        "toast_tuple_target" => Values::Between(128, 8_160),
        "user_catalog_table" => Values::Bool,
        _ => match name.trim_start_matches("toast.") {
            "autovacuum_enabled" | "vacuum_truncate" => Values::Bool,
            "vacuum_index_cleanup" => Values::BoolOrAuto,
            name if !name.trim_start_matches("log_").starts_with("autovacuum_") => return None,
            name if name.ends_with("_scale_factor") => Values::Between(0, 100),
            _ => Values::Between(-1, i32::MAX),
        },
    })
}

fn index_parameter(name: &str) -> Option<Values> {
    Some(match name {
        "fillfactor" => Values::Between(10, 100),
        "deduplicate_items" | "fastupdate" | "autosummarize" => Values::Bool,
        "buffering" => Values::BoolOrAuto,
        "gin_pending_list_limit" => Values::Between(64, i32::MAX),
        "pages_per_range" => Values::Between(1, 131_072),
        "vacuum_cleanup_index_scale_factor" => Values::Between(0, i32::MAX),
        _ => return None,
    })
}

fn parse_bool(value: &str) -> Option<bool> {
    match value.to_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

fn check_parameters(options: &[RelationOption], values_of: impl Fn(&str) -> Option<Values>) -> Result<()> {
    let mut seen = std::collections::BTreeSet::new();
    for (name, value) in options.iter().filter_map(|(name, value)| Some((name, value.as_ref()?))) {
        let is_between =
            |min: i32, max: i32| value.parse::<f64>().is_ok_and(|it| it >= f64::from(min) && it <= f64::from(max));
        let message = match values_of(name) {
            None => format!("unrecognized parameter \"{name}\""),
            _ if !seen.insert(name) => format!("parameter \"{name}\" specified more than once"),
            Some(Values::Bool | Values::BoolOrAuto) if parse_bool(value).is_some() => continue,
            Some(Values::BoolOrAuto) if value.eq_ignore_ascii_case("auto") => continue,
            Some(Values::Between(min, max)) if is_between(min, max) => continue,
            Some(_) => format!("invalid value for option \"{name}\": {value}"),
        };
        return fail(SqlState::INVALID_PARAMETER_VALUE, message);
    }
    Ok(())
}

/// Returns the position of the index that an action names, if it is suitable. Otherwise fails with `state`.
fn named_index(
    table: &Table,
    name: Option<&ast::Ident>,
    state: SqlState,
    is_suitable: impl Fn(&Index) -> bool,
) -> Result<Option<usize>> {
    let Some(name) = name.map(case_fold_ident) else { return Ok(None) };
    match table.indexes.iter().position(|index| index.name == name) {
        Some(at) if is_suitable(&table.indexes[at]) => Ok(Some(at)),
        Some(_) => fail(state, format!("index \"{name}\" cannot be used for this action")),
        None => {
            fail(SqlState::UNDEFINED_OBJECT, format!("index \"{name}\" for table \"{}\" does not exist", table.name))
        }
    }
}

/// Converts a parameter of CREATE TABLE or CREATE INDEX, whose value the parser has made a string.
pub(super) fn written_parameter(name: &ast::Ident, value: &ast::Expr) -> RelationOption {
    (case_fold_ident(name), Some(value.to_string().trim_matches('\'').to_owned()))
}

pub(super) fn check_tablespace(name: &ast::Ident) -> Result<()> {
    match case_fold_ident(name).as_str() {
        "pg_default" => Ok(()),
        name => fail(SqlState::UNDEFINED_OBJECT, format!("tablespace \"{name}\" does not exist")),
    }
}

pub(super) fn check_statistics_target(target: &str) -> Result<()> {
    match target.parse::<i32>() {
        Ok(-1..) => Ok(()),
        _ => fail(SqlState::INVALID_PARAMETER_VALUE, format!("invalid statistics target {target}")),
    }
}

/// Checks an action of ALTER TABLE that has no effect.
pub(super) fn check_tuning_action(table: &Table, action: &AlterAction) -> Result<()> {
    match action {
        AlterAction::Tablespace(name) => check_tablespace(name),
        AlterAction::StatisticsTarget(Some(column), target) => {
            check_statistics_target(target).and(altered_column(table, column).map(drop))
        }
        AlterAction::Compressed(column) => match &table.columns[altered_column(table, column)?].ty {
            ty if ty.length() < 0 => Ok(()),
            ty => fail(SqlState::FEATURE_NOT_SUPPORTED, format!("column data type {ty} can only have storage PLAIN")),
        },
        AlterAction::Storage(Some(column)) => altered_column(table, column).map(drop),
        _ => Ok(()),
    }
}

impl Ddl<'_> {
    /// Below this cluster version, what only `pg_catalog` shows is accepted but not stored.
    pub(super) fn has_version_7(&self) -> bool {
        self.runtime.session.require_version(7, "a storage parameter").is_ok()
    }

    pub(super) fn tune_new_table(&self, table: &mut Table, create: &ast::CreateTable) -> Result<()> {
        let unknown = || SqlError::unsupported("this table option");
        let written = match &create.table_options {
            ast::CreateTableOptions::None => &[][..],
            ast::CreateTableOptions::With(options) => options,
            _ => return Err(unknown()),
        };
        let mut options = Vec::new();
        for option in written {
            let ast::SqlOption::KeyValue { key, value } = option else { return Err(unknown()) };
            match written_parameter(key, value) {
                option if option.0 != "oids" => options.push(option),
                (_, Some(value)) if parse_bool(&value) == Some(false) => {}
                _ => return Err(SqlError::unsupported("a table WITH OIDS")),
            }
        }
        if create.unlogged {
            self.set_unlogged(table, true)?;
        }
        self.set_storage_parameters(
            table,
            &options,
            self.source.extracted_clauses().partition_by(&create.name).is_some(),
        )
    }

    pub(super) fn set_unlogged(&self, table: &mut Table, unlogged: bool) -> Result<()> {
        if is_temporary_schema(&table.schema) {
            return fail(SqlState::INVALID_TABLE_DEFINITION, "a temporary table is neither logged nor unlogged");
        }
        table.tuning.unlogged = unlogged && self.has_version_7();
        Ok(())
    }

    pub(super) fn set_storage_parameters(
        &self,
        table: &mut Table,
        options: &[RelationOption],
        is_partitioned: bool,
    ) -> Result<()> {
        check_parameters(options, |name| table_parameter(name).filter(|_| !is_partitioned))?;
        self.record_parameters(&mut table.tuning.parameters, options);
        Ok(())
    }

    pub(super) fn set_index_parameters(&self, tuning: &mut IndexTuning, options: &[RelationOption]) -> Result<()> {
        check_parameters(options, index_parameter).map(|()| self.record_parameters(&mut tuning.parameters, options))
    }

    fn record_parameters(&self, parameters: &mut Vec<(String, String)>, options: &[RelationOption]) {
        for (name, value) in options.iter().filter(|(name, _)| self.has_version_7() && !name.starts_with("toast.")) {
            parameters.retain(|(known, _)| known != name);
            parameters.extend(value.clone().map(|value| (name.clone(), value)));
        }
    }

    pub(super) fn set_clustered_index(&self, table: &mut Table, name: Option<&ast::Ident>) -> Result<()> {
        let is_stored = !self.catalog.partitions.is_partitioned(table.id);
        let chosen = named_index(table, name, SqlState::FEATURE_NOT_SUPPORTED, |it| {
            is_stored && it.predicate.is_none() && !it.is_inverted()
        })?;
        for (at, index) in table.indexes.iter_mut().enumerate() {
            index.tuning.is_clustered = chosen == Some(at) && self.has_version_7();
        }
        Ok(())
    }

    pub(super) fn set_replica_identity(
        &self,
        table: &mut Table,
        code: Option<u8>,
        name: Option<&ast::Ident>,
    ) -> Result<()> {
        let is_key = |it: &Index| {
            it.can_be_referenced_by(&it.columns) && it.columns.iter().all(|at| table.columns[*at].not_null)
        };
        let chosen = named_index(table, name, SqlState::WRONG_OBJECT_TYPE, is_key)?;
        if self.has_version_7() {
            table.tuning.replica_identity = code;
            table
                .indexes
                .iter_mut()
                .enumerate()
                .for_each(|(at, index)| index.tuning.is_replica_identity = chosen == Some(at));
        }
        Ok(())
    }
}
