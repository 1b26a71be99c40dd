//! Checks a node's host and network for the usual causes of trouble. Each module measures, then judges in a pure
//! function.

mod access;
mod certificates;
mod finding;
mod host;
mod ice;
mod members;
mod safeguards;
mod stun_client;

pub use access::check_access;
pub use certificates::check_certificates;
pub use finding::{Finding, Level};
pub use host::check_host;
pub use ice::{check_ice_servers, check_own_stun};
pub use members::check_members;
#[doc(hidden)]
pub use safeguards::check_health;
