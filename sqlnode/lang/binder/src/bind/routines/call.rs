//! Binds calls of user-defined functions, CALL and DO.

use std::sync::Arc;

use rockpool_catalog::access::Authority;
use rockpool_catalog::{INLINE_BLOCK_OID, ParameterMode, Polymorphism, Routine, RoutineKind, ViewSource};
use rockpool_plan::{Expr, FunctionCall, MainPlan, OutputColumn, Plan, Position, decode_stored_expr};
use rockpool_types::func::{
    FunctionKind, RecordFields, ResolvedFunction, UserRoutine, Volatility, function_exists, function_kind,
    resolve_function,
};
use rockpool_types::{CastContext, PG_CATALOG, Privileges, Result, SqlError, SqlState, Type, Value};
use sqlparser::ast;

use super::overload::{Candidate, Notation, best_candidates, resolve_routine, undetermined_error};
use crate::bind::call::CallParts;
use crate::bind::{Binder, Scope, ScopeColumn};

/// Unqualified calls that the binder implements itself.
const SPECIAL_CALLS: [&str; 10] =
    ["coalesce", "currval", "greatest", "grouping", "lastval", "least", "nextval", "nullif", "row", "setval"];

impl CallParts<'_> {
    fn notation(&self) -> Notation<'_> {
        Notation {
            positional: self.args.len(),
            names: self.named.iter().map(|(name, _)| name.as_str()).collect(),
            passes_array: self.variadic,
        }
    }

    fn may_be_built_in(&self) -> bool {
        self.written.len() == 1 && function_exists(&self.name)
    }

    /// Drops the routines that can't take this many arguments, unless they are all that the name can mean.
    pub(in crate::bind) fn narrow_routines(&mut self) {
        let fitting: Vec<_> =
            self.routines.iter().filter(|it| Candidate::new(it, &self.notation()).is_some()).cloned().collect();
        if !fitting.is_empty() || self.may_be_built_in() {
            self.routines = fitting;
        }
    }

    pub(in crate::bind) fn is_user_aggregate(&self) -> bool {
        let overloads_built_in = self.may_be_built_in()
            && function_kind(&self.name) == Some(FunctionKind::Aggregate)
            && !resolve_function(&self.name, &vec![Type::Unknown; self.args.len()])
                .is_err_and(|error| error.state == SqlState::UNDEFINED_FUNCTION);
        self.routines.iter().any(|routine| routine.kind == RoutineKind::Aggregate || overloads_built_in)
    }
}

fn wrong_kind_error(name: &str, what: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{name} is {what}"))
}

impl Binder<'_> {
    /// Returns the routines that a name can mean. In stored text, those are the ones that it meant at first.
    pub(in crate::bind) fn find_routines(&self, parts: &[String]) -> Vec<Arc<Routine>> {
        let routines = &self.catalog.routines;
        let on_path = || routines.resolve(parts, &self.search_path()).into_iter().cloned().collect();
        match (parts, self.views.pinned()) {
            _ if routines.is_empty() => vec![],
            ([name], _) if SPECIAL_CALLS.contains(&name.as_str()) => vec![],
            // Only a call that is written as `row.f` has no schema there.
            ([name], _) if self.views.is_partly_pinned() && !function_exists(name) => on_path(),
            (_, Some(view)) => view.routines_named(parts).filter_map(|id| routines.by_id(id).cloned()).collect(),
            (_, None) => on_path(),
        }
    }

    pub(super) fn note_call(&mut self, routine: u32) {
        if !self.views.is_defining() {
            self.require_privilege(routine, Privileges::EXECUTE);
        }
        self.note_routine(routine);
    }

    /// Returns true if a routine is a better match than a built-in function of its name.
    pub(super) fn overrides(&self, candidate: &Candidate, built_in: &ResolvedFunction, types: &[Type]) -> bool {
        let is_superuser = |role| Authority::of(self.catalog, self.session, role).is_superuser;
        let comes_first =
            self.search_path().iter().take_while(|it| *it != PG_CATALOG).any(|it| *it == candidate.routine.schema);
        let needs_cast =
            !built_in.arguments.iter().zip(types).all(|(to, from)| to.same_base(from) && from.user_defined().is_none());
        // The node's own queries run as a superuser, and must never reach a function that another role has planted.
        let is_trusted = self.views.expanding.is_some()
            || is_superuser(&candidate.routine.owner)
            || !is_superuser(&self.session.user);
        candidate.is_exact(types) && (needs_cast || comes_first) && is_trusted
    }

    /// A table's whole row is a `record`. It counts as the row type of a parameter with the same fields.
    pub(super) fn argument_type(&self, argument: &Expr, routines: &[Arc<Routine>]) -> Type {
        let Some(fields) = self.fields_of(argument).filter(|_| argument.ty() == Type::Record) else {
            return argument.ty();
        };
        let declared = routines.iter().flat_map(|routine| routine.input_types()).filter_map(|ty| ty.as_sql());
        let mut alike = declared.filter(|ty| super::Shape::of(ty).fields.as_ref() == Some(&fields));
        alike.next().filter(|first| alike.all(|other| other == *first)).cloned().unwrap_or(Type::Record)
    }

    /// Binds the arguments of a call that has candidates among the routines, and chooses the function.
    pub(in crate::bind) fn resolve_routine_call(
        &mut self,
        call: &CallParts<'_>,
        columns: Option<RecordFields>,
        pos: Position,
    ) -> Result<(ResolvedFunction, Vec<Expr>)> {
        let notation = call.notation();
        if call.args.len() + call.named.len() > Routine::PARAMETERS_MAX {
            return Err(SqlError::new(
                SqlState::TOO_MANY_ARGUMENTS,
                format!("cannot pass more than {} arguments to a function", Routine::PARAMETERS_MAX),
            ));
        }
        if let Some((_, name)) =
            notation.names.iter().enumerate().find(|(at, name)| notation.names[..*at].contains(name))
        {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("argument name \"{name}\" used more than once")));
        }
        let args = call
            .args
            .iter()
            .chain(call.named.iter().map(|(_, arg)| arg))
            .map(|arg| self.bind_expr(arg))
            .collect::<Result<Vec<_>>>()?;
        let types: Vec<Type> = args.iter().map(|arg| self.argument_type(arg, &call.routines)).collect();
        let best = best_candidates(&call.routines, &notation, &types);
        if call.may_be_built_in()
            && call.named.is_empty()
            && !call.variadic
            && let Ok(built_in) = resolve_function(&call.name, &types)
            && !best.iter().any(|candidate| self.overrides(candidate, &built_in, &types))
        {
            return self.coerce_args(args, &built_in.arguments, &[], pos).map(|args| (built_in, args));
        }
        let [candidate] = &best[..] else {
            let (state, problem) = if best.is_empty() {
                (SqlState::UNDEFINED_FUNCTION, "does not exist")
            } else {
                (SqlState::AMBIGUOUS_FUNCTION, "is not unique")
            };
            let list = types.iter().map(|ty| ty.base().to_string()).collect::<Vec<_>>().join(", ");
            return Err(
                SqlError::new(state, format!("function {}({list}) {problem}", call.written.join("."))).at(pos.get())
            );
        };
        let (routine, args) = (&candidate.routine, self.arrange_arguments(candidate, args, &types, pos)?);
        let function = resolve_routine(routine, &args.iter().map(Expr::ty).collect::<Vec<_>>(), columns, self.catalog)?;
        self.require_schema_usage(&routine.schema);
        self.add_view_source(ViewSource::of_routine(&call.written, routine.id), None);
        self.note_call(routine.id);
        self.routines
            .name_sites
            .extend(pos.get().filter(|_| self.views.expanding.is_none()).map(|at| (at, routine.id)));
        self.coerce_args(args, &function.arguments, &[], pos).map(|args| (function, args))
    }

    /// Returns one expression for each input parameter, with defaults filled in and variadic arguments in an array.
    fn arrange_arguments(
        &mut self,
        candidate: &Candidate,
        args: Vec<Expr>,
        types: &[Type],
        pos: Position,
    ) -> Result<Vec<Expr>> {
        let (parameters, mut arranged) = (&candidate.routine.parameters, Vec::new());
        let mut given = vec![Vec::new(); parameters.len()];
        candidate.arguments.iter().zip(args).for_each(|((at, _), arg)| given[*at].push(arg));
        for (parameter, given) in parameters.iter().zip(given) {
            match &parameter.default {
                _ if !parameter.mode.is_input() => {}
                Some(default) if given.is_empty() => {
                    arranged.push(decode_stored_expr(default, None)?);
                    default.referenced_relations().iter().for_each(|id| self.note_routine(*id));
                    self.calls_nextval |= arranged.last().is_some_and(Expr::is_volatile);
                }
                _ if parameter.mode == ParameterMode::Variadic && candidate.gathers => {
                    let ty = Polymorphism::deduce(candidate.declared().zip(types))
                        .and_then(|it| it.apply(&parameter.ty))
                        .ok_or_else(undetermined_error)?;
                    let items = given
                        .into_iter()
                        .map(|item| self.coerce(item, ty.element().unwrap_or(&ty), CastContext::Implicit, pos));
                    arranged.push(Expr::Array(items.collect::<Result<_>>()?, ty));
                }
                _ => arranged.extend(given),
            }
        }
        Ok(arranged)
    }

    fn procedure_of(&self, function: &ResolvedFunction) -> Option<Arc<Routine>> {
        self.catalog.routines.by_id(function.routine()?.oid).filter(|it| it.kind == RoutineKind::Procedure).cloned()
    }

    fn bind_plain_routine(
        &mut self,
        call: &CallParts<'_>,
        columns: Option<RecordFields>,
        pos: Position,
    ) -> Result<FunctionCall> {
        let (function, args) = self.resolve_routine_call(call, columns, pos)?;
        Err(match () {
            () if self.procedure_of(&function).is_some() => {
                wrong_kind_error(&call.name, "a procedure").with_hint("Use CALL.")
            }
            () if function.kind == FunctionKind::Aggregate => {
                SqlError::new(SqlState::GROUPING_ERROR, "aggregate functions are not allowed here")
            }
            () if call.star || call.distinct || call.filter.is_some() || !call.order.is_empty() => {
                wrong_kind_error(&call.name, "not an aggregate function")
            }
            () => return Ok(FunctionCall { function: function.into(), args, column: self.new_column_id() }),
        }
        .at(pos.get()))
    }

    pub(in crate::bind) fn bind_routine_expr(&mut self, call: CallParts<'_>, pos: Position) -> Result<Expr> {
        if call.is_user_aggregate() {
            return self.bind_aggregate(call, pos);
        }
        match self.bind_plain_routine(&call, None, pos)? {
            bound if bound.function.kind == FunctionKind::Set => self.bind_set_function(call, Some(bound), pos),
            FunctionCall { function, args, .. } => Ok(Expr::Call { function, args, position: pos }),
        }
    }

    pub(in crate::bind) fn bind_routine_in_from(
        &mut self,
        call: &CallParts<'_>,
        alias: Option<&ast::TableAlias>,
        ordinality: bool,
        pos: Position,
    ) -> Result<(Plan, Scope)> {
        let has_list = alias.is_some_and(|alias| alias.columns.iter().any(|column| column.data_type.is_some()));
        let (columns, alias) = match has_list {
            true => self.json_record_fields(None, alias, pos).map(|(columns, alias)| (Some(columns), alias))?,
            false => (None, alias.cloned()),
        };
        let bound =
            self.without_set_functions("functions in FROM", |binder| binder.bind_plain_routine(call, columns, pos))?;
        let routine = bound.function.routine().and_then(|it| self.catalog.routines.by_id(it.oid));
        let output = routine.and_then(|routine| routine.outputs().next());
        if has_list != (bound.function.result == Type::Record && output.is_none()) {
            let rule = if has_list { "only allowed" } else { "required" };
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("a column definition list is {rule} for functions returning \"record\""),
            )
            .at(pos.get()));
        }
        self.remember_fields(bound.column, bound.function.routine().and_then(|it| it.fields.clone()));
        let name = output.map(|output| output.name.as_str()).filter(|name| !name.is_empty());
        self.bind_set_functions(&call.name, vec![(name, bound)], alias.as_ref(), ordinality)
    }

    /// Binds CALL as a query for the procedure's output parameters.
    pub fn bind_procedure_call(&mut self, syntax: &ast::Function) -> Result<(Option<Vec<OutputColumn>>, MainPlan)> {
        let pos = self.name_position(&syntax.name).into();
        let call = self.call_parts(syntax, pos)?;
        let (function, args) = self.resolve_routine_call(&call, None, pos)?;
        let procedure = self
            .procedure_of(&function)
            .ok_or_else(|| wrong_kind_error(&call.name, "not a procedure").at(pos.get()))?;
        if args.iter().any(Expr::has_subquery) {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in CALL argument"));
        }
        self.routines.usage.procedure = Some(procedure);
        self.bind_call_statement("CALL", function, args)
    }

    pub fn bind_inline_block(&mut self, code: &str) -> Result<(Option<Vec<OutputColumn>>, MainPlan)> {
        let function = UserRoutine::new(INLINE_BLOCK_OID, "inline_code_block").resolve(
            vec![Type::Text],
            Type::Void,
            FunctionKind::Scalar,
            Volatility::Volatile,
        );
        self.bind_call_statement("DO", function, vec![Expr::Constant(Value::text(code), Type::Text)])
    }

    fn bind_call_statement(
        &mut self,
        tag: &'static str,
        function: ResolvedFunction,
        args: Vec<Expr>,
    ) -> Result<(Option<Vec<OutputColumn>>, MainPlan)> {
        (self.routines.usage.tag, self.routines.usage.may_write) = (Some(tag), true);
        let (column, fields) = (self.new_column_id(), function.routine().and_then(|it| it.fields.clone()));
        let plan = Plan::Functions {
            functions: vec![FunctionCall { function: function.into(), args, column }],
            ordinality: None,
        };
        self.remember_fields(column, Some(fields.unwrap_or_default()));
        let (plan, outputs) =
            self.expand_composite_outputs(tag, plan, &[ScopeColumn::new("", column, Type::Record)])?;
        let columns: Vec<_> =
            outputs.into_iter().map(|it| OutputColumn { name: it.name, id: it.id, ty: it.ty, source: None }).collect();
        Ok((Some(columns).filter(|columns| !columns.is_empty()), MainPlan::Query(Box::new(plan))))
    }
}
