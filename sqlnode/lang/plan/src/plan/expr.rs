//! Bound expressions, with all names, functions and types resolved.
//!
//! Columns are identified by a [`ColumnId`] that is unique within the statement, so optimizer rules can move an
//! expression to any operator that has its columns. Only the last step before execution ([`resolve`](super::resolve))
//! maps each column to a position in a row.

use std::sync::Arc;

use rockpool_catalog::Table;
use rockpool_types::func::ResolvedFunction;
use rockpool_types::{CastContext, Type, Value};

use super::{Plan, Ranking};

/// Identifies a column of one table reference, or a computed column, uniquely within a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ColumnId(pub u32);

impl ColumnId {
    /// Returns the id for a column position in a stored expression. Such ids count down from `u32::MAX`, while a
    /// statement's own column ids count up.
    pub fn at_position(place: usize) -> ColumnId {
        ColumnId(u32::MAX - place as u32)
    }

    /// Returns the table position of a column id made by `at_position`.
    pub fn table_position(self) -> usize {
        (u32::MAX - self.0) as usize
    }

    /// Returns the position-based ids of all of a table's columns, in order.
    pub fn all_for_table(table: &Table) -> Vec<ColumnId> {
        (0..table.columns.len()).map(ColumnId::at_position).collect()
    }
}

/// A 1-based character offset in the SQL text, or 0 if unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position(pub u32);

impl Position {
    pub fn get(self) -> Option<usize> {
        (self.0 > 0).then_some(self.0 as usize)
    }
}

impl From<Option<usize>> for Position {
    fn from(position: Option<usize>) -> Self {
        Position(position.and_then(|at| u32::try_from(at).ok()).unwrap_or(0))
    }
}

/// A column's location at run time: its index in the current row (depth 0) or in the row `depth` frames out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slot {
    pub depth: u16,
    pub index: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareOp {
    Eq,
    NotEq,
    Lt,
    LtEq,
    Gt,
    GtEq,
}

impl CompareOp {
    pub fn parse(operator: &str) -> Option<Self> {
        Some(match operator {
            "=" => CompareOp::Eq,
            "<>" => CompareOp::NotEq,
            "<" => CompareOp::Lt,
            "<=" => CompareOp::LtEq,
            ">" => CompareOp::Gt,
            ">=" => CompareOp::GtEq,
            _ => return None,
        })
    }

    pub fn symbol(self) -> &'static str {
        match self {
            CompareOp::Eq => "=",
            CompareOp::NotEq => "<>",
            CompareOp::Lt => "<",
            CompareOp::LtEq => "<=",
            CompareOp::Gt => ">",
            CompareOp::GtEq => ">=",
        }
    }

    /// Returns the equivalent operator for swapped operands.
    pub fn flipped(self) -> Self {
        match self {
            CompareOp::Lt => CompareOp::Gt,
            CompareOp::LtEq => CompareOp::GtEq,
            CompareOp::Gt => CompareOp::Lt,
            CompareOp::GtEq => CompareOp::LtEq,
            same => same,
        }
    }

    pub fn is_satisfied_by(self, order: std::cmp::Ordering) -> bool {
        match self {
            CompareOp::Eq => order.is_eq(),
            CompareOp::NotEq => order.is_ne(),
            CompareOp::Lt => order.is_lt(),
            CompareOp::LtEq => order.is_le(),
            CompareOp::Gt => order.is_gt(),
            CompareOp::GtEq => order.is_ge(),
        }
    }
}

/// A sequence function: `nextval`, `currval`, `lastval` or `setval`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCall {
    Next,
    Curr,
    Last,
    Set,
}

/// An operation that the executor implements itself. Only a field can be stored in the catalog.
#[derive(Clone, Debug)]
pub enum Intrinsic {
    /// The field of a record at this position.
    Field(usize),
    /// A composite value, with the field at this position replaced by the second argument.
    WithField(usize),
    /// Its argument, which is constant within a statement and evaluated once. The cache id is set when columns are
    /// resolved.
    Cached(usize),
    /// Its last argument. In each, the first [`Expr::Element`] stands for the value of the one before.
    Let,
    /// The OID of the leaf that holds a row of a partitioned table. The arguments are the columns at these positions.
    LeafOid(Arc<Table>, Vec<usize>),
    /// A call whose last argument is an array of the values for a variadic parameter.
    Variadic(Arc<ResolvedFunction>),
    /// The ordered-set aggregates. The first argument is the array of a group's sorted values, without NULLs.
    PercentileCont,
    PercentileDisc,
    Mode,
    /// A hypothetical-set aggregate. Its arguments are the array of a group's sorted rows and the hypothetical row's
    /// values. `order` tells for each field whether it is descending, and whether NULLs come first.
    Hypothetical {
        ranking: Ranking,
        order: Vec<(bool, bool)>,
    },
}

impl Intrinsic {
    pub fn name(&self) -> &'static str {
        match self {
            Intrinsic::Field(_) => "field",
            Intrinsic::WithField(_) => "with_field",
            Intrinsic::Let => "let",
            Intrinsic::Cached(_) => "cached",
            Intrinsic::LeafOid(..) => "tableoid",
            Intrinsic::Variadic(function) => function.name,
            Intrinsic::PercentileCont => "percentile_cont",
            Intrinsic::PercentileDisc => "percentile_disc",
            Intrinsic::Mode => "mode",
            Intrinsic::Hypothetical { ranking, .. } => super::WindowBuiltin::Rank(*ranking).name(),
        }
    }
}

/// How a subquery's rows are reduced to one value.
#[derive(Clone, Debug)]
pub enum SubqueryKind {
    /// A scalar subquery: its single value, or NULL if it returns no row.
    Scalar,
    Exists,
    /// `left op ANY (...)`, `left op ALL (...)` or `IN`.
    Quantified {
        left: Box<Expr>,
        comparison: Box<Expr>,
        all: bool,
    },
    /// `ARRAY(SELECT ...)`
    Array(Type),
}

/// A query inside an expression.
#[derive(Clone, Debug)]
pub struct Subquery {
    /// Identifies the copies of one subquery as it was written. `None` for one that the optimizer made.
    pub id: Option<ColumnId>,
    pub kind: SubqueryKind,
    pub plan: Plan,
    pub ty: Type,
    /// The cache id of an uncorrelated subquery, which runs only once. Set when columns are resolved.
    pub once: Option<usize>,
    /// Set if the results are memoized by the outer values that they depend on.
    pub memo: Option<Memo>,
    pub position: Position,
}

/// The memoization key of a correlated subquery.
#[derive(Clone, Debug)]
pub struct Memo {
    /// The id of the memo cache, set when columns are resolved.
    pub number: usize,
    /// The outer columns that the subquery reads.
    pub columns: Vec<Expr>,
}

#[derive(Debug)]
pub enum Expr {
    Constant(Value, Type),
    Param(usize, Type),
    Column {
        id: ColumnId,
        ty: Type,
        slot: Slot,
        position: Position,
    },
    Call {
        function: Arc<ResolvedFunction>,
        args: Vec<Expr>,
        position: Position,
    },
    /// A comparison of two values of the same type, using that type's ordering.
    Compare {
        op: CompareOp,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    Cast {
        expr: Box<Expr>,
        to: Type,
        context: CastContext,
        position: Position,
    },
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    IsNull(Box<Expr>),
    /// `IS TRUE` or `IS FALSE`.
    IsTruth(Box<Expr>, bool),
    /// `IS NOT DISTINCT FROM`
    Same(Box<Expr>, Box<Expr>),
    Case {
        branches: Vec<(Expr, Expr)>,
        otherwise: Box<Expr>,
        ty: Type,
    },
    Coalesce(Vec<Expr>, Type),
    /// `GREATEST` (true) or `LEAST`, ignoring NULL arguments.
    Extreme(bool, Vec<Expr>, Type),
    /// `expr IN (list)`, with all operands of the same type.
    InList {
        expr: Box<Expr>,
        list: Vec<Expr>,
    },
    /// `left op ANY (array)` or `ALL`. `comparison` reads its operands through [`Expr::Element`] placeholders.
    Quantified {
        left: Box<Expr>,
        array: Box<Expr>,
        comparison: Box<Expr>,
        all: bool,
    },
    /// A placeholder in an ANY or ALL comparison, for the left operand (0) or the current element (1). Outside one,
    /// it is `VALUE` in the constraint of a domain.
    Element(usize, Type),
    Array(Vec<Expr>, Type),
    /// A row constructor. It has field names only if it is a table's whole row.
    Record(Vec<Expr>, Option<Arc<[String]>>),
    Subscript {
        array: Box<Expr>,
        indexes: Vec<Expr>,
        ty: Type,
    },
    Sequence {
        call: SequenceCall,
        args: Vec<Expr>,
        position: Position,
    },
    Subquery(Box<Subquery>),
    Intrinsic {
        op: Box<Intrinsic>,
        args: Vec<Expr>,
        ty: Type,
    },
    /// Generates the hidden row id for a table without a primary key.
    RowId,
}

impl Expr {
    pub fn null(ty: Type) -> Expr {
        Expr::Constant(Value::Null, ty)
    }

    pub fn boolean(truth: bool) -> Expr {
        Expr::Constant(Value::Bool(truth), Type::Bool)
    }

    pub fn column(id: ColumnId, ty: Type) -> Expr {
        Expr::Column { id, ty, slot: Slot::default(), position: Position::default() }
    }

    pub fn intrinsic(op: Intrinsic, args: Vec<Expr>, ty: Type) -> Expr {
        Expr::Intrinsic { op: Box::new(op), args, ty }
    }

    pub fn ty(&self) -> Type {
        match self {
            Expr::Constant(_, ty)
            | Expr::Param(_, ty)
            | Expr::Column { ty, .. }
            | Expr::Case { ty, .. }
            | Expr::Coalesce(_, ty)
            | Expr::Extreme(_, _, ty)
            | Expr::Element(_, ty)
            | Expr::Array(_, ty)
            | Expr::Intrinsic { ty, .. }
            | Expr::Subscript { ty, .. } => ty.clone(),
            Expr::Call { function, .. } => function.result.clone(),
            Expr::Cast { to, .. } => to.clone(),
            Expr::Compare { .. }
            | Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::IsNull(_)
            | Expr::IsTruth(..)
            | Expr::Same(..)
            | Expr::InList { .. }
            | Expr::Quantified { .. } => Type::Bool,
            Expr::Record(..) => Type::Record,
            Expr::Sequence { .. } | Expr::RowId => Type::Int8,
            Expr::Subquery(subquery) => subquery.ty.clone(),
        }
    }

    /// Returns the direct subexpressions, excluding those in subquery plans.
    pub fn children(&self) -> Vec<&Expr> {
        rockpool_budget::checkpoint();
        match self {
            Expr::Constant(..) | Expr::Param(..) | Expr::Column { .. } | Expr::Element(..) | Expr::RowId => vec![],
            Expr::Call { args, .. } | Expr::Sequence { args, .. } | Expr::Intrinsic { args, .. } => {
                args.iter().collect()
            }
            Expr::Compare { left, right, .. } | Expr::Same(left, right) => vec![left, right],
            Expr::Cast { expr, .. } | Expr::Not(expr) | Expr::IsNull(expr) | Expr::IsTruth(expr, _) => vec![expr],
            Expr::And(list) | Expr::Or(list) | Expr::Record(list, _) => list.iter().collect(),
            Expr::Coalesce(list, _) | Expr::Extreme(_, list, _) | Expr::Array(list, _) => list.iter().collect(),
            Expr::Case { branches, otherwise, .. } => {
                branches.iter().flat_map(|(when, then)| [when, then]).chain([otherwise.as_ref()]).collect()
            }
            Expr::InList { expr, list } => [expr.as_ref()].into_iter().chain(list).collect(),
            Expr::Quantified { left, array, comparison, .. } => vec![left, array, comparison],
            Expr::Subscript { array, indexes, .. } => [array.as_ref()].into_iter().chain(indexes).collect(),
            Expr::Subquery(subquery) => match &subquery.kind {
                SubqueryKind::Quantified { left, comparison, .. } => vec![left, comparison],
                _ => vec![],
            },
        }
    }

    /// Mutable version of [`children`](Self::children).
    pub fn children_mut(&mut self) -> Vec<&mut Expr> {
        rockpool_budget::checkpoint();
        match self {
            Expr::Constant(..) | Expr::Param(..) | Expr::Column { .. } | Expr::Element(..) | Expr::RowId => vec![],
            Expr::Call { args, .. } | Expr::Sequence { args, .. } | Expr::Intrinsic { args, .. } => {
                args.iter_mut().collect()
            }
            Expr::Compare { left, right, .. } | Expr::Same(left, right) => vec![left, right],
            Expr::Cast { expr, .. } | Expr::Not(expr) | Expr::IsNull(expr) | Expr::IsTruth(expr, _) => vec![expr],
            Expr::And(list) | Expr::Or(list) | Expr::Record(list, _) => list.iter_mut().collect(),
            Expr::Coalesce(list, _) | Expr::Extreme(_, list, _) | Expr::Array(list, _) => list.iter_mut().collect(),
            Expr::Case { branches, otherwise, .. } => {
                branches.iter_mut().flat_map(|(when, then)| [when, then]).chain([otherwise.as_mut()]).collect()
            }
            Expr::InList { expr, list } => [expr.as_mut()].into_iter().chain(list).collect(),
            Expr::Quantified { left, array, comparison, .. } => vec![left, array, comparison],
            Expr::Subscript { array, indexes, .. } => [array.as_mut()].into_iter().chain(indexes).collect(),
            Expr::Subquery(subquery) => match &mut subquery.kind {
                SubqueryKind::Quantified { left, comparison, .. } => vec![left, comparison],
                _ => vec![],
            },
        }
    }

    /// Calls `visit` on this expression and all subexpressions, including those in subquery plans.
    pub fn walk(&self, visit: &mut dyn FnMut(&Expr)) {
        visit(self);
        for child in self.children() {
            child.walk(visit);
        }
        if let Expr::Subquery(subquery) = self {
            subquery.plan.walk_exprs(visit);
        }
    }

    /// Returns all columns that the expression reads, including its subqueries' own internal columns.
    pub fn referenced_columns(&self) -> Vec<ColumnId> {
        let mut columns = Vec::new();
        self.walk(&mut |expr| {
            if let Expr::Column { id, .. } = expr {
                columns.push(*id);
            }
        });
        columns
    }

    /// Returns true if this expression or any subexpression satisfies `test`.
    pub fn any_subexpr(&self, test: &dyn Fn(&Expr) -> bool) -> bool {
        let mut found = false;
        self.walk(&mut |expr| found |= test(expr));
        found
    }

    /// Calls `visit` on the expression's subqueries, but not on subqueries nested in them.
    pub fn walk_subqueries(&self, visit: &mut dyn FnMut(&Subquery)) {
        if let Expr::Subquery(subquery) = self {
            visit(subquery);
        }
        for child in self.children() {
            child.walk_subqueries(visit);
        }
    }

    /// Returns true if the expression has side effects or can differ between evaluations.
    pub fn is_volatile(&self) -> bool {
        self.any_subexpr(&Expr::is_volatile_itself)
    }

    pub fn calls_volatile_routine(&self) -> bool {
        self.any_subexpr(&|expr| expr.is_routine_call() && expr.is_volatile_itself())
    }

    pub fn is_routine_call(&self) -> bool {
        matches!(self, Expr::Call { function, .. } if function.routine().is_some())
    }

    /// Like [`is_volatile`](Self::is_volatile), but ignores subexpressions.
    pub fn is_volatile_itself(&self) -> bool {
        match self {
            Expr::Call { function, .. } => function.volatility == rockpool_types::func::Volatility::Volatile,
            Expr::Sequence { .. } | Expr::RowId => true,
            _ => false,
        }
    }

    /// Returns true if the result depends only on the row, at any time and in any session, as index predicates require.
    pub fn is_immutable(&self) -> bool {
        !self.any_subexpr(&|expr| match expr {
            Expr::Call { function, .. } => function.volatility != rockpool_types::func::Volatility::Immutable,
            Expr::Cast { expr, to, .. } => !rockpool_types::is_immutable_cast(&expr.ty(), to),
            Expr::Sequence { .. } | Expr::RowId | Expr::Param(..) | Expr::Subquery(_) => true,
            Expr::Intrinsic { op, .. } => !matches!(**op, Intrinsic::Field(_)),
            _ => false,
        })
    }

    pub fn has_subquery(&self) -> bool {
        self.any_subexpr(&|expr| matches!(expr, Expr::Subquery(_)))
    }

    /// Returns the number of nodes in the expression and its subqueries.
    pub fn node_count(&self) -> usize {
        let mut count = 0;
        self.walk(&mut |_| count += 1);
        count
    }

    /// Splits a condition into its AND-ed conjuncts.
    pub fn into_conjuncts(self) -> Vec<Expr> {
        rockpool_budget::checkpoint();
        match self {
            Expr::And(list) => list.into_iter().flat_map(Expr::into_conjuncts).collect(),
            other => vec![other],
        }
    }

    /// Returns true if two expressions are structurally equal, ignoring source positions.
    pub fn is_structurally_equal(&self, other: &Expr) -> bool {
        rockpool_budget::checkpoint();
        let alike = match (self, other) {
            (Expr::Constant(a, ta), Expr::Constant(b, tb)) => ta == tb && format!("{a:?}") == format!("{b:?}"),
            (Expr::Param(a, _), Expr::Param(b, _)) => a == b,
            (Expr::Column { id: a, .. }, Expr::Column { id: b, .. }) => a == b,
            (Expr::Call { function: a, .. }, Expr::Call { function: b, .. }) => a.is_same_overload(b),
            (Expr::Compare { op: a, .. }, Expr::Compare { op: b, .. }) => a == b,
            (Expr::Cast { to: a, .. }, Expr::Cast { to: b, .. }) => a == b,
            (Expr::IsTruth(_, a), Expr::IsTruth(_, b)) => a == b,
            (Expr::Extreme(a, ..), Expr::Extreme(b, ..)) => a == b,
            (Expr::Element(a, _), Expr::Element(b, _)) => a == b,
            (Expr::Quantified { all: a, .. }, Expr::Quantified { all: b, .. }) => a == b,
            (Expr::Intrinsic { op: a, .. }, Expr::Intrinsic { op: b, .. }) => match (a.as_ref(), b.as_ref()) {
                (Intrinsic::Field(a), Intrinsic::Field(b)) => a == b,
                (a, b) => a.name() == b.name(),
            },
            (Expr::Subquery(a), Expr::Subquery(b)) => a.id.is_some() && a.id == b.id,
            (Expr::Sequence { .. }, _) | (Expr::RowId, _) => false,
            (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b),
        };
        let (mine, others) = (self.children(), other.children());
        alike && mine.len() == others.len() && mine.iter().zip(others).all(|(a, b)| a.is_structurally_equal(b))
    }
}
