//! `SET ROLE` and `SET SESSION AUTHORIZATION`. Both are settings, so they follow transactions and savepoints.

use rockpool_sql::{SetValue, SqlError};

use super::TransactionBlock;
use crate::settings::{ROLE, SESSION_AUTHORIZATION, Settings};

impl TransactionBlock {
    /// Returns true if a SET names another role. It then runs as a statement, which looks the role up in the store.
    pub(super) fn switches_role(&self, name: &str, value: &SetValue) -> bool {
        match (name, value) {
            (ROLE, SetValue::Values(role)) => *role != ["none"],
            (SESSION_AUTHORIZATION, SetValue::Values(role)) => *role != [self.settings.login_role()],
            _ => false,
        }
    }

    pub(super) fn reset_roles(&mut self) -> Result<(), SqlError> {
        self.change_settings(|settings| {
            settings.set_session_user(&SetValue::Default, false)?;
            settings.reset(Some(ROLE))
        })
    }

    /// Makes statements run as the roles that the settings name, and updates `is_superuser` in them.
    pub(super) fn apply_roles(&mut self, settings: &mut Settings) {
        let login = settings.login_role().to_owned();
        let session_user = settings.overridden_value(SESSION_AUTHORIZATION).unwrap_or(&login);
        let role = settings.overridden_value(ROLE).filter(|role| *role != "none").unwrap_or(session_user);
        self.info.set_roles(&login, session_user, role);
        let is_superuser =
            if role == login { self.logged_in_as_superuser } else { self.info.switched_to_superuser(role) };
        if is_superuser != settings.is_on("is_superuser") {
            settings.set_identity(&login, is_superuser);
        }
    }
}
