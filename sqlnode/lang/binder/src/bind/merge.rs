//! Binds MERGE, as a join of the source with the target and a list of actions.

use rockpool_plan::{Expr, JoinKind, Merge, MergeAction, MergeClause, Plan, RowChecks};
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, MergeClauseKind, MergeInsertKind, MergeUpdateKind};

use super::dml::update_event;
use super::foreign_key_actions::RowEvent;
use super::from::build_join;
use super::target::Target;
use super::{Binder, Scope};

impl Binder<'_> {
    pub(super) fn bind_merge(&mut self, merge: &ast::Merge) -> Result<Merge> {
        if !merge.into || merge.output.is_some() || !merge.optimizer_hints.is_empty() || merge.clauses.is_empty() {
            return Err(unknown_syntax_error());
        }
        let target = self.bind_target_factor(&merge.table)?;
        if target.is_view {
            return Err(SqlError::unsupported("MERGE into a view"));
        }
        let (source, source_scope) =
            self.bind_from(&[ast::TableWithJoins { relation: merge.source.clone(), joins: vec![] }])?;
        let mut both = Scope { tables: vec![target.entry.clone()] };
        both.merge(source_scope.clone())?;
        let on = self.within_scope(&both, |binder| binder.bind_condition(&merge.on, "JOIN/ON"))?;
        let mut clauses: Vec<MergeClause> = Vec::new();
        for clause in &merge.clauses {
            let matched = match clause.clause_kind {
                MergeClauseKind::Matched => true,
                MergeClauseKind::NotMatched => false,
                _ => return Err(unknown_syntax_error()),
            };
            if clauses.iter().any(|earlier| earlier.matched == matched && earlier.condition.is_none()) {
                let message = "unreachable WHEN clause specified after unconditional WHEN clause";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            clauses.push(self.within_scope(if matched { &both } else { &source_scope }, |binder| {
                let condition = clause.predicate.as_ref().map(|condition| binder.bind_condition(condition, "WHEN"));
                let condition = condition.transpose()?;
                Ok(MergeClause {
                    matched,
                    condition,
                    action: binder.bind_merge_action(&clause.action, matched, &target)?,
                })
            })?);
        }
        let events = clauses.iter().filter_map(|clause| match &clause.action {
            MergeAction::Update(assignments) => Some(update_event(assignments)),
            MergeAction::Delete => Some(RowEvent::Removed),
            MergeAction::Insert(_) | MergeAction::Nothing => None,
        });
        let table = target.table().clone();
        let (checks, referrers) = (RowChecks::for_table(&table)?, self.plan_foreign_key_actions(&table, events)?);
        let kind = if clauses.iter().all(|clause| clause.matched) { JoinKind::Inner } else { JoinKind::Left };
        let ids = target.row().into_iter().chain(source.output_columns());
        let columns = ids.map(|id| (id, Expr::column(id, Type::Unknown))).collect();
        let input = Box::new(build_join(kind, source, target.rows(), on.into_conjuncts(), false));
        Ok(Merge { table, source: Plan::Project { input, columns }, clauses, checks, referrers })
    }

    fn bind_merge_action(&mut self, action: &ast::MergeAction, matched: bool, target: &Target) -> Result<MergeAction> {
        Ok(match action {
            ast::MergeAction::DoNothing { .. } => MergeAction::Nothing,
            ast::MergeAction::Delete { .. } if matched => MergeAction::Delete,
            ast::MergeAction::Update(ast::MergeUpdateExpr {
                kind: MergeUpdateKind::Set(assignments),
                update_predicate: None,
                delete_predicate: None,
                ..
            }) if matched => MergeAction::Update(self.bind_assignments(assignments, target)?),
            ast::MergeAction::Insert(ast::MergeInsertExpr {
                insert_token,
                columns,
                kind: MergeInsertKind::Values(values),
                insert_predicate: None,
                ..
            }) if !matched && values.rows.len() == 1 => {
                let overriding = self.source.extracted_clauses().overriding_at(insert_token.0.span.start);
                let targets = self.bind_insert_targets(columns, target)?;
                MergeAction::Insert(
                    self.bind_insert_values(target.table(), &values.rows, targets, overriding)?.concat(),
                )
            }
            _ => return Err(unknown_syntax_error()),
        })
    }

    fn within_scope<T>(&mut self, scope: &Scope, run: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.scopes.push(scope.clone());
        let bound = run(self);
        self.scopes.pop();
        bound
    }
}

/// The error for the forms of MERGE that the parser accepts from other dialects.
fn unknown_syntax_error() -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "syntax error in MERGE")
}
