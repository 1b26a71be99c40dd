//! The catalog and the session state that a plan was resolved under.
//!
//! Whatever the binder or the optimizer reads from a session belongs here. A plan records its context, the node's cache
//! has it in its key, and every other holder of a plan asks [`PlanContext::is_current`].

use std::sync::Arc;

use rockpool_catalog::session::{SessionInfo, SessionRoles, lock_session_state};
use rockpool_catalog::{Catalog, CatalogVersion};

/// The settings that select policies and optimizer rules, or affect how a literal is read or folded.
const SETTINGS: [&str; 7] =
    ["row_security", "optimizer", "intervalstyle", "datestyle", "timezone", "extra_float_digits", "bytea_output"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlanContext {
    catalog: CatalogVersion,
    database: String,
    user: String,
    roles: Option<Arc<SessionRoles>>,
    search_path: Vec<String>,
    temporary_schema: Option<String>,
    cluster_version: Option<u64>,
    settings: [Option<String>; SETTINGS.len()],
}

impl PlanContext {
    pub(super) fn new(catalog: &Catalog, session: &SessionInfo) -> Self {
        PlanContext {
            catalog: catalog.version,
            database: session.database.clone(),
            user: session.user.clone(),
            roles: session.roles(),
            search_path: session.search_path.clone(),
            temporary_schema: session.temporary_schema(),
            cluster_version: session.cluster_version(),
            settings: SETTINGS.map(|name| session.settings.get(name).cloned()),
        }
    }

    /// Returns true if a new context would equal this one. It precedes every execution, so it allocates nothing.
    pub(super) fn is_current(&self, version: CatalogVersion, session: &SessionInfo) -> bool {
        // Without `..`, a new field cannot be forgotten.
        let PlanContext { catalog, database, user, roles, search_path, temporary_schema, cluster_version, settings } =
            self;
        let state = lock_session_state(&session.state);
        *catalog == version
            && *database == session.database
            && *user == session.user
            && *roles == state.identity.roles
            && *search_path == session.search_path
            && temporary_schema.as_deref() == state.temporary_schema.as_deref()
            && *cluster_version == state.cluster_version
            && SETTINGS.iter().zip(settings).all(|(name, value)| session.settings.get(*name) == value.as_ref())
    }
}
