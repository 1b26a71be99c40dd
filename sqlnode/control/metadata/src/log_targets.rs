//! The targets of this crate's log events.
//!
//! Operators name targets in `--log` filters, so these are under the node's name: `rockpool_sqlnode=debug` includes the
//! services. Every event must set one, because the default is this crate's module path.

pub(crate) const COORDINATORS: &str = "rockpool_sqlnode::coordinators";
pub(crate) const HOST: &str = "rockpool_sqlnode::coordinators::host";
pub(crate) const LEASES: &str = "rockpool_sqlnode::coordinators::lease_driver";
pub(crate) const ROUTE: &str = "rockpool_sqlnode::coordinators::route";
pub(crate) const SIGNALLING: &str = "rockpool_sqlnode::coordinators::signalling";
pub(crate) const PARCELS: &str = "rockpool_sqlnode::parcels";
pub(crate) const PUSH: &str = "rockpool_sqlnode::push";
pub(crate) const RELAY: &str = "rockpool_sqlnode::relay";
pub(crate) const SCHEMA: &str = "rockpool_sqlnode::meta::schema";
pub(crate) const STATUS: &str = "rockpool_sqlnode::database::status";
