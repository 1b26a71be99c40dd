//! Defines and changes the default and the constraints of domains.

use rockpool_catalog::{Check, Domain, StoredExpr, Table, TypeDefinition, require_no_job};
use rockpool_executor as exec;
use rockpool_parser::DomainChange;
use rockpool_parser::name::case_fold_ident;
use rockpool_plan::decode_stored_expr;
use rockpool_plan::env::Context;
use rockpool_types::{Result, SqlError, SqlState, Value};
use sqlparser::ast;

use super::{Ddl, validate_new_identifier};

pub(super) fn check_position(domain: &Domain, domain_name: &str, name: &ast::Ident) -> Result<usize> {
    let name = case_fold_ident(name);
    domain.checks.iter().position(|check| check.name == name).ok_or_else(|| {
        SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("constraint \"{name}\" of domain \"{domain_name}\" does not exist"),
        )
    })
}

fn reject_conflicting_clauses(clauses: &[DomainChange]) -> Result<()> {
    let says = |wanted: bool| clauses.iter().any(|it| matches!(it, DomainChange::NotNull(given) if *given == wanted));
    let message = match clauses.iter().filter(|it| matches!(it, DomainChange::Default(_))).count() {
        2.. => "multiple default expressions",
        _ if says(true) && says(false) => "conflicting NULL/NOT NULL constraints",
        _ => return Ok(()),
    };
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

/// Returns the positions of the columns whose type is this domain, or a domain over it.
fn columns_of_domain(table: &Table, id: u32) -> Result<Vec<usize>> {
    let mut found = Vec::new();
    for (at, column) in table.visible_columns().filter(|(_, column)| column.ty.contains_type(id)) {
        if column.ty.without_domain().contains_type(id) {
            let place = format!("{}.{}", table.name, column.name);
            return Err(SqlError::unsupported(format!(
                "validating a domain inside the arrays or rows of column \"{place}\""
            )));
        }
        found.push(at);
    }
    Ok(found)
}

/// Maximum number of CHECK constraints of one domain.
const CHECKS_MAX: usize = 100;

impl Ddl<'_> {
    pub(super) fn define_domain(
        &mut self,
        name: &str,
        base: &ast::DataType,
        clauses: &[DomainChange],
    ) -> Result<TypeDefinition> {
        reject_conflicting_clauses(clauses)?;
        let base = self.bind_part_type(base, None)?;
        let default = self.catalog.domain(&base).and_then(|parent| parent.default.clone());
        let mut domain = Domain { base, not_null: false, default, checks: vec![] };
        clauses.iter().try_for_each(|clause| self.change_domain(None, name, &mut domain, clause))?;
        Ok(TypeDefinition::Domain(domain))
    }

    /// `id` is `None` for a new domain, which has no values to validate.
    pub(super) fn change_domain(
        &mut self,
        id: Option<u32>,
        domain_name: &str,
        domain: &mut Domain,
        change: &DomainChange,
    ) -> Result<()> {
        match change {
            DomainChange::Collate(name) => self.check_part_collation(&domain.base, name)?,
            DomainChange::Default(None) => domain.default = None,
            DomainChange::Default(Some(value)) => domain.default = self.bind_column_default(value, &domain.base)?,
            DomainChange::NotNull(not_null) => {
                let violation = (SqlState::NOT_NULL_VIOLATION, "null values");
                self.validate_domain(id.filter(|_| *not_null && !domain.not_null), violation, |value, _| {
                    Ok(!value.is_null())
                })?;
                domain.not_null = *not_null;
            }
            DomainChange::AddCheck { .. } if domain.checks.len() >= CHECKS_MAX => {
                let message = format!("a domain can have at most {CHECKS_MAX} constraints");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            DomainChange::AddCheck { name, condition, valid } => {
                let name = self.free_check_name(domain, domain_name, name.as_ref())?;
                let condition = self.binder().bind_domain_check(condition, &domain.base)?;
                exec::check_domain_depth(exec::domain_check_depth(&condition))?;
                let condition = self.store_expression(&condition)?;
                self.validate_domain_check(id.filter(|_| *valid), &condition)?;
                domain.checks.push(Check::new(self.writer.allocate_oid(), name, condition, *valid));
            }
            DomainChange::Validate(name) => {
                let at = check_position(domain, domain_name, name)?;
                self.validate_domain_check(id, &domain.checks[at].condition)?;
                domain.checks[at].valid = true;
            }
            DomainChange::RenameCheck(old, new) => {
                let at = check_position(domain, domain_name, old)?;
                domain.checks[at].name = self.free_check_name(domain, domain_name, Some(new))?;
            }
            DomainChange::DropCheck { name, if_exists } => match check_position(domain, domain_name, name) {
                Ok(at) => self.writer.drop_comments(domain.checks.remove(at).id)?,
                Err(missing) => self.skip_if(*if_exists, missing)?,
            },
        }
        domain.checks.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(())
    }

    fn free_check_name(&self, domain: &Domain, domain_name: &str, given: Option<&ast::Ident>) -> Result<String> {
        let taken: Vec<String> = domain.checks.iter().map(|check| check.name.clone()).collect();
        match given.map(validate_new_identifier).transpose()? {
            None => Ok(super::names::default_name(domain_name, "", "check", |name| taken.iter().any(|it| it == name))),
            Some(name) if !taken.contains(&name) => Ok(name),
            Some(name) => {
                let message = format!("constraint \"{name}\" for domain \"{domain_name}\" already exists");
                Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
            }
        }
    }

    fn validate_domain_check(&mut self, id: Option<u32>, condition: &StoredExpr) -> Result<()> {
        let condition = decode_stored_expr(condition, None)?;
        let violation = (SqlState::CHECK_VIOLATION, "values that violate the new constraint");
        self.validate_domain(id, violation, |value, ctx| exec::satisfies_domain_check(value, &condition, ctx))
    }

    /// Tests every stored value of a domain, if one is given.
    fn validate_domain(
        &mut self,
        id: Option<u32>,
        (state, what): (SqlState, &str),
        is_valid: impl Fn(&Value, &Context<'_>) -> Result<bool>,
    ) -> Result<()> {
        let Some(id) = id else { return Ok(()) };
        for table in self.catalog.tables().filter(|table| table.user_types().iter().any(|ty| ty.contains_type(id))) {
            require_no_job(table)?;
            let columns = columns_of_domain(table, id)?;
            self.for_each_row(table, |table, row, ctx| {
                for &at in &columns {
                    if !is_valid(&row[at], ctx)? {
                        let column = &table.columns[at].name;
                        let message = format!("column \"{column}\" of table \"{}\" contains {what}", table.name);
                        return Err(SqlError::new(state, message)
                            .with_table(&table.schema, &table.name)
                            .with_column(column));
                    }
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
