//! The rules of access control: who may do what, given the grants in the catalog.
//!
//! ```text
//!   acl           granting and revoking within one access control list
//!   object        the objects that have an owner and privileges
//!   membership    the graph of roles
//!   meta          what ordinary roles may be allowed to read of the cluster's own tables
//!   authority     everything that one role may do
//!   requirement   what a plan needs, which is checked whenever it runs
//! ```
//!
//! The rules are PostgreSQL's, plus *open access*: a role whose privileges nobody manages may use and change all
//! relations and schemas that nobody has closed. See docs/reference/sql-privileges.md.

pub mod acl;
mod authority;
pub mod membership;
pub mod meta;
mod object;
mod requirement;

pub use authority::{Authority, denied_error};
pub use object::Securable;
pub use requirement::{Columns, Requirement, check_requirements};
