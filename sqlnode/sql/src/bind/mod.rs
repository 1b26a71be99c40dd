//! The binder: from syntax to plans. Every name is resolved, every type decided, everything not understood refused.
//!
//! ```text
//!   scope    names that can be seen
//!   types    names of types
//!   expr     expressions          call     functions, aggregates      nested   rows, arrays, subqueries
//!   from     FROM, joins          select   one SELECT       query   WITH, set operations, ORDER BY, LIMIT
//!   dml      INSERT, UPDATE, DELETE                         referrers  what foreign keys make of other rows
//!   stored   what the catalog keeps: defaults, checks, conditions of indexes
//! ```
//!
//! Literals in quotes and parameters begin without a type and take that of what they meet. Whatever a parameter met first
//! decides; one that meets nothing is text.

mod call;
mod dml;
mod expr;
mod from;
mod lock;
mod nested;
mod query;
mod referrers;
mod scope;
mod select;
mod stored;
mod types;

use std::sync::Arc;

use sqlparser::ast::Ident;
use sqlparser::tokenizer::Span;

pub(crate) use types::{bind_type, check_collation};

use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value};

use crate::catalog::{Catalog, Table};
use crate::env::Runtime;
use crate::parse::Source;
use crate::plan::{ColumnId, Expr, OnceNumbers, OutputColumn, Plan, Position, Recursion, SharedQuery, Touched};
use crate::session::SessionInfo;
use scope::{Scope, ScopeColumn, ScopeTable};

/// Subqueries within subqueries within ...: each costs stack when it runs.
const QUERY_DEPTH_MAX: usize = 32;
/// Parameters of a statement, as the wire protocol counts them.
const PARAMS_MAX: usize = 65_535;
/// WITH queries of a statement; one that mentions another twice, and so on, would otherwise double them each time.
const CTES_BOUND_MAX: usize = 1_000;

/// A bound query: its plan yields exactly the columns, in order.
#[derive(Clone, Debug)]
pub(crate) struct BoundQuery {
    pub(crate) plan: Plan,
    pub(crate) columns: Vec<OutputColumn>,
}

/// A WITH query that names may refer to.
#[derive(Clone)]
struct Cte {
    name: String,
    /// Its rows may be kept: nothing outside its own query level can be in it.
    query: sqlparser::ast::Query,
    aliases: Vec<String>,
    /// The query planned, when its rows are computed once.
    shared: Option<SharedCte>,
    /// WITH queries that it can see itself.
    visible: usize,
    /// It may mention itself.
    recursive: bool,
}

/// A WITH query that reads no outer row.
#[derive(Clone)]
struct SharedCte {
    number: usize,
    rows: SharedRows,
    columns: Vec<OutputColumn>,
}

/// Where the rows of such a query come from.
#[derive(Clone)]
enum SharedRows {
    /// They are computed once.
    Plan(Arc<Plan>),
    /// They follow from each other.
    Recursion(Arc<Recursion>),
    /// It is being bound, and mentioned in its own recursive part; so deep, and no deeper, may that be.
    Work { depth: usize },
}

/// What a column takes in scopes and plans.
const COLUMN_BYTES: usize = 300;

pub(crate) struct Binder<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) session: &'a SessionInfo,
    runtime: &'a Runtime<'a>,
    source: &'a Source,
    params: Vec<Type>,
    next_column: u32,
    /// Columns that are accounted for.
    columns_held: u32,
    next_cte: usize,
    /// WITH queries bound so far, each time that one is: those that read outer rows are bound at every mention.
    ctes_bound: usize,
    /// Recursive queries, by number, that mention themselves.
    recursive: std::collections::BTreeSet<usize>,
    /// WITH queries whose rows are computed once, in the order in which they were bound.
    pub(crate) shared: Vec<SharedQuery>,
    /// Numbers for what the statement computes once.
    pub(crate) once: OnceNumbers,
    /// The query levels around, the innermost last.
    scopes: Vec<Scope>,
    ctes: Vec<Cte>,
    /// Aggregates found at the level at hand; `None` where they are not allowed, with the clause's name.
    aggregates: Aggregates,
    /// The query levels that the one at hand is a subquery of: an aggregate over nothing but their columns is theirs.
    around: Vec<Around>,
    depth: usize,
    /// Set-returning functions found in the select list at hand.
    set_functions: SetFunctions,
    /// Stored tables that were named, at any level.
    touched: Vec<Touched>,
    /// `nextval` was called, at any level.
    pub(crate) draws_numbers: bool,
    /// `FOR UPDATE` or its like was said, at any level.
    pub(crate) names_locks: bool,
}

enum Aggregates {
    Allowed(Vec<(ColumnId, crate::plan::AggregateCall)>),
    Refused(&'static str),
}

/// Set-returning functions are found, or there is a clause in which they mean nothing.
enum SetFunctions {
    Allowed(Vec<crate::plan::FunctionCall>),
    Refused(&'static str),
}

/// What a query level keeps while a subquery of it is bound.
struct Around {
    aggregates: Aggregates,
    /// Scopes that there were: the last of them is the level's own, if it has come so far.
    scopes: usize,
}

impl<'a> Binder<'a> {
    pub(crate) fn new(
        catalog: &'a Catalog,
        session: &'a SessionInfo,
        runtime: &'a Runtime<'a>,
        source: &'a Source,
        hints: &[Option<Type>],
    ) -> Self {
        Binder {
            catalog,
            session,
            runtime,
            source,
            params: hints.iter().map(|hint| hint.clone().unwrap_or(Type::Unknown)).collect(),
            next_column: 0,
            columns_held: 0,
            next_cte: 0,
            ctes_bound: 0,
            recursive: Default::default(),
            shared: vec![],
            once: OnceNumbers::default(),
            scopes: vec![],
            ctes: vec![],
            aggregates: Aggregates::Refused("this clause"),
            around: vec![],
            depth: 0,
            set_functions: SetFunctions::Refused("this clause"),
            touched: vec![],
            draws_numbers: false,
            names_locks: false,
        }
    }

    /// The types of all parameters (what met no type is text), and the stored tables that were named.
    pub(crate) fn finish(self) -> (Vec<Type>, Vec<Touched>) {
        let params = self.params.into_iter().map(|ty| if ty == Type::Unknown { Type::Text } else { ty });
        (params.collect(), self.touched)
    }

    /// Notes that a stored table is read or changed.
    fn touch(&mut self, table: &Table, change: bool) {
        let touched = Touched { schema: table.schema.clone(), name: table.name.clone(), change };
        if !self.touched.contains(&touched) {
            self.touched.push(touched);
        }
    }

    fn new_column(&mut self) -> ColumnId {
        self.next_column += 1;
        ColumnId(self.next_column)
    }

    /// Accounts for the columns that came since the last time: a short statement can have very many.
    fn hold_columns(&mut self) -> Result<()> {
        let new = self.next_column - std::mem::replace(&mut self.columns_held, self.next_column);
        self.runtime.hold_bytes(new as usize * COLUMN_BYTES)
    }

    fn position(&self, span: Span) -> Option<usize> {
        self.source.position(span.start)
    }

    fn at(&self, ident: &Ident) -> Option<usize> {
        self.position(ident.span)
    }

    /// One level deeper into subqueries, if that is still allowed.
    fn deeper<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= QUERY_DEPTH_MAX {
            let message = "statement is nested too deeply";
            let hint = format!("At most {QUERY_DEPTH_MAX} subqueries within each other.");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message).with_hint(hint));
        }
        self.depth += 1;
        let result = run(self);
        self.depth -= 1;
        result
    }

    /// Runs where nothing around can be seen.
    fn apart<T>(&mut self, run: impl FnOnce(&mut Self) -> T) -> T {
        let (scopes, around) = (std::mem::take(&mut self.scopes), std::mem::take(&mut self.around));
        let result = run(self);
        (self.scopes, self.around) = (scopes, around);
        result
    }

    /// Runs where set-returning functions mean nothing: inside of that.
    fn without_sets<T>(&mut self, within: &'static str, run: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let outer = std::mem::replace(&mut self.set_functions, SetFunctions::Refused(within));
        let result = run(self);
        self.set_functions = outer;
        result
    }

    /// The scope over a stored table's columns, and the columns with their places.
    fn table_scope(&mut self, table: &Table, alias: &str) -> (ScopeTable, Vec<(ColumnId, usize)>) {
        let ids: Vec<ColumnId> = table.columns.iter().map(|_| self.new_column()).collect();
        let columns = table
            .visible()
            .map(|(at, column)| ScopeColumn {
                name: column.name.clone(),
                id: ids[at],
                ty: column.ty.clone(),
                source: Some((table.id, at as i16 + 1)),
                bare: true,
            })
            .collect();
        let key = match table.has_primary_key() {
            true => table.primary().columns.iter().map(|&at| ids[at]).collect(),
            false => vec![],
        };
        let schema = (alias == table.name).then(|| table.schema.clone());
        let all = ids.into_iter().enumerate().map(|(at, id)| (id, at)).collect();
        (ScopeTable { name: Some(alias.to_string()), schema, columns, key }, all)
    }

    /// Converts an expression to a type, as far as the context allows.
    pub(crate) fn coerce(&mut self, expr: Expr, to: &Type, context: CastContext, position: Position) -> Result<Expr> {
        let from = expr.ty();
        if from == *to || (context == CastContext::Implicit && from.same_base(to)) {
            return Ok(expr);
        }
        match expr {
            Expr::Param(number, Type::Unknown) => {
                // A parameter takes the plain type; a length is applied to its value.
                let plain = to.base();
                // Names are looked up when the statement runs: until then they are text.
                if to.is_oid() && *to != Type::Oid {
                    self.params[number] = Type::Text;
                    let expr = Box::new(Expr::Param(number, Type::Text));
                    return Ok(Expr::Cast { expr, to: to.clone(), context: CastContext::Explicit, position });
                }
                self.params[number] = plain.clone();
                return self.coerce(Expr::Param(number, plain), to, context, position);
            }
            Expr::Constant(Value::Null, _) => return Ok(Expr::null(to.clone())),
            Expr::Constant(value, Type::Unknown) if literal_is_fixed(to) => {
                let value = self
                    .runtime
                    .eval(|eval| rockpool_types::cast(&value, &Type::Unknown, to, context, eval))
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

    /// Converts what is to be stored in a column.
    fn assign(&mut self, expr: Expr, to: &Type, column: &str) -> Result<Expr> {
        let from = expr.ty();
        let position = position_of(&expr);
        if from != Type::Unknown && from != *to && !rockpool_types::can_cast(&from, to, CastContext::Assignment) {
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

    /// A condition: boolean, or what can be read as one.
    fn condition(&mut self, expr: Expr, clause: &str) -> Result<Expr> {
        let (ty, position) = (expr.ty(), position_of(&expr));
        if ty != Type::Bool && ty != Type::Unknown {
            let message = format!("argument of {clause} must be type boolean, not type {ty}");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(position.get()));
        }
        self.coerce(expr, &Type::Bool, CastContext::Implicit, position)
    }

    /// Gives text to what has found no type.
    fn settle(&mut self, expr: Expr) -> Result<Expr> {
        match expr.ty() {
            Type::Unknown => self.coerce(expr, &Type::Text, CastContext::Implicit, Position::default()),
            _ => Ok(expr),
        }
    }
}

/// True if a literal of this type means the same in every session, so that it may be converted while binding.
fn literal_is_fixed(ty: &Type) -> bool {
    match ty {
        Type::Timestamptz(_) | Type::Timestamp(_) | Type::Date | Type::Time(_) => false,
        Type::Regclass | Type::Regtype | Type::Regproc | Type::Regprocedure | Type::Regnamespace => false,
        // Vectors of oids may name things as well.
        Type::Int2vector | Type::Oidvector => false,
        Type::Array(element) => literal_is_fixed(element),
        _ => true,
    }
}

/// Where an expression stands, as far as it remembers.
fn position_of(expr: &Expr) -> Position {
    match expr {
        Expr::Column { position, .. } | Expr::Call { position, .. } | Expr::Cast { position, .. } => *position,
        Expr::Sequence { position, .. } => *position,
        Expr::Subquery(subquery) => subquery.position,
        other => other.children().into_iter().map(position_of).find(|at| at.get().is_some()).unwrap_or_default(),
    }
}
