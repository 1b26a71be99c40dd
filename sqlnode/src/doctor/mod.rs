//! Checks a node's host and network for the usual causes of trouble. Each module measures, then judges in a pure
//! function.

mod certificates;
mod finding;
mod host;
mod ice;
mod members;
mod stun_client;

pub(crate) use certificates::check_certificates;
pub(crate) use finding::{Finding, Level};
pub(crate) use host::check_host;
pub(crate) use ice::check_ice_servers;
pub(crate) use members::check_members;
