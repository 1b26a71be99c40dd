//! Functions, procedures, aggregates and triggers in the catalog.

mod codec;
mod inherited;
mod lookup;
mod pinned;
mod routine;
mod storage;
mod trigger;
mod types;

pub use inherited::TableTrigger;
pub use lookup::{INLINE_BLOCK_OID, Routines};
pub use pinned::{NameSite, NameSites, PinnedBody, SiteKind};
pub use routine::{
    Aggregate, AggregateMode, CompiledBody, Operator, Parallel, Parameter, ParameterMode, Routine, RoutineBody,
    RoutineKind, RoutineOptions, SupportFunction,
};
pub use storage::{deferred_trigger_prefix, depend_on_routines};
pub use trigger::{BuiltInTrigger, Trigger, TriggerEvent, TriggerMode, TriggerTiming};
pub use types::{Polymorphism, RoutineType, routine_type_name};
