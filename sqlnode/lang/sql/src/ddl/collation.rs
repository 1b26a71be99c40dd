//! Executes CREATE, ALTER and DROP COLLATION, and checks the COLLATE clauses of other definitions.

use std::collections::BTreeMap;

use rockpool_catalog::access::Securable;
use rockpool_catalog::{Collation, DEFAULT_COLLATION_OID, FIRST_USER_OID, Schema, StoredExpr, Table, TableColumn};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::decode_stored_expr;
use rockpool_types::func::{COLLATION_VERSION, check_locale};
use rockpool_types::{Privileges, Result, SqlError, SqlState, TextContext, Type, Value, decode_text};
use sqlparser::ast::{self, AlterCollationOperation, CreateCollationDefinition};

use super::drop::dependent_objects_error;
use super::generated::generated_from;
use super::{Ddl, validate_new_identifier};

const OPTIONS: [&str; 6] = ["deterministic", "lc_collate", "lc_ctype", "locale", "provider", "version"];

fn read_options(list: &[ast::SqlOption]) -> Result<BTreeMap<String, String>> {
    let mut options = BTreeMap::new();
    for option in list {
        let invalid =
            || SqlError::new(SqlState::SYNTAX_ERROR, format!("unknown or repeated collation option: {option}"));
        let ast::SqlOption::KeyValue { key, value } = option else { return Err(invalid()) };
        let value = match value {
            ast::Expr::Identifier(word) => case_fold_ident(word),
            ast::Expr::Value(literal) => literal.value.clone().into_string().unwrap_or_else(|| literal.to_string()),
            _ => return Err(invalid()),
        };
        let name = case_fold_ident(key);
        if !OPTIONS.contains(&name.as_str()) || options.insert(name, value).is_some() {
            return Err(invalid());
        }
    }
    Ok(options)
}

/// Returns whether the options name the provider ICU, and their locale.
fn provider_and_locale(options: &BTreeMap<String, String>) -> Result<(bool, String)> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    let is_icu = match options.get("provider").map(|name| name.to_lowercase()).as_deref() {
        None | Some("libc") => false,
        Some("icu") => true,
        Some(other) => return invalid(&format!("unrecognized collation provider: {other}")),
    };
    if let Some(flag) = options.get("deterministic")
        && decode_text(flag, &Type::Bool, &TextContext::utc())? == Value::Bool(false)
    {
        return Err(SqlError::unsupported("a nondeterministic collation"));
    }
    match ["locale", "lc_collate", "lc_ctype"].map(|name| options.get(name)) {
        [Some(locale), None, None] if locale.contains('@') => {
            Err(SqlError::unsupported("a locale with @ instead of a BCP 47 tag"))
        }
        [Some(locale), None, None] => Ok((is_icu, locale.clone())),
        [None, Some(locale), Some(_)] if !is_icu => Ok((false, locale.clone())),
        [Some(_), ..] => Err(SqlError::new(SqlState::SYNTAX_ERROR, "LOCALE excludes LC_COLLATE and LC_CTYPE")),
        _ => invalid("a collation needs LOCALE or, for libc, both LC_COLLATE and LC_CTYPE"),
    }
}

fn names_collation(stored: &StoredExpr, table: &Table, id: u32) -> bool {
    decode_stored_expr(stored, Some(table))
        .is_ok_and(|expr| expr.any_subexpr(&|part| part.explicit_collation() == Some(id)))
}

fn uses_collation(table: &Table, id: u32) -> bool {
    table.declared_collations().any(|declared| declared == id)
        || table.stored_expressions().into_iter().any(|stored| names_collation(stored, table, id))
        || table.job.as_ref().is_some_and(|job| uses_collation(&job.target, id))
}

impl Ddl<'_> {
    pub(super) fn create_collation(&mut self, create: &ast::CreateCollation) -> Result<()> {
        let (is_icu, locale) = match &create.definition {
            CreateCollationDefinition::Options(list) => provider_and_locale(&read_options(list)?)?,
            CreateCollationDefinition::From(name) => {
                match self.catalog.resolve_collation(&name_parts(name)?, &self.path)? {
                    Collation { id: DEFAULT_COLLATION_OID, .. } => {
                        return Err(SqlError::new(
                            SqlState::INVALID_OBJECT_DEFINITION,
                            "collation \"default\" cannot be copied",
                        ));
                    }
                    original => (original.is_icu, original.locale.clone()),
                }
            }
        };
        let (schema, name) = self.resolve_place(&create.name, false)?;
        if create.if_not_exists && self.catalog.collation_named(&schema, &name).is_some() {
            self.send_notice(SqlState::DUPLICATE_OBJECT, format!("collation \"{name}\" already exists, skipping"));
            return Ok(());
        }
        let (schema, id) = (self.place_for_collation(&schema, &name)?, self.writer.allocate_oid());
        let (owner, version) = (self.runtime.session.user.clone(), COLLATION_VERSION.to_owned());
        let collation = Collation { id, schema, name, owner, is_icu, locale, version };
        collation.language_tag().map_or(Ok(()), |tag| check_locale(&tag))?;
        self.writer.put_collation(&collation)
    }

    /// Returns the OID of a schema in which a name is free.
    fn place_for_collation(&self, schema: &str, name: &str) -> Result<u32> {
        if self.catalog.collation_named(schema, name).is_some() {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("collation \"{name}\" already exists")));
        }
        let found = self.catalog.schema(schema).filter(|_| !rockpool_catalog::is_temporary_schema(schema));
        found.map(|schema| schema.id).ok_or_else(|| SqlError::unsupported("a temporary collation"))
    }

    fn collation_for_update(&self, name: &ast::ObjectName) -> Result<Collation> {
        let collation = self.catalog.resolve_collation(&name_parts(name)?, &self.path)?;
        if collation.id < FIRST_USER_OID {
            return Err(SqlError::unsupported("changing a built-in collation"));
        }
        self.authority().require_owner(&Securable::collation(self.catalog, collation))?;
        Ok(collation.clone())
    }

    pub(super) fn alter_collation(&mut self, alter: &ast::AlterCollation) -> Result<()> {
        let mut collation = self.collation_for_update(&alter.name)?;
        match &alter.operation {
            AlterCollationOperation::RenameTo { new_name } => {
                collation.name = validate_new_identifier(new_name)?;
                self.place_for_collation(self.catalog.schema_of_collation(&collation), &collation.name)?;
            }
            AlterCollationOperation::SetSchema { schema_name } => {
                let (schema, name) = self
                    .catalog
                    .resolve_new_name(&[name_parts(schema_name)?.join("."), collation.name.clone()], &self.path)?;
                self.authority().require_on_schema(&schema, Privileges::CREATE)?;
                collation.schema = self.place_for_collation(&schema, &name)?;
            }
            AlterCollationOperation::OwnerTo(owner) => {
                self.check_new_owner(&Securable::collation(self.catalog, &collation), owner)?;
                collation.owner = self.role_name(owner);
            }
            AlterCollationOperation::RefreshVersion => collation.version = COLLATION_VERSION.to_owned(),
        }
        self.writer.put_collation(&collation)
    }

    pub(super) fn comment_on_collation(&mut self, name: &ast::ObjectName, text: Option<&str>) -> Result<()> {
        let id = self.collation_for_update(name)?.id;
        self.writer.put_comment(id, 0, text.filter(|text| !text.is_empty()))
    }

    pub(super) fn drop_collation(&mut self, name: &ast::ObjectName, if_exists: bool, cascade: bool) -> Result<()> {
        match self.collation_for_update(name) {
            Err(error) if if_exists && error.state == SqlState::UNDEFINED_OBJECT => {
                self.notice_does_not_exist("collation", &name_parts(name)?.join("."));
                Ok(())
            }
            found => {
                let found = found?;
                self.drop_routines_using(
                    ("collation", &found.name),
                    |body| body.collations.values().any(|id| *id == found.id),
                    cascade,
                )?;
                self.drop_unused_collation(&found, &|_| false, cascade)
            }
        }
    }

    pub(super) fn drop_collations_of(&mut self, schema: &Schema) -> Result<()> {
        let mut own = self.catalog.collations.values().filter(|collation| collation.schema == schema.id);
        own.try_for_each(|collation| self.drop_unused_collation(collation, &|table| table.schema == schema.name, true))
    }

    /// Drops a collation that nothing uses, apart from tables that are dropped too.
    pub(super) fn drop_unused_collation(
        &mut self,
        collation: &Collation,
        is_dropped: &dyn Fn(&Table) -> bool,
        cascade: bool,
    ) -> Result<()> {
        let mut tables = self.catalog.tables_and_views().filter(|table| !is_dropped(table));
        let Some(table) = tables.find(|table| uses_collation(table, collation.id)) else {
            return self.writer.drop_collation(collation.id);
        };
        let detail = format!("{} {} depends on collation {}", table.kind_name(), table.name, collation.name);
        Err(match cascade {
            true => SqlError::unsupported("CASCADE to the users of a collation").with_detail(detail),
            false => {
                dependent_objects_error("collation", &collation.name, detail).with_hint("Change or drop them first.")
            }
        })
    }

    /// Returns the collation that an index's key names, unless it is that of its column.
    pub(super) fn key_collation(&self, key: &ast::Expr, column: &TableColumn) -> Result<Option<u32>> {
        match key {
            ast::Expr::Nested(inner) => self.key_collation(inner, column),
            ast::Expr::Collate { collation, .. } => {
                let named = self.binder().find_collation(collation, &column.ty)?.map(|it| it.id);
                Ok(named.filter(|id| *id != column.collation.unwrap_or(DEFAULT_COLLATION_OID)))
            }
            _ => Ok(None),
        }
    }

    /// Sets a column's collation as part of a change of its type.
    pub(super) fn change_collation(
        &self,
        table: &mut Table,
        at: usize,
        ty: &Type,
        name: Option<&ast::ObjectName>,
    ) -> Result<()> {
        let collation = name.map_or(Ok(None), |name| self.binder().column_collation(name, ty))?;
        let [old, new] = [table.columns[at].collation, collation].map(|id| self.catalog.collation(id?)?.language_tag());
        let mut conditions =
            table.checks.iter().map(|check| &check.condition).chain(table.indexes.iter().flat_map(|it| &it.predicate));
        if old != new
            && (!generated_from(table, at).is_empty() || conditions.any(|it| it.referenced_columns().contains(&at)))
        {
            return Err(SqlError::unsupported("changing the locale of a column that an expression of the table reads"));
        }
        table.columns[at].collation = collation;
        Ok(())
    }

    /// Checks the COLLATE clause of a domain or of a composite type's field, which is not stored.
    pub(super) fn check_part_collation(&self, ty: &Type, name: &ast::ObjectName) -> Result<()> {
        match self.binder().find_collation(name, ty)?.and_then(Collation::language_tag) {
            Some(_) => Err(SqlError::unsupported("a locale's collation in a domain or composite type")),
            None => Ok(()),
        }
    }
}
