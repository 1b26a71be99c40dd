//! Determines which relations a schema change will affect, before it runs.
//!
//! Names are resolved exactly as the change will resolve them, with the same catalog and search path. Unresolved names
//! are omitted, since the change will fail on them or skip them.

use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{Catalog, Relation};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{Alter, AlterAction, ObjectKind, SequenceOption, SyntaxTree, TypeAction, TypeStatement};
use rockpool_plan::TableAccess;
use rockpool_types::PG_CATALOG;
use sqlparser::ast::{self, AlterTableOperation, ColumnOption, ObjectType, Statement as Ast, TableConstraint};

struct AccessCollector<'a> {
    catalog: &'a Catalog,
    path: Vec<String>,
    touched: Vec<TableAccess>,
}

/// Returns the relations that a schema change creates, alters, drops or references in a foreign key. A schema is listed
/// with an empty relation name.
pub(crate) fn affected_relations(statement: &SyntaxTree, catalog: &Catalog, session: &SessionInfo) -> Vec<TableAccess> {
    let mut found = AccessCollector { catalog, path: catalog.usable_search_path(session), touched: vec![] };
    let ast = match statement {
        SyntaxTree::Sql(ast) => ast,
        SyntaxTree::Type(statement) => {
            found.add_type_statement(statement);
            return found.touched;
        }
        // These check the cluster's own objects themselves.
        SyntaxTree::Access(_) | SyntaxTree::Database(_) => return found.touched,
        SyntaxTree::Alter(alter) => {
            found.add_altered(alter);
            return found.touched;
        }
        SyntaxTree::CreateView(create) => {
            found.add_new(&create.name);
            return found.touched;
        }
        SyntaxTree::Refresh(refresh) => {
            found.add_existing(&refresh.name);
            return found.touched;
        }
        SyntaxTree::CommentOnConstraint { table, .. } => {
            found.add_existing(table);
            return found.touched;
        }
        SyntaxTree::Routine(_)
        | SyntaxTree::Trigger(_)
        | SyntaxTree::Do(_)
        | SyntaxTree::Upkeep(_)
        | SyntaxTree::Channel(_)
        | SyntaxTree::Kind => return found.touched,
    };
    match ast {
        Ast::CreateTable(create) => {
            create
                .partition_of
                .iter()
                .chain(create.inherits.iter().flatten())
                .for_each(|parent| found.add_existing(parent));
            found.add_new(&create.name);
            create.columns.iter().for_each(|column| found.add_column_references(column));
            create.constraints.iter().for_each(|constraint| found.add_constraint_references(constraint));
        }
        Ast::CreateCollation(create) => found.add_new(&create.name),
        Ast::AlterCollation(ast::AlterCollation {
            operation: ast::AlterCollationOperation::SetSchema { schema_name },
            ..
        }) => found.add_schema(schema_name),
        Ast::CreateIndex(create) => found.add_existing(&create.table_name),
        Ast::CreateSchema {
            schema_name: ast::SchemaName::Simple(name) | ast::SchemaName::NamedAuthorization(name, _),
            ..
        } => found.add_schema(name),
        Ast::CreateSequence { name, owned_by, .. } => {
            found.add_new(name);
            owned_by.iter().for_each(|column| found.add_table_of_column(column));
        }
        Ast::Comment { object_type: ast::CommentObject::Schema, object_name, .. } => found.add_schema(object_name),
        Ast::Comment { object_type: ast::CommentObject::Column, object_name, .. } => {
            found.add_table_of_column(object_name);
        }
        Ast::Comment { object_name, .. } => found.add_existing(object_name),
        Ast::Truncate(truncate) => truncate.table_names.iter().for_each(|target| found.add_existing(&target.name)),
        Ast::Drop { object_type: ObjectType::Schema, names, .. } => {
            names.iter().for_each(|name| found.add_schema(name))
        }
        Ast::Drop { names, .. } => names.iter().for_each(|name| found.add_existing(name)),
        _ => {}
    }
    found.touched
}

impl AccessCollector<'_> {
    fn add(&mut self, schema: &str, name: &str) {
        self.touched.push(TableAccess { schema: schema.to_owned(), name: name.to_owned(), change: true });
    }

    fn add_altered(&mut self, alter: &Alter) {
        match alter.kind {
            ObjectKind::Schema => self.add_schema(&alter.name),
            _ => self.add_existing(&alter.name),
        }
        for action in &alter.actions {
            match action {
                AlterAction::SetSchema(schema) => self.add(&case_fold_ident(schema), ""),
                AlterAction::Partition(name, _) | AlterAction::Inherit(name) => self.add_existing(name),
                AlterAction::Sequence(options) => {
                    for option in options {
                        if let SequenceOption::OwnedBy(Some(column)) = option {
                            self.add_table_of_column(column);
                        }
                    }
                }
                AlterAction::Table(operation) => match operation.as_ref() {
                    AlterTableOperation::AddColumn { column_def, .. } => self.add_column_references(column_def),
                    AlterTableOperation::AddConstraint { constraint, .. } => self.add_constraint_references(constraint),
                    _ => {}
                },
                _ => {}
            }
        }
    }

    fn add_type_statement(&mut self, statement: &TypeStatement) {
        match &statement.action {
            TypeAction::CreateEnum(_) | TypeAction::CreateDomain(..) | TypeAction::CreateComposite(_) => {
                return self.add_new(&statement.names[0]);
            }
            TypeAction::SetSchema(schema) => self.add(&case_fold_ident(schema), ""),
            _ => {}
        }
        statement.names.iter().for_each(|name| self.add_type(name));
    }

    fn add_type(&mut self, name: &ast::ObjectName) {
        let ty = self.catalog.resolve_type(&name_parts(name).unwrap_or_default(), &self.path);
        if let Some(entry) = ty.and_then(|ty| self.catalog.user_type(ty.oid())) {
            self.add(&entry.schema, &entry.name);
        }
    }

    fn add_schema(&mut self, name: &ast::ObjectName) {
        if let Ok(parts) = name_parts(name) {
            self.add(&parts.join("."), "");
        }
    }

    /// Records an existing relation.
    fn add_existing(&mut self, name: &ast::ObjectName) {
        let Ok(parts) = name_parts(name) else { return };
        match self.catalog.resolve_relation(&parts, &self.path) {
            Ok(Some(Relation::Table(table) | Relation::View(table) | Relation::Index(table, _))) => {
                self.add(&table.schema, &table.name)
            }
            Ok(Some(Relation::Sequence(sequence))) => self.add(&sequence.schema, &sequence.name),
            Ok(None) | Err(_) => {}
        }
    }

    /// Records the table of a qualified column name.
    fn add_table_of_column(&mut self, column: &ast::ObjectName) {
        let mut table = column.clone();
        table.0.pop();
        self.add_existing(&table);
        self.add_type(&table);
    }

    /// Records a relation that the statement creates.
    fn add_new(&mut self, name: &ast::ObjectName) {
        let Ok(parts) = name_parts(name) else { return };
        let path: Vec<String> = self.path.iter().filter(|schema| *schema != PG_CATALOG).cloned().collect();
        if let Ok((schema, name)) = self.catalog.resolve_new_name(&parts, &path) {
            self.add(&schema, &name);
        }
    }

    fn add_column_references(&mut self, column: &ast::ColumnDef) {
        super::like::like_source(column).into_iter().for_each(|source| self.add_existing(source));
        for option in &column.options {
            if let ColumnOption::ForeignKey(key) = &option.option {
                self.add_existing(&rockpool_parser::referenced_table_and_set_columns(key).0);
            }
        }
    }

    fn add_constraint_references(&mut self, constraint: &TableConstraint) {
        if let TableConstraint::ForeignKey(key) = constraint {
            self.add_existing(&rockpool_parser::referenced_table_and_set_columns(key).0);
        }
    }
}
