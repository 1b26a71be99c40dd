//! How collations appear in bound expressions: as calls whose first argument is a constant.
//!
//! ```text
//!   x COLLATE c     _collate(oid, x)                 x itself; the optimizer removes the call
//!   x < y           _collated_key(tag, x) < _collated_key(tag, y), and likewise in ORDER BY
//!   min(x)          _collated_min(tag, x), and likewise max, least and greatest
//!   lower(x)        _collated_lower(tag, x), and likewise all that depends on letters and their case
//! ```

use rockpool_types::Value;

use super::expr::Expr;

pub const COLLATE_FUNCTION: &str = "_collate";
pub const COLLATED_PREFIX: &str = "_collated_";

impl Expr {
    /// Returns the collation's OID if this is a COLLATE clause.
    pub fn explicit_collation(&self) -> Option<u32> {
        let Expr::Call { function, args, .. } = self else { return None };
        match (function.name, args.as_slice()) {
            (COLLATE_FUNCTION, [Expr::Constant(Value::Oid(id), _), _]) => Some(*id),
            _ => None,
        }
    }

    fn only_adds_order(&self) -> bool {
        matches!(self, Expr::Call { function, args, .. } if matches!((function.name, args.len()), (COLLATE_FUNCTION | "_collated_key", 2)))
    }

    /// Returns the value inside a sort key or a COLLATE clause.
    pub fn uncollated(&self) -> &Expr {
        if self.only_adds_order() { self.children()[1].uncollated() } else { self }
    }

    pub fn uncollated_mut(&mut self) -> &mut Expr {
        if self.only_adds_order() { self.children_mut().swap_remove(1).uncollated_mut() } else { self }
    }

    /// Replaces a COLLATE clause with its operand.
    pub fn remove_collate(&mut self) {
        if self.explicit_collation().is_some()
            && let Expr::Call { args, .. } = self
        {
            *self = args.swap_remove(1);
        }
    }
}
