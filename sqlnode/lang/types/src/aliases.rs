//! Former names of public items, retained so that existing code still compiles.

#[doc(hidden)]
pub use crate::AdvisoryLockInfo as LockRow;
#[doc(hidden)]
pub use crate::DATABASE_OID as DATABASE;
#[doc(hidden)]
pub use crate::ErrorClass as Class;
#[doc(hidden)]
pub use crate::RowLockInfo as LockedRow;
#[doc(hidden)]
pub use crate::RowLockStatus as RowLocked;
#[doc(hidden)]
pub use crate::RowLockStrength as RowStrength;
#[doc(hidden)]
pub use crate::TypeCategory as Category;

pub(crate) mod func {
    #[doc(hidden)]
    pub use crate::func::FunctionKind as Kind;
    #[doc(hidden)]
    pub use crate::func::ResolvedFunction as Resolved;
    #[doc(hidden)]
    pub use crate::func::find_resolved as recall;
    #[doc(hidden)]
    pub use crate::func::stack_arrays as stack;
}

pub(crate) mod interval {
    #[doc(hidden)]
    pub use crate::interval::FieldRange as Fields;
}
