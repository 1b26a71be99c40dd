//! Checks `SET ROLE` and `SET SESSION AUTHORIZATION`.

use rockpool_catalog::Catalog;
use rockpool_catalog::access::denied_error;
use rockpool_catalog::access::membership::member_roles;
use rockpool_catalog::session::{SessionInfo, lock_session_state};
use rockpool_types::{Result, SqlError, SqlState, Store};

use crate::system::{is_stored_superuser, role_exists};

const ROLE: &str = "role";
const SESSION_AUTHORIZATION: &str = "session_authorization";

pub fn is_role_setting(name: &str) -> bool {
    name == ROLE || name == SESSION_AUTHORIZATION
}

/// Fails unless the role `from` may give a setting the value `to`.
fn check_switch(setting: &str, from: &str, to: &str, catalog: &Catalog, store: &dyn Store) -> Result<()> {
    if from == to {
        return Ok(());
    }
    if !role_exists(to, store, catalog)? {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("role \"{to}\" does not exist")));
    }
    if (setting == ROLE && member_roles(&catalog.access, from).contains(to))
        || is_stored_superuser(from, store, catalog)?
    {
        return Ok(());
    }
    Err(denied_error(format!("permission denied to set {} \"{to}\"", setting.replace('_', " "))))
}

/// Fails if the session has switched to a role that it may no longer assume.
pub fn check_switched_roles(catalog: &Catalog, store: &dyn Store, session: &SessionInfo) -> Result<()> {
    let Some(roles) = session.roles() else { return Ok(()) };
    check_switch(SESSION_AUTHORIZATION, &roles.login, &roles.session, catalog, store)
        .and_then(|()| check_switch(ROLE, &roles.session, &roles.role, catalog, store))
        .map_err(|error| {
            error.with_hint("The session acts as that role until RESET ROLE or RESET SESSION AUTHORIZATION.")
        })
}

/// Fails unless the session may change one of the settings that name its roles.
pub(crate) fn check_role_setting(
    name: &str,
    value: &str,
    catalog: &Catalog,
    store: &dyn Store,
    session: &SessionInfo,
) -> Result<()> {
    let Some(roles) = session.roles() else { return Ok(()) };
    if roles.role != session.user {
        return Err(denied_error(format!("cannot set parameter \"{name}\" within security-definer function")));
    }
    if name == ROLE && value == "none" {
        return Ok(());
    }
    check_switch(name, if name == ROLE { &roles.session } else { &roles.login }, value, catalog, store)?;
    let is_superuser = is_stored_superuser(value, store, catalog)?;
    let superusers = &mut lock_session_state(&session.state).identity.superusers;
    superusers.remove(value);
    superusers.extend(is_superuser.then(|| value.to_owned()));
    Ok(())
}
