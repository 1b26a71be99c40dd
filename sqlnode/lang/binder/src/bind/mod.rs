//! The binder turns syntax trees into plans. It resolves names, infers types and rejects unsupported syntax.
//!
//! ```text
//!   scope                name resolution
//!   types                type names
//!   user_type            user-defined types, and casts to them
//!   names                references to columns and whole rows
//!   expr                 scalar expressions
//!   system_columns       `tableoid`, `ctid` and `xmax`
//!   column_notation      `row.f` for `f(row)`, and the reverse
//!   conditional          CASE, NULLIF and BETWEEN
//!   call                 functions and aggregates
//!   named_arguments      calls such as `f(a => 1)`
//!   ordered_set          aggregates with WITHIN GROUP
//!   window               window functions
//!   composite            rows, arrays and subqueries
//!   record               the fields of row values
//!   from                 FROM and joins
//!   relation             tables, views and sequences in FROM
//!   sample               TABLESAMPLE
//!   table_function       functions in FROM
//!   grouping             GROUP BY and grouping sets
//!   select               one SELECT
//!   output_name          the default names of output columns
//!   with                 common table expressions
//!   with_order           the order in which those of WITH RECURSIVE are bound
//!   query                set operations, ORDER BY, LIMIT
//!   target               the table or view that a statement modifies
//!   dml                  INSERT, UPDATE, DELETE
//!   part_assignment      assignments to fields and elements
//!   merge                MERGE
//!   privileges           the privileges that a statement needs
//!   policy               row-level security
//!   explain              the options of EXPLAIN
//!   arbiter              the target of ON CONFLICT
//!   partitions           ONLY and `tableoid` of partitioned tables
//!   rows_from            ROWS FROM
//!   traversal            SEARCH and CYCLE
//!   routines             user-defined functions and their variables
//!   foreign_key_actions  cascades and other referential actions
//!   literals             the session-dependent literals of definitions that are stored as text
//!   stored               expressions stored in the catalog: defaults, checks, index predicates
//! ```
//!
//! Quoted literals and parameters start untyped and take their type from context. A parameter's first typed use decides
//! its type; without one it is text.

mod arbiter;
mod call;
mod collation;
mod column_notation;
mod composite;
mod conditional;
mod dml;
mod explain;
mod expr;
mod foreign_key_actions;
mod from;
mod grouping;
mod literals;
mod lock;
mod merge;
mod named_arguments;
mod names;
mod ordered_set;
mod output_name;
mod part_assignment;
mod partitions;
mod policy;
mod privileges;
mod query;
mod record;
mod relation;
mod routines;
mod rows_from;
mod sample;
mod scope;
mod select;
mod stored;
mod system_columns;
mod table_function;
mod table_lock;
mod target;
mod traversal;
mod types;
mod user_type;
mod window;
mod with;
mod with_order;

use std::sync::Arc;

use sqlparser::ast::Ident;
use sqlparser::tokenizer::Span;

pub use explain::{ExplainOptions, explain_options};
pub use literals::SessionLiterals;
pub use routines::{
    RoutineUsage, Shape, SharedBody, Variables, aggregate_function, bind_variable_type, choose_by_types,
};
pub use types::bind_type;

use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value};

use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{Catalog, Table};
use rockpool_parser::Source;
use rockpool_plan::env::Runtime;
use rockpool_plan::{
    CacheIdAllocator, Change, ColumnId, Expr, MainPlan, OutputColumn, Plan, Position, Recursion, SharedCtePlan,
    TableAccess,
};
use scope::{Scope, ScopeColumn, ScopeTable};

/// Maximum subquery nesting depth. Each level uses stack space during execution.
const QUERY_DEPTH_MAX: usize = 32;
/// Maximum number of parameters per statement, which is the wire protocol's limit.
const PARAMS_MAX: usize = 65_535;
/// Maximum number of CTE bindings per statement. CTEs that each reference the previous one twice would otherwise expand
/// exponentially.
const CTE_BINDINGS_MAX: usize = 1_000;

/// How many expressions may be bound. Some forms bind an operand several times, which nesting makes exponential.
const STEPS_MIN: usize = 50_000;
const STEPS_PER_BYTE: usize = 32;

/// Estimated memory per node of an expression that is copied.
const EXPR_MEMORY_BYTES: usize = 128;

/// A bound query, whose plan yields exactly `columns`, in order.
#[derive(Clone, Debug)]
pub struct BoundQuery {
    pub plan: Plan,
    pub columns: Vec<OutputColumn>,
}

/// A common table expression (WITH query) that is in scope.
#[derive(Clone)]
struct Cte {
    name: String,
    /// The CTE's syntax tree, bound again at each reference if the CTE is correlated.
    query: sqlparser::ast::Query,
    aliases: Vec<String>,
    /// The CTE's plan, if it is uncorrelated and so computed only once.
    shared: Option<SharedCte>,
    /// Number of earlier CTEs that this CTE can reference.
    visible: usize,
    /// The numbers of scopes and of enclosing query levels that this CTE can reference.
    outer: (usize, usize),
    /// The binder's `hidden_scopes` where the CTE is defined.
    hidden_scopes: usize,
    /// True if the CTE may reference itself (WITH RECURSIVE).
    recursive: bool,
    traversal: Option<Arc<rockpool_parser::Traversal>>,
}

/// An uncorrelated CTE, computed once for all references.
#[derive(Clone)]
struct SharedCte {
    number: usize,
    rows: SharedRows,
    columns: Vec<OutputColumn>,
}

/// The row source of an uncorrelated CTE.
#[derive(Clone)]
enum SharedRows {
    /// A non-recursive plan, run once.
    Plan(Arc<Plan>),
    /// A recursive CTE.
    Recursion(Arc<Recursion>),
    /// The working table of a recursive CTE that is being bound. It may be referenced only at this `recursion_barriers`
    /// count.
    Work { barriers: usize },
    /// The RETURNING rows of a data-modifying statement, if it has that clause.
    Change { returns: bool },
}

/// Estimated memory per column in scopes and plans.
const COLUMN_MEMORY_BYTES: usize = 300;

pub struct Binder<'a> {
    pub catalog: &'a Catalog,
    pub session: &'a SessionInfo,
    runtime: &'a Runtime<'a>,
    /// The text being bound: the statement's, or that of a view.
    source: Source,
    params: Vec<Type>,
    next_column: u32,
    /// Number of columns already charged to the statement's memory budget.
    columns_charged: u32,
    next_cte: usize,
    /// Number of CTE bindings so far. A correlated CTE is bound, and counted, at every reference.
    pub ctes_bound: usize,
    /// Ids of the CTEs that reference themselves.
    recursive: std::collections::BTreeSet<usize>,
    /// Number of enclosing expression subqueries and shared CTEs, none of which may read an outer working table.
    recursion_barriers: usize,
    /// Ids of the CTEs that are referenced, or are marked MATERIALIZED.
    used_ctes: std::collections::BTreeSet<usize>,
    /// Ids of the CTEs that are referenced exactly once and are not marked MATERIALIZED.
    pub single_use_ctes: std::collections::BTreeSet<usize>,
    /// The names of views and subqueries in FROM, each with the first column of a table scan inside it.
    lock_names: Vec<(String, ColumnId)>,
    /// Uncorrelated CTEs, in binding order.
    pub shared: Vec<SharedCtePlan>,
    /// The data-modifying statements in the top-level WITH clause, with their CTE ids.
    pub changes: Vec<(usize, Change)>,
    /// True if the next query is the statement itself, whose WITH clause may modify data.
    pub is_top_level: bool,
    /// True once a query or a data change is being bound, as opposed to an expression for the catalog.
    is_in_statement: bool,
    /// The expressions that were passed to `placeholder_for`.
    prebound: Vec<Expr>,
    reads_ctid: std::cell::Cell<bool>,
    /// The names of the output columns that show a `ctid`, at any level.
    ctid_outputs: std::collections::BTreeSet<String>,
    /// Id allocator for results that are computed once per statement.
    pub once: CacheIdAllocator,
    /// Scopes of the enclosing query levels, innermost last.
    scopes: Vec<Scope>,
    /// Number of enclosing calls to `without_outer_scopes`.
    hidden_scopes: usize,
    ctes: Vec<Cte>,
    /// Aggregates found at the current query level, or the name of the clause that forbids them.
    aggregates: Aggregates,
    /// The enclosing query levels. An aggregate that reads only an outer level's columns belongs to that level.
    outer_queries: Vec<OuterQuery>,
    depth: usize,
    /// The depth of the expressions being bound, in links of an operator chain.
    expr_depth: usize,
    /// Set-returning functions found in the current select list.
    set_functions: SetFunctions,
    /// Window function calls found at the current query level.
    windows: window::WindowCalls,
    /// The placeholder column and the arguments of each `GROUPING()` call at the current query level.
    grouping_calls: Vec<(ColumnId, Vec<Expr>)>,
    /// The fields of the computed columns that hold records, where they are known.
    record_fields: std::collections::BTreeMap<ColumnId, record::Fields>,
    pub collations: collation::Collations,
    views: relation::ViewContext,
    /// Set while a definition that is stored as text is bound.
    literals: Option<literals::Literals>,
    pub routines: routines::RoutineContext,
    /// Stored tables referenced anywhere in the statement.
    touched: Vec<TableAccess>,
    /// True if the statement names a user-defined type anywhere.
    pub names_user_type: bool,
    access: privileges::AccessContext,
    /// True if the statement calls `nextval` anywhere.
    pub calls_nextval: bool,
    /// True if the statement has a locking clause, such as `FOR UPDATE`, anywhere.
    pub has_locking_clause: bool,
}

enum Aggregates {
    Allowed(Vec<(ColumnId, rockpool_plan::AggregateCall)>),
    Refused(&'static str),
}

/// The set-returning function calls found so far, or the name of the clause that forbids them.
enum SetFunctions {
    Allowed(Vec<rockpool_plan::FunctionCall>),
    Refused(&'static str),
}

/// The saved state of a query level while one of its subqueries is bound.
struct OuterQuery {
    aggregates: Aggregates,
    /// The depth of the scope stack on entering the subquery. Once the enclosing query's FROM clause is bound, the top
    /// scope is that query's own.
    scopes: usize,
}

impl<'a> Binder<'a> {
    pub fn new(
        catalog: &'a Catalog,
        session: &'a SessionInfo,
        runtime: &'a Runtime<'a>,
        source: &'a Source,
        hints: &[Option<Type>],
    ) -> Self {
        rockpool_budget::allow_steps(STEPS_MIN + STEPS_PER_BYTE * source.text().len());
        Binder {
            catalog,
            session,
            runtime,
            source: source.clone(),
            params: hints.iter().map(|hint| hint.clone().unwrap_or(Type::Unknown)).collect(),
            next_column: 0,
            columns_charged: 0,
            next_cte: 0,
            ctes_bound: 0,
            recursive: Default::default(),
            recursion_barriers: 0,
            used_ctes: Default::default(),
            single_use_ctes: Default::default(),
            lock_names: vec![],
            shared: vec![],
            changes: vec![],
            is_in_statement: false,
            prebound: vec![],
            reads_ctid: false.into(),
            ctid_outputs: Default::default(),
            is_top_level: false,
            windows: window::WindowCalls::Refused("this clause"),
            grouping_calls: vec![],
            record_fields: Default::default(),
            collations: collation::Collations::new(catalog),
            views: Default::default(),
            literals: None,
            routines: Default::default(),
            once: CacheIdAllocator::default(),
            scopes: vec![],
            hidden_scopes: 0,
            ctes: vec![],
            aggregates: Aggregates::Refused("this clause"),
            outer_queries: vec![],
            depth: 0,
            expr_depth: 0,
            set_functions: SetFunctions::Refused("this clause"),
            touched: vec![],
            names_user_type: false,
            access: Default::default(),
            calls_nextval: false,
            has_locking_clause: false,
        }
    }

    /// Binds a query or a data-modifying statement. Also returns its result columns, if it has any.
    pub fn bind_rows_statement(
        &mut self,
        statement: &sqlparser::ast::Statement,
    ) -> Result<(Option<Vec<OutputColumn>>, MainPlan)> {
        use sqlparser::ast::Statement as Ast;
        self.is_top_level = true;
        let changing = |change: Change| (change.returning_columns(), MainPlan::Change(change));
        let (columns, plan) = match statement {
            Ast::Query(query) => match self.bind_change_query(query)? {
                Some(change) => Ok(changing(change)),
                None => self
                    .bind_query(query, None)
                    .map(|query| (Some(query.columns), MainPlan::Query(Box::new(query.plan)))),
            },
            Ast::Call(call) => self.bind_procedure_call(call),
            other => self.bind_change(other).map(changing),
        }?;
        self.reject_ctid_outputs(columns.as_deref().unwrap_or_default())?;
        Ok((columns, plan))
    }

    /// Returns the parameter types (text where none was inferred) and the referenced stored tables.
    pub fn finish(self) -> (Vec<Type>, Vec<TableAccess>) {
        let params = self.params.into_iter().map(|ty| if ty == Type::Unknown { Type::Text } else { ty });
        (params.collect(), self.touched)
    }

    /// Records that the statement reads or modifies a stored table.
    fn record_table_access(&mut self, table: &Table, change: bool) {
        let touched = TableAccess { schema: table.schema.clone(), name: table.name.clone(), change };
        if !self.touched.contains(&touched) {
            self.touched.push(touched);
        }
    }

    fn new_column_id(&mut self) -> ColumnId {
        rockpool_budget::checkpoint();
        self.next_column += 1;
        ColumnId(self.next_column)
    }

    /// Charges the columns created since the last call to the memory budget. A short statement can create very many.
    fn charge_column_memory(&mut self) -> Result<()> {
        let new = self.next_column - std::mem::replace(&mut self.columns_charged, self.next_column);
        self.runtime.charge_memory_bytes(new as usize * COLUMN_MEMORY_BYTES)
    }

    fn position(&self, span: Span) -> Option<usize> {
        self.source.char_position(span.start)
    }

    fn ident_position(&self, ident: &Ident) -> Option<usize> {
        self.position(ident.span)
    }

    /// Calls `run` one subquery level deeper, or fails at the nesting limit.
    fn with_subquery_depth<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        rockpool_budget::step();
        if self.depth >= QUERY_DEPTH_MAX {
            let message = "statement is nested too deeply";
            let hint = format!("At most {QUERY_DEPTH_MAX} levels of nested subqueries are allowed.");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message).with_hint(hint));
        }
        self.depth += 1;
        let result = run(self);
        self.depth -= 1;
        result
    }

    /// Calls `run` with the working tables of the enclosing recursive CTEs out of reach.
    fn outside_recursion<T>(&mut self, run: impl FnOnce(&mut Self) -> T) -> T {
        self.recursion_barriers += 1;
        let result = run(self);
        self.recursion_barriers -= 1;
        result
    }

    /// Calls `run` with all outer scopes hidden.
    fn without_outer_scopes<T>(&mut self, run: impl FnOnce(&mut Self) -> T) -> T {
        let (scopes, outer_queries) = (std::mem::take(&mut self.scopes), std::mem::take(&mut self.outer_queries));
        self.hidden_scopes += 1;
        let result = run(self);
        self.hidden_scopes -= 1;
        (self.scopes, self.outer_queries) = (scopes, outer_queries);
        result
    }

    /// Calls `run` with set-returning functions forbidden. `within` names the construct in the error.
    fn without_set_functions<T>(
        &mut self,
        within: &'static str,
        run: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let outer = std::mem::replace(&mut self.set_functions, SetFunctions::Refused(within));
        let result = run(self);
        self.set_functions = outer;
        result
    }

    /// Returns the scope entry for a stored table, and each column's id with its position in the table.
    fn table_scope(&mut self, table: &Table, alias: &str) -> (ScopeTable, Vec<(ColumnId, usize)>) {
        let ids: Vec<ColumnId> = table.columns.iter().map(|_| self.new_column_id()).collect();
        self.note_table_collations(table, ids.iter().copied());
        let entry = relation::scope_entry(table, alias, &ids, relation::visible_column_names(table));
        (entry, ids.into_iter().enumerate().map(|(at, id)| (id, at)).collect())
    }

    /// Charges a copy of an expression to the memory budget. A short name can stand for a large expression.
    fn charge_expr_memory(&self, expr: &Expr) -> Result<()> {
        self.runtime.charge_memory_bytes(expr.node_count() * EXPR_MEMORY_BYTES)
    }

    /// Casts an expression to a type, if the cast context allows it.
    pub fn coerce(&mut self, expr: Expr, to: &Type, context: CastContext, position: Position) -> Result<Expr> {
        let from = expr.ty();
        if from == *to || (context == CastContext::Implicit && from.same_base(to)) {
            return Ok(expr);
        }
        if let Some(cast) = self.find_user_cast(&from, to, context) {
            let converted = self.apply_user_cast(&cast, expr, position)?;
            return self.coerce(converted, to, context, position);
        }
        if from == Type::Unknown
            && let Some(id) = expr.explicit_collation()
        {
            return self.coerce_collated(id, expr, to, context, position);
        }
        if let Some(row) = self.complete_row(&expr, to) {
            return Ok(row);
        }
        self.note_literal_type(&expr, to);
        if matches!(from, Type::Unknown | Type::Record) && !matches!(expr, Expr::Constant(Value::Null, _)) {
            self.note_type_use(to, None);
        }
        match expr {
            Expr::Param(number, Type::Unknown) => {
                // A parameter gets the base type. A modifier such as a length is applied by casting its value.
                let plain = to.base();
                // Object names (`regclass` and similar types) are resolved at execution time, so the parameter is text.
                if (to.is_oid() && *to != Type::Oid) || to.base_type() == Some(rockpool_types::BaseType::Regrole) {
                    self.params[number] = Type::Text;
                    let expr = Box::new(Expr::Param(number, Type::Text));
                    return Ok(Expr::Cast { expr, to: to.clone(), context: CastContext::Explicit, position });
                }
                self.params[number] = plain.clone();
                return self.coerce(Expr::Param(number, plain), to, context, position);
            }
            Expr::Constant(Value::Null, _) | Expr::Constant(_, Type::Unknown) if to.has_domain() => {
                return self.coerce_literal_to_domain(expr, to, context, position);
            }
            Expr::Record(values, None) if to.fields().is_some() => {
                return self.coerce_row(values, to, context, position);
            }
            Expr::Constant(Value::Null, _) => return Ok(Expr::null(to.clone())),
            Expr::Constant(value, Type::Unknown) if is_session_independent(to) => {
                let value = self
                    .runtime
                    .with_eval_context(|eval| rockpool_types::cast(&value, &Type::Unknown, to, context, eval))
                    .map_err(|error| error.at(position.get()))?;
                return Ok(Expr::Constant(value, to.clone()));
            }
            _ => {}
        }
        if from != Type::Unknown && !rockpool_types::can_cast(&from, to, context) {
            let message = format!("cannot cast type {from} to {to}");
            return Err(SqlError::new(SqlState::CANNOT_COERCE, message).at(position.get()));
        }
        Ok(Expr::Cast { expr: Box::new(expr), to: to.clone(), context, position })
    }

    /// Applies an assignment cast to a value that is stored in a column.
    fn coerce_for_assignment(&mut self, expr: Expr, to: &Type, column: &str) -> Result<Expr> {
        let from = expr.ty();
        let position = position_of(&expr);
        if from != Type::Unknown
            && from != *to
            && !rockpool_types::can_cast(&from, to, CastContext::Assignment)
            && self.find_user_cast(&from, to, CastContext::Assignment).is_none()
        {
            let message = match column {
                "" => format!("expression must be of type {to}, not {from}"),
                _ => format!("column \"{column}\" is of type {} but expression is of type {}", to.base(), from.base()),
            };
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("You will need to rewrite or cast the expression.")
                .at(position.get()));
        }
        self.coerce(expr, to, CastContext::Assignment, position)
    }

    /// Coerces a clause's condition to boolean. It must be boolean or untyped.
    fn coerce_to_boolean(&mut self, expr: Expr, clause: &str) -> Result<Expr> {
        let (ty, position) = (expr.ty(), position_of(&expr));
        if *ty.without_domain() != Type::Bool && ty != Type::Unknown {
            let message = format!("argument of {clause} must be type boolean, not type {ty}");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(position.get()));
        }
        self.coerce(expr, &Type::Bool, CastContext::Implicit, position)
    }

    /// Coerces a still untyped expression to text.
    fn default_to_text(&mut self, expr: Expr) -> Result<Expr> {
        match expr.ty() {
            Type::Unknown => self.coerce(expr, &Type::Text, CastContext::Implicit, Position::default()),
            _ => Ok(expr),
        }
    }
}

/// True if a literal of this type means the same in every session, so that it may be converted while binding.
fn is_session_independent(ty: &Type) -> bool {
    match ty {
        Type::Timestamptz(_) | Type::Timestamp(_) | Type::Date | Type::Time(_) | Type::Timetz(_) => false,
        Type::Regclass | Type::Regtype | Type::Regproc | Type::Regprocedure | Type::Regnamespace => false,
        // Literals of the vector types, such as `oidvector`, may also name catalog objects.
        Type::Int2vector | Type::Oidvector => false,
        Type::Array(element) => is_session_independent(element),
        Type::Derived(_) => ty.enum_labels().is_some() || ty.range_subtype().is_some_and(is_session_independent),
        _ => true,
    }
}

/// Returns an expression's position in the SQL text, if one was recorded.
fn position_of(expr: &Expr) -> Position {
    match expr {
        Expr::Column { position, .. } | Expr::Call { position, .. } | Expr::Cast { position, .. } => *position,
        Expr::Sequence { position, .. } => *position,
        Expr::Subquery(subquery) => subquery.position,
        other => other.children().into_iter().map(position_of).find(|at| at.get().is_some()).unwrap_or_default(),
    }
}
