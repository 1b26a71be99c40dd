//! Makes a table the child of others, and separates it from them.

use rockpool_catalog::access::Securable;
use rockpool_catalog::access::meta::is_internal_schema;
use rockpool_catalog::{Check, Table, TableColumn, is_temporary_schema};
use rockpool_types::{Result, SqlError, SqlState, Value};
use sqlparser::ast;

use crate::ddl::table::check_new_column;
use crate::ddl::{Ddl, fail};

pub(super) fn require_same_type(a: &TableColumn, b: &TableColumn) -> Result<()> {
    let (state, what) = match () {
        () if a.ty != b.ty => (SqlState::DATATYPE_MISMATCH, "type"),
        () if a.collation != b.collation => (SqlState::COLLATION_MISMATCH, "collation"),
        () => return Ok(()),
    };
    fail(state, format!("inherited column \"{}\" has a {what} conflict", a.name))
}

/// Adds a copy of a parent's column, without its identity or generation expression. Returns its position.
pub(super) fn push_inherited_column(table: &mut Table, column: &TableColumn) -> Result<usize> {
    check_new_column(table, &column.name)?;
    table.columns.push(TableColumn {
        default: None,
        identity: None,
        generated: None,
        missing: Value::Null,
        is_local: false,
        ..column.clone()
    });
    Ok(table.columns.len() - 1)
}

impl Ddl<'_> {
    /// Adds a table to the parents of another, if the two may be related. Returns the parent.
    fn link_to_parent(&mut self, table: &mut Table, name: &ast::ObjectName) -> Result<Table> {
        let (parent, partitions) = (self.table_for_update(name)?, &self.catalog.partitions);
        self.authority().require_on_schema(&parent.schema, rockpool_types::Privileges::USAGE)?;
        self.authority().require_control(&Securable::table(&parent))?;
        // Access to a parent is access to its children.
        if is_internal_schema(&parent.schema) || is_internal_schema(&table.schema) {
            return Err(SqlError::unsupported("inheritance in the cluster's own schemas"));
        }
        let is_circular = self.catalog.table_and_descendants(table.id).iter().any(|it| it.id == parent.id);
        let (state, reason) = match () {
            () if partitions.is_member(parent.id) || partitions.is_member(table.id) => {
                (SqlState::WRONG_OBJECT_TYPE, "partitions and partitioned tables take no part in inheritance")
            }
            () if table.of_type.is_some() => (SqlState::WRONG_OBJECT_TYPE, "typed tables cannot inherit"),
            () if is_temporary_schema(&parent.schema) && parent.schema != table.schema => {
                (SqlState::WRONG_OBJECT_TYPE, "it is temporary")
            }
            () if table.parents.contains(&parent.id) => (SqlState::DUPLICATE_TABLE, "it is already a parent"),
            () if is_circular => (SqlState::DUPLICATE_TABLE, "circular inheritance is not allowed"),
            () => {
                table.parents.push(parent.id);
                // Storing the parent makes the transactions that took it for childless conflict.
                return self.writer.put_table(&parent).map(|()| parent);
            }
        };
        fail(state, format!("cannot inherit from relation \"{}\": {reason}", parent.name))
    }

    /// Gives a new table the columns of the tables after INHERITS, and returns those.
    pub(in crate::ddl) fn start_child(&mut self, table: &mut Table, create: &ast::CreateTable) -> Result<Vec<Table>> {
        let Some(names) = &create.inherits else { return Ok(vec![]) };
        if create.partition_of.is_some() || names.is_empty() {
            return fail(SqlState::SYNTAX_ERROR, "syntax error at or near \"INHERITS\"");
        }
        if self.source.extracted_clauses().partition_by(&create.name).is_some() {
            return fail(SqlState::INVALID_OBJECT_DEFINITION, "cannot create partitioned table as inheritance child");
        }
        let parents = names.iter().map(|name| self.link_to_parent(table, name)).collect::<Result<Vec<_>>>()?;
        for (_, column) in parents.iter().flat_map(Table::visible_columns) {
            let Some(at) = table.column_position(&column.name) else {
                push_inherited_column(table, column)?;
                continue;
            };
            self.send_notice(
                SqlState::SUCCESSFUL_COMPLETION,
                format!("merging multiple inherited definitions of column \"{}\"", column.name),
            );
            require_same_type(&table.columns[at], column)?;
            table.columns[at].not_null |= column.not_null;
        }
        Ok(parents)
    }

    /// Returns the position of a column that is being declared: that of the inherited one of its name, or the next.
    pub(in crate::ddl) fn place_for_column(table: &Table, name: &str) -> Result<usize> {
        match table.column_position(name).filter(|at| !table.columns[*at].is_local) {
            Some(at) => Ok(at),
            None => check_new_column(table, name).map(|()| table.columns.len()),
        }
    }

    /// Puts a declared column at its [place](Self::place_for_column).
    pub(in crate::ddl) fn put_column(&self, table: &mut Table, at: usize, column: TableColumn) -> Result<()> {
        match table.columns.get_mut(at) {
            Some(inherited) => {
                self.notice_merge("column", &column.name);
                require_same_type(inherited, &column)?;
                *inherited = TableColumn { not_null: inherited.not_null || column.not_null, ..column };
            }
            None => table.columns.push(column),
        }
        Ok(())
    }

    pub(in crate::ddl) fn notice_merge(&self, noun: &str, name: &str) {
        self.send_notice(
            SqlState::SUCCESSFUL_COMPLETION,
            format!("merging {noun} \"{name}\" with inherited definition"),
        );
    }

    /// Gives a new table that has all its columns the defaults, generation expressions and checks of its parents.
    pub(in crate::ddl) fn finish_child(
        &mut self,
        table: &mut Table,
        parents: &[Table],
        defs: &[ast::ColumnDef],
    ) -> Result<()> {
        for at in (0..table.columns.len()).filter(|_| !parents.is_empty()) {
            let def =
                defs.iter().find(|def| rockpool_parser::name::case_fold_ident(&def.name) == table.columns[at].name);
            let declares_default =
                def.iter().flat_map(|def| &def.options).any(|it| matches!(it.option, ast::ColumnOption::Default(_)));
            self.inherit_value(table, at, parents, declares_default)?;
        }
        for parent in parents {
            for check in parent.checks.iter().filter(|check| !check.no_inherit) {
                self.inherit_check(parent, &Check { valid: true, ..check.clone() }, table)?;
            }
        }
        Ok(())
    }

    /// Gives a column the default or generation expression that its parents agree on, unless it has its own.
    fn inherit_value(&self, table: &mut Table, at: usize, parents: &[Table], declares_default: bool) -> Result<()> {
        let own = table.columns[at].clone();
        let sources =
            || parents.iter().filter_map(|parent| Some((parent, &parent.columns[parent.column_position(&own.name)?])));
        let refuse = |state, why: &str| fail(state, format!("inherited column \"{}\" {why}", own.name));
        let is_generated = sources().any(|(_, column)| column.generated.is_some());
        if is_generated && sources().any(|(_, column)| column.generated.is_none()) {
            return refuse(SqlState::DATATYPE_MISMATCH, "has a generation conflict");
        }
        if declares_default || own.default.is_some() || own.generated.is_some() {
            return if is_generated {
                refuse(SqlState::INVALID_COLUMN_DEFINITION, "is generated in its parent")
            } else {
                Ok(())
            };
        }
        let mut values = sources()
            .filter(|(_, it)| it.identity.is_none())
            .filter_map(|(parent, it)| Some((parent, it.generated.as_ref().or(it.default.as_ref())?)));
        let Some((parent, value)) = values.next() else { return Ok(()) };
        if values.any(|(other, its)| self.render(its, other, false) != self.render(value, parent, false)) {
            return refuse(SqlState::INVALID_COLUMN_DEFINITION, "has conflicting default values");
        }
        if is_generated {
            return self.set_generation_expression(table, at, &self.reparse(value, parent)?);
        }
        table.columns[at].default = Some(value.clone());
        Ok(())
    }

    /// Copies a check of an ancestor, unless the table has the same. The caller validates the rows.
    pub(super) fn inherit_check(&mut self, parent: &Table, check: &Check, table: &mut Table) -> Result<()> {
        if self.has_matching_check(parent, check, table)? {
            return Ok(());
        }
        let name = self.choose_constraint_name(table, Some(check.name.clone()), &[], "check")?;
        let condition = self.bind_check_condition(table, &self.reparse(&check.condition, parent)?)?;
        table
            .checks
            .push(Check { is_local: false, ..Check::new(self.writer.allocate_oid(), name, condition, check.valid) });
        Ok(())
    }

    /// Returns true if a table has a check with this name and condition. Fails if that cannot stand for the parent's.
    pub(in crate::ddl) fn has_matching_check(&self, parent: &Table, check: &Check, table: &Table) -> Result<bool> {
        let own = table.checks.iter().find(|own| own.name == check.name);
        match own
            .filter(|own| self.render(&own.condition, table, false) == self.render(&check.condition, parent, false))
        {
            Some(own) if own.no_inherit || check.no_inherit || (check.valid && !own.valid) => fail(
                SqlState::INVALID_OBJECT_DEFINITION,
                format!("constraint \"{}\" of \"{}\" conflicts in NO INHERIT or NOT VALID", own.name, table.name),
            ),
            found => Ok(found.is_some()),
        }
    }

    /// Checks that an existing table has all that a child or partition would have from this parent.
    pub(in crate::ddl) fn require_matches_parent(&self, parent: &Table, table: &Table) -> Result<()> {
        let refuse = |noun: &str, name: &str| {
            fail(
                SqlState::DATATYPE_MISMATCH,
                format!("table \"{}\" does not match its parent in {noun} \"{name}\"", table.name),
            )
        };
        for (_, wanted) in parent.visible_columns() {
            let Some(own) = table.column_position(&wanted.name).map(|at| &table.columns[at]) else {
                return refuse("column", &wanted.name);
            };
            require_same_type(wanted, own)?;
            let computed = own.generated.as_ref().map(|it| self.render(it, table, false));
            if (wanted.not_null && !own.not_null)
                || wanted.generated.as_ref().is_some_and(|it| Some(self.render(it, parent, false)) != computed)
            {
                return refuse("column", &wanted.name);
            }
        }
        for check in parent.checks.iter().filter(|check| !check.no_inherit) {
            if !self.has_matching_check(parent, check, table)? {
                return refuse("constraint", &check.name);
            }
        }
        Ok(())
    }

    pub(in crate::ddl) fn add_parent(&mut self, table: &mut Table, name: &ast::ObjectName) -> Result<()> {
        self.forbid_job();
        let parent = self.link_to_parent(table, name)?;
        self.require_matches_parent(&parent, table)
    }

    pub(in crate::ddl) fn remove_parent(&mut self, table: &mut Table, name: &ast::ObjectName) -> Result<()> {
        self.forbid_job();
        if self.catalog.partitions.parent(table.id).is_some() {
            return fail(SqlState::WRONG_OBJECT_TYPE, "cannot change inheritance of a partition");
        }
        let parent = self.require_relation(name)?.id();
        if !table.parents.contains(&parent) {
            return fail(SqlState::UNDEFINED_TABLE, format!("{name} is not a parent of relation \"{}\"", table.name));
        }
        table.parents.retain(|id| *id != parent);
        let others: Vec<&Table> =
            table.parents.iter().filter_map(|id| self.catalog.table_by_id(*id)).map(AsRef::as_ref).collect();
        make_uninherited_local(table, &others);
        Ok(())
    }
}

/// Makes the columns and checks that no parent has the table's own.
pub(super) fn make_uninherited_local(table: &mut Table, parents: &[&Table]) {
    for column in &mut table.columns {
        column.is_local |= parents.iter().all(|parent| parent.column_position(&column.name).is_none());
    }
    for check in &mut table.checks {
        check.is_local |= parents.iter().all(|parent| parent.inheritable_check(&check.name).is_none());
    }
}
