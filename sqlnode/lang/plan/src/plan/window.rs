//! Plans for window functions.

use rockpool_types::Type;

use super::{AggregateCall, ColumnId, Expr, SortKey};

/// The window function calls that share one partitioning and order. Each appends a column to the input row.
#[derive(Clone, Debug)]
pub struct Window {
    pub partition: Vec<Expr>,
    pub order: Vec<SortKey>,
    pub calls: Vec<(ColumnId, WindowCall)>,
}

#[derive(Clone, Debug)]
pub struct WindowCall {
    pub function: WindowFunction,
    pub frame: WindowFrame,
}

#[derive(Clone, Debug)]
pub enum WindowFunction {
    /// A function that exists only as a window function, with its arguments.
    Builtin(WindowBuiltin, Vec<Expr>),
    Aggregate(AggregateCall),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowBuiltin {
    RowNumber,
    Rank(Ranking),
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
}

/// A function of a row's place among its peers. These are also the hypothetical-set aggregates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ranking {
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
}

const WINDOW_BUILTINS: [(&str, WindowBuiltin); 11] = [
    ("row_number", WindowBuiltin::RowNumber),
    ("rank", WindowBuiltin::Rank(Ranking::Rank)),
    ("dense_rank", WindowBuiltin::Rank(Ranking::DenseRank)),
    ("percent_rank", WindowBuiltin::Rank(Ranking::PercentRank)),
    ("cume_dist", WindowBuiltin::Rank(Ranking::CumeDist)),
    ("ntile", WindowBuiltin::Ntile),
    ("lag", WindowBuiltin::Lag),
    ("lead", WindowBuiltin::Lead),
    ("first_value", WindowBuiltin::FirstValue),
    ("last_value", WindowBuiltin::LastValue),
    ("nth_value", WindowBuiltin::NthValue),
];

impl WindowBuiltin {
    pub fn by_name(name: &str) -> Option<Self> {
        WINDOW_BUILTINS.iter().find(|(known, _)| *known == name).map(|(_, builtin)| *builtin)
    }

    pub fn name(self) -> &'static str {
        WINDOW_BUILTINS.iter().find(|(_, builtin)| *builtin == self).map_or("", |(name, _)| name)
    }
}

impl Ranking {
    pub fn result_type(self) -> Type {
        match self {
            Ranking::Rank | Ranking::DenseRank => Type::Int8,
            Ranking::PercentRank | Ranking::CumeDist => Type::Float8,
        }
    }
}

/// The rows of a partition that a call sees from the current row.
#[derive(Clone, Debug)]
pub struct WindowFrame {
    pub units: FrameUnits,
    pub start: FrameBound,
    pub end: FrameBound,
    pub exclusion: FrameExclusion,
    /// For RANGE with an offset: the sort key, cast to the type in which the offset is added.
    pub range_key: Option<Expr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

#[derive(Clone, Debug)]
pub enum FrameBound {
    Unbounded,
    CurrentRow,
    /// The offset reads no column of the window's input.
    Offset {
        offset: Expr,
        preceding: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameExclusion {
    NoOthers,
    CurrentRow,
    Group,
    Ties,
}

impl Default for WindowFrame {
    fn default() -> Self {
        WindowFrame {
            units: FrameUnits::Range,
            start: FrameBound::Unbounded,
            end: FrameBound::CurrentRow,
            exclusion: FrameExclusion::NoOthers,
            range_key: None,
        }
    }
}

impl FrameBound {
    pub fn offset(&self) -> Option<&Expr> {
        match self {
            FrameBound::Offset { offset, .. } => Some(offset),
            _ => None,
        }
    }

    fn offset_mut(&mut self) -> Option<&mut Expr> {
        match self {
            FrameBound::Offset { offset, .. } => Some(offset),
            _ => None,
        }
    }
}

impl WindowCall {
    pub fn exprs(&self) -> Vec<&Expr> {
        let mut exprs: Vec<&Expr> = match &self.function {
            WindowFunction::Builtin(_, args) => args.iter().collect(),
            WindowFunction::Aggregate(call) => call.args.iter().chain(&call.filter).collect(),
        };
        exprs.extend(self.frame.range_key.iter().chain(self.frame.start.offset()).chain(self.frame.end.offset()));
        exprs
    }

    fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let mut exprs: Vec<&mut Expr> = match &mut self.function {
            WindowFunction::Builtin(_, args) => args.iter_mut().collect(),
            WindowFunction::Aggregate(call) => call.args.iter_mut().chain(&mut call.filter).collect(),
        };
        let WindowFrame { range_key, start, end, .. } = &mut self.frame;
        exprs.extend(range_key.iter_mut().chain(start.offset_mut()).chain(end.offset_mut()));
        exprs
    }
}

impl Window {
    pub fn exprs(&self) -> Vec<&Expr> {
        let keys = self.partition.iter().chain(self.order.iter().map(|key| &key.expr));
        keys.chain(self.calls.iter().flat_map(|(_, call)| call.exprs())).collect()
    }

    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let keys = self.partition.iter_mut().chain(self.order.iter_mut().map(|key| &mut key.expr));
        keys.chain(self.calls.iter_mut().flat_map(|(_, call)| call.exprs_mut())).collect()
    }
}
