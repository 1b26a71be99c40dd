//! Binds TABLESAMPLE, as a filter that keeps each row with the given probability.

use rockpool_plan::{Expr, Position};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};
use sqlparser::ast::{TableSampleKind, TableSampleMethod};

use super::{Binder, Scope};

impl Binder<'_> {
    pub(super) fn bind_sample(&mut self, clause: &TableSampleKind, scope: &Scope) -> Result<Expr> {
        let (TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) = clause;
        let (Some(TableSampleMethod::Bernoulli | TableSampleMethod::System), Some(quantity)) =
            (&sample.name, &sample.quantity)
        else {
            return Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                "the methods of TABLESAMPLE are BERNOULLI and SYSTEM",
            ));
        };
        if scope.tables.iter().any(|table| table.oid.is_none()) {
            return Err(SqlError::unsupported("TABLESAMPLE of anything but a table or materialized view"));
        }
        if sample.seed.is_some() || sample.offset.is_some() || quantity.unit.is_some() {
            return Err(SqlError::unsupported("TABLESAMPLE followed by REPEATABLE, OFFSET or a unit"));
        }
        let percent = super::expr::signed_number_literal(&quantity.value).and_then(|digits| digits.parse::<f64>().ok());
        let percent = percent.ok_or_else(|| self.unsupported_error("a computed sample percentage", &quantity.value))?;
        if !(0.0..=100.0).contains(&percent) {
            let state = SqlState::from_code("2202H").unwrap_or(SqlState::NUMERIC_VALUE_OUT_OF_RANGE);
            return Err(SqlError::new(state, "sample percentage must be between 0 and 100"));
        }
        let pos = Position::default();
        let random = self.resolve_scalar_function("random", vec![], pos)?;
        self.resolve_binary_operator(
            "<",
            (random, pos),
            (Expr::Constant(Value::Float8(percent / 100.0), Type::Float8), pos),
        )
    }
}
