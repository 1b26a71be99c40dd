//! Executes the PARTITION BY and PARTITION OF clauses of CREATE TABLE.

use std::collections::BTreeSet;

use rockpool_catalog::{
    PartitionBound, PartitionKeyPart, PartitionStrategy, Partitioning, RangeEnd, Table, is_hashable,
};
use rockpool_executor as exec;
use rockpool_parser::name::case_fold_ident;
use rockpool_parser::{KeyElement, PartitionBy};
use rockpool_plan::env::Context;
use rockpool_plan::{CacheIdAllocator, Expr, resolve_exprs};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};
use sqlparser::ast::{self, ColumnOption, ForValues, PartitionBoundValue};

use super::fail;
use crate::ddl::Ddl;
use crate::ddl::generated::check_immutable;

const KEY_PARTS_MAX: usize = 32;

/// Checks that each partition can enforce the constraints alone. Equal keys must therefore meet in one partition.
pub(super) fn check_constraints(table: &Table, partitioning: &Partitioning) -> Result<()> {
    if table.checks.iter().any(|check| check.no_inherit) {
        return fail(SqlState::INVALID_TABLE_DEFINITION, "cannot add NO INHERIT constraint to partitioned table");
    }
    if table.indexes.iter().any(|index| index.is_exclusion()) {
        return Err(SqlError::unsupported("an exclusion constraint on a partitioned table"));
    }
    let unique = table.declared_indexes().iter().filter(|index| index.unique);
    for index in unique {
        if !partitioning.key.iter().all(|part| part.column.is_some_and(|at| index.columns.contains(&at))) {
            let message = "unique constraint on partitioned table must include all partitioning columns";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_detail(format!("\"{}\" does not contain the partition key of \"{}\".", index.name, table.name)));
        }
    }
    Ok(())
}

/// Rejects the tables that cannot be part of a tree.
pub(super) fn check_may_be_member(table: &Table) -> Result<()> {
    // Access to a partitioned table is access to its partitions.
    if rockpool_catalog::access::meta::is_internal_schema(&table.schema) {
        return Err(SqlError::unsupported(format!("partitioning in the schema {}", table.schema)));
    }
    Ok(())
}

impl Ddl<'_> {
    /// Checks the column options of a new partition or typed table, which has its columns already, and applies NOT NULL.
    pub(in crate::ddl) fn apply_column_options(table: &mut Table, create: &ast::CreateTable) -> Result<()> {
        let mut named = BTreeSet::new();
        for def in &create.columns {
            let at = table.column_or_error(&case_fold_ident(&def.name))?;
            let column = &mut table.columns[at];
            if !named.insert(at) {
                return fail(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{}\" specified more than once", column.name),
                );
            }
            for option in &def.options {
                match &option.option {
                    ColumnOption::NotNull => column.not_null = true,
                    ColumnOption::Default(_) if column.generated.is_none() => {}
                    ColumnOption::Default(_) | ColumnOption::Generated { .. } => {
                        return Err(SqlError::unsupported(format!("{} in a partition or typed table", option.option)));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Attaches a new table to its parent and stores its partition key, if it has those.
    pub(in crate::ddl) fn finish_partitioning(
        &mut self,
        table: &mut Table,
        create: &ast::CreateTable,
        parent: Option<&Table>,
    ) -> Result<()> {
        if let (Some(parent), Some(bound)) = (parent, &create.for_values) {
            self.add_partition(parent, table, bound)?;
        }
        let Some(clause) = self.source.extracted_clauses().partition_by(&create.name) else { return Ok(()) };
        self.runtime.session.require_version(7, "a partitioned table")?;
        check_may_be_member(table)?;

        let partitioning = self.bind_partition_key(table, clause)?;
        check_constraints(table, &partitioning)?;
        self.writer.put_partition_key(table.id, &partitioning)
    }

    fn bind_partition_key(&self, table: &Table, clause: &PartitionBy) -> Result<Partitioning> {
        let name = case_fold_ident(&clause.strategy);
        let Some(strategy) = PartitionStrategy::ALL.into_iter().find(|it| it.name() == name) else {
            return fail(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized partitioning strategy \"{name}\""));
        };
        if clause.key.len() > KEY_PARTS_MAX {
            return fail(SqlState::TOO_MANY_COLUMNS, format!("a partition key has at most {KEY_PARTS_MAX} columns"));
        }
        if strategy == PartitionStrategy::List && clause.key.len() > 1 {
            return fail(SqlState::INVALID_OBJECT_DEFINITION, "the key of a list partitioning has only one column");
        }
        for (given, _) in clause.key.iter().filter(|_| strategy == PartitionStrategy::Range) {
            let mut binder = self.binder();
            if binder.bind_key_expr(given, table).is_ok_and(|key| binder.has_locale(&key)) {
                return Err(SqlError::unsupported("range partitioning by a locale's collation"));
            }
        }
        let key = clause.key.iter().map(|element| self.bind_key_part(table, element)).collect::<Result<Vec<_>>>()?;
        match key.iter().find(|part| strategy == PartitionStrategy::Hash && !is_hashable(part.ty.without_domain())) {
            Some(part) => Err(SqlError::unsupported(format!("hash partitioning by type {}", part.ty))),
            None => Ok(Partitioning::new(strategy, key)),
        }
    }

    fn bind_key_part(&self, table: &Table, (given, class): &KeyElement) -> Result<PartitionKeyPart> {
        if matches!(given, ast::Expr::Identifier(name) if rockpool_catalog::is_system_column(&case_fold_ident(name))) {
            return fail(SqlState::INVALID_OBJECT_DEFINITION, "cannot use a system column in a partition key");
        }
        let bound = self.with_preview_binder(|binder| binder.bind_key_expr(given, table))?.uncollated().clone();
        check_immutable(&bound, "partition key expression")?;
        let (expr, ty) = (self.store_expression(&bound)?, bound.ty());
        let read = expr.referenced_columns();
        if read.is_empty() || read.iter().any(|at| table.columns[*at].generated.is_some()) {
            return fail(
                SqlState::INVALID_OBJECT_DEFINITION,
                "cannot use a constant or a generated column as partition key",
            );
        }
        if ty == Type::Record {
            return fail(SqlState::INVALID_TABLE_DEFINITION, "a partition key cannot have pseudo-type record");
        }
        if ty == Type::Json || rockpool_types::func::resolve_operator("<", Some(&ty), &ty).is_err() {
            return fail(SqlState::UNDEFINED_OBJECT, format!("data type {ty} has no default operator class"));
        }
        class.iter().try_for_each(|class| self.resolve_operator_class(class, &ty).map(drop))?;
        let column = matches!(bound, Expr::Column { .. }).then_some(read[0]);
        // Replacing the function would leave rows in partitions where nothing finds them.
        if bound.any_subexpr(&|part| matches!(part, Expr::Call { function, .. } if function.routine().is_some())) {
            return Err(SqlError::unsupported("a user-defined function in a partition key"));
        }
        let element = ty.without_domain().element().unwrap_or(&ty);
        if element.without_domain().fields().is_some() || (column.is_none() && !expr.user_types().is_empty()) {
            return Err(SqlError::unsupported(
                "a composite type, or an expression with a user-defined type, as partition key",
            ));
        }
        Ok(PartitionKeyPart { expr, column, ty })
    }

    pub(super) fn bind_bound(&mut self, parent: &Partitioning, given: &ForValues) -> Result<PartitionBound> {
        match (given, parent.strategy) {
            (ForValues::Default, PartitionStrategy::Range | PartitionStrategy::List) => Ok(PartitionBound::Default),
            (ForValues::In(list), PartitionStrategy::List) => {
                let values = list.iter().map(|value| self.eval_bound_value(value, &parent.key[0].ty));
                let (mut values, mut seen) = (values.collect::<Result<Vec<_>>>()?, BTreeSet::new());
                values.retain(|value| seen.insert(value.clone()));
                Ok(PartitionBound::List(values))
            }
            (ForValues::From { from, to }, PartitionStrategy::Range) => {
                let (from, to) = (self.bind_range_ends(parent, from)?, self.bind_range_ends(parent, to)?);
                if from >= to {
                    return fail(SqlState::INVALID_OBJECT_DEFINITION, "empty range bound specified for partition");
                }
                Ok(PartitionBound::Range(from, to))
            }
            (ForValues::With { modulus, remainder }, PartitionStrategy::Hash) => {
                hash_bound(parent, *modulus, *remainder)
            }
            (_, strategy) => fail(
                SqlState::INVALID_TABLE_DEFINITION,
                format!("invalid bound specification for a {} partition", strategy.name()),
            ),
        }
    }

    fn bind_range_ends(&mut self, parent: &Partitioning, given: &[PartitionBoundValue]) -> Result<Vec<RangeEnd>> {
        if given.len() != parent.key.len() {
            return fail(
                SqlState::INVALID_TABLE_DEFINITION,
                "FROM and TO need one value for each column of the partition key",
            );
        }
        let mut ends = Vec::new();
        for (given, part) in given.iter().zip(&parent.key) {
            let end = match given {
                PartitionBoundValue::MinValue => RangeEnd::Min,
                PartitionBoundValue::MaxValue => RangeEnd::Max,
                PartitionBoundValue::Expr(value) => RangeEnd::At(self.eval_bound_value(value, &part.ty)?),
            };
            if end == RangeEnd::At(Value::Null) {
                return fail(SqlState::INVALID_OBJECT_DEFINITION, "cannot specify NULL in range bound");
            }
            if ends.last().is_some_and(|last| !matches!(last, RangeEnd::At(_)) && *last != end) {
                return fail(
                    SqlState::DATATYPE_MISMATCH,
                    "MINVALUE or MAXVALUE must be repeated to the end of its bound",
                );
            }
            ends.push(end);
        }
        Ok(ends)
    }

    fn eval_bound_value(&mut self, given: &ast::Expr, ty: &Type) -> Result<Value> {
        let refused = || fail(SqlState::FEATURE_NOT_SUPPORTED, "cannot use a column or subquery in a partition bound");
        let mut value = match self.binder().bind_stored_expr(given, None, ty) {
            Err(error) if error.state == SqlState::UNDEFINED_COLUMN => return refused(),
            Ok(value) if value.has_subquery() => return refused(),
            other => other?,
        };
        resolve_exprs(&mut [&mut value], &[], &mut CacheIdAllocator::default())?;
        exec::eval_constant(&value, &Context::new(self.writer.store(), self.runtime))
    }
}

fn hash_bound(parent: &Partitioning, modulus: u64, remainder: u64) -> Result<PartitionBound> {
    if remainder >= modulus || i32::try_from(modulus).is_err() {
        return fail(
            SqlState::INVALID_TABLE_DEFINITION,
            "the modulus of a hash partition must be an integer above its remainder",
        );
    }
    let (modulus, remainder) = (modulus as u32, remainder as u32);
    match parent.hashes.keys().find(|other| !modulus.is_multiple_of(**other) && !other.is_multiple_of(modulus)) {
        Some(other) => fail(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("modulus {modulus} is neither a factor nor a multiple of another partition's modulus {other}"),
        ),
        None => Ok(PartitionBound::Hash { modulus, remainder }),
    }
}
