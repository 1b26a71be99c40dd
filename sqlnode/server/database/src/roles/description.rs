//! Describes a role statement for the audit log, without its password or the value of its setting.

use rockpool_sql::{RoleAction, RoleChange, RoleSetting, RoleStatement, Statement};

/// Separates the fields of a description. No name in SQL can contain it.
const SEPARATOR: &str = "\0";

pub fn describe(statement: &Statement, role: &RoleStatement) -> String {
    let action = match role.action {
        RoleAction::Create => "role.create",
        RoleAction::Alter => "role.alter",
        RoleAction::Drop => "role.drop",
    };
    let flag = |on: Option<bool>, name: &str| on.map(|on| format!("{}{name}", if on { "" } else { "NO" }));
    let options = [
        flag(role.login, "LOGIN"),
        flag(role.superuser, "SUPERUSER"),
        role.password.as_ref().map(|given| if given.is_some() { "PASSWORD" } else { "PASSWORD NULL" }.to_owned()),
        role.connection_limit.map(|limit| format!("CONNECTION LIMIT {limit}")),
        role.setting.as_ref().map(|setting| match setting {
            RoleSetting::Set(name, _) => format!("SET {name}"),
            RoleSetting::Reset(name) => format!("RESET {}", name.as_deref().unwrap_or("ALL")),
        }),
    ];
    let options: Vec<_> = options.into_iter().flatten().chain(RoleChange::clauses(statement)).collect();
    [action, &role.names.join(", "), &options.join(", ")].join(SEPARATOR)
}

/// Returns the action, the roles and the options, or `None` if the text is not a description.
pub fn split_description(text: &str) -> Option<(&'static str, &str, &str)> {
    let (action, rest) = text.split_once(SEPARATOR)?;
    let (names, options) = rest.split_once(SEPARATOR)?;
    Some((["role.create", "role.alter", "role.drop"].into_iter().find(|known| *known == action)?, names, options))
}
