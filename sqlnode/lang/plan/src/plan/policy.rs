//! Row-level security in plans.

use super::{ColumnId, Expr, LimitBounds, Plan};

/// The row that a policy check applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckedRow {
    Inserted,
    Updated,
    /// An existing row that ON CONFLICT or MERGE is about to update.
    BeforeUpdate,
    /// An existing row that MERGE is about to delete.
    BeforeDelete,
}

/// The conditions of policies that fail a statement, rather than hide rows from it.
#[derive(Clone, Debug, Default)]
pub struct PolicyChecks {
    /// The ids of the table's columns, against which the conditions are bound.
    pub row: Vec<ColumnId>,
    pub list: Vec<PolicyCheck>,
}

#[derive(Clone, Debug)]
pub struct PolicyCheck {
    pub applies_to: CheckedRow,
    /// The name of a restrictive policy, or `None` for all permissive ones together.
    pub policy: Option<String>,
    pub condition: Expr,
}

impl Plan {
    /// Adds a security barrier: no expression above it sees a row that the plan filters out. A barrier is a LIMIT
    /// without bounds, so every rule that is correct for LIMIT respects it.
    pub fn with_barrier(self) -> Plan {
        Plan::Limit { input: Box::new(self), bounds: LimitBounds { limit: None, offset: None } }
    }
}

impl LimitBounds {
    pub fn is_barrier(&self) -> bool {
        self.limit.is_none() && self.offset.is_none()
    }
}
