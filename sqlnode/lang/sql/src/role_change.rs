//! The part of CREATE, ALTER and DROP ROLE that concerns the catalog: who may run them, attributes, memberships and
//! dependencies. The caller stores the role's row, which has its password.

use std::sync::Arc;

use rockpool_catalog::access::acl::mentions;
use rockpool_catalog::access::membership::{
    add_member, has_open_access, is_predefined, reaches_superuser, remove_member,
};
use rockpool_catalog::access::{Authority, Securable, denied_error};
use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::two_phase::{LIST_KEY, PreparedList};
use rockpool_catalog::{
    AccessControl, Catalog, CatalogWriter, DEFAULT_OWNER, Membership, ObjectClass, REVOCATION_KEY,
    depend_on_whole_catalog, is_temporary_schema,
};
use rockpool_parser::name::case_fold_ident;
use rockpool_parser::{RoleAction, RoleSetting, RoleStatement, Statement, StatementKind, SyntaxTree};
use rockpool_plan::env::{Runtime, check_switched_roles};
use rockpool_plan::system::{is_stored_superuser, role_exists, undefined_role_error};
use rockpool_types::{DatabaseStore, Result, SqlError, SqlState, Store, Type, Value, decode_text};
use sqlparser::ast::{self, RoleOption, Statement as Ast};

use crate::prepare::Caches;

/// Maximum number of dependent objects that an error lists.
const LISTED_DEPENDENTS_MAX: usize = 100;

/// A role statement that the session may run. In one transaction of the main database, call
/// [`check`](Self::check), change the rows of `system.roles`, and call [`apply`](Self::apply).
#[derive(Debug)]
pub struct RoleChange {
    before: Arc<Catalog>,
    after: AccessControl,
    may_revoke: bool,
    valid_until: Option<Value>,
}

impl RoleChange {
    /// Checks a statement of the kind [`StatementKind::Role`], and writes nothing.
    pub fn check(statement: &Statement, store: &dyn Store, session: &SessionInfo, caches: &Caches) -> Result<Self> {
        let (StatementKind::Role(role), SyntaxTree::Sql(ast)) = (statement.kind(), statement.tree()) else {
            return Err(SqlError::internal("a role statement was expected"));
        };
        let catalog = caches.get_or_load_catalog(store)?;
        depend_on_whole_catalog(store)?;
        check_switched_roles(&catalog, store, session)?;
        let mut authority = Authority::current(&catalog, session);
        authority.is_superuser = is_stored_superuser(&session.user, store, &catalog)?;
        let (attributes, access) = (Attributes::of(ast), catalog.access.clone());
        let mut planner = Planner { role, ast, attributes, authority, catalog: &catalog, store, session, access };
        role.names.iter().try_for_each(|name| session.limits.check_cancel().and_then(|()| planner.plan(name)))?;
        let after = planner.access;
        let valid_until = expiry_clause(ast).map_or(Ok(None), |time| read_expiry(time, &catalog, session))?;
        Ok(RoleChange { after, valid_until, before: catalog, may_revoke: role.action != RoleAction::Create })
    }

    /// Returns the time of `VALID UNTIL`, which the caller must store.
    #[doc(hidden)]
    pub fn valid_until(&self) -> Option<&Value> {
        self.valid_until.as_ref()
    }

    /// Returns the new name in `ALTER ROLE ... RENAME TO`.
    pub fn new_name(statement: &Statement) -> Option<String> {
        let SyntaxTree::Sql(ast) = statement.tree() else { return None };
        new_name(ast)
    }

    /// Returns the clauses of a role statement that its [`RoleStatement`] lacks, as SQL.
    pub fn clauses(statement: &Statement) -> Vec<String> {
        let SyntaxTree::Sql(ast) = statement.tree() else { return Vec::new() };
        let Attributes { inherit, create_role, create_db, bypass_rls } = Attributes::of(ast);
        let flags =
            [(inherit, "INHERIT"), (create_role, "CREATEROLE"), (create_db, "CREATEDB"), (bypass_rls, "BYPASSRLS")];
        let mut clauses: Vec<_> =
            flags.into_iter().filter_map(|(on, name)| Some(format!("{}{name}", if on? { "" } else { "NO" }))).collect();
        if let Ast::CreateRole(it) = ast {
            for (clause, roles) in [
                ("IN ROLE", &it.in_role),
                ("IN ROLE", &it.in_group),
                ("ROLE", &it.role),
                ("ROLE", &it.user),
                ("ADMIN", &it.admin),
            ] {
                clauses.extend(roles.iter().map(|role| format!("{clause} {}", case_fold_ident(role))));
            }
        }
        clauses.extend(expiry_clause(ast).map(|time| format!("VALID UNTIL {time}")));
        clauses.extend(new_name(ast).map(|name| format!("RENAME TO {name}")));
        clauses
    }

    /// Writes the statement's changes to the catalog, if it has any.
    pub fn apply(self, store: &mut dyn Store, session: &SessionInfo, caches: &Caches) -> Result<()> {
        let catalog = caches.get_or_load_catalog(store)?;
        if !self.after.write_changes(&self.before.access, store)? {
            return Ok(());
        }
        if self.may_revoke && !self.before.access.is_unused() {
            store.put(REVOCATION_KEY.to_vec(), Vec::new())?;
        }
        let nonce = Runtime::new(&catalog, session, &[]).random_nonce();
        CatalogWriter::new(store, &catalog).write_new_version(catalog.version, nonce)
    }
}

fn new_name(ast: &Ast) -> Option<String> {
    let Ast::AlterRole { operation: ast::AlterRoleOperation::RenameRole { role_name }, .. } = ast else { return None };
    Some(case_fold_ident(role_name))
}

fn expiry_clause(ast: &Ast) -> Option<&ast::Expr> {
    match ast {
        Ast::CreateRole(create) => create.valid_until.as_ref(),
        Ast::AlterRole { operation: ast::AlterRoleOperation::WithOptions { options }, .. } => options
            .iter()
            .rev()
            .find_map(|option| if let RoleOption::ValidUntil(time) = option { Some(time) } else { None }),
        _ => None,
    }
}

fn read_expiry(time: &ast::Expr, catalog: &Catalog, session: &SessionInfo) -> Result<Option<Value>> {
    let text = if let ast::Expr::Value(literal) = time { literal.value.clone().into_string() } else { None };
    let text = text.ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "VALID UNTIL needs a timestamp in quotes"))?;
    if let Err(error) = session.require_version(8, "a password that expires") {
        return if text.eq_ignore_ascii_case("infinity") { Ok(None) } else { Err(error) };
    }
    Runtime::new(catalog, session, &[])
        .with_eval_context(|eval| decode_text(&text, &Type::Timestamptz(None), &eval.text()))
        .map(Some)
}

fn duplicate_role_error(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("role \"{name}\" already exists"))
}

/// The options that the catalog stores.
#[derive(Default, PartialEq)]
struct Attributes {
    inherit: Option<bool>,
    create_role: Option<bool>,
    create_db: Option<bool>,
    bypass_rls: Option<bool>,
}

impl Attributes {
    fn of(ast: &Ast) -> Self {
        match ast {
            Ast::CreateRole(it) => Attributes {
                inherit: it.inherit,
                create_role: it.create_role,
                create_db: it.create_db,
                bypass_rls: it.bypassrls,
            },
            Ast::AlterRole { operation: ast::AlterRoleOperation::WithOptions { options }, .. } => {
                options.iter().fold(Attributes::default(), |found, option| match *option {
                    RoleOption::Inherit(on) => Attributes { inherit: Some(on), ..found },
                    RoleOption::CreateRole(on) => Attributes { create_role: Some(on), ..found },
                    RoleOption::CreateDB(on) => Attributes { create_db: Some(on), ..found },
                    RoleOption::BypassRLS(on) => Attributes { bypass_rls: Some(on), ..found },
                    _ => found,
                })
            }
            _ => Attributes::default(),
        }
    }
}

struct Planner<'a> {
    role: &'a RoleStatement,
    ast: &'a Ast,
    attributes: Attributes,
    authority: Authority<'a>,
    catalog: &'a Catalog,
    store: &'a dyn Store,
    session: &'a SessionInfo,
    access: AccessControl,
}

impl Planner<'_> {
    fn plan(&mut self, name: &str) -> Result<()> {
        self.check_permission(name)?;
        if is_predefined(name) {
            return Err(SqlError::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved")));
        }
        match (self.ast, role_exists(name, self.store, self.catalog)?) {
            (Ast::CreateRole(create), false) => self.create(name, create)?,
            (Ast::CreateRole(_), true) | (_, false) if self.role.tolerant => return Ok(()),
            (Ast::CreateRole(_), true) => return Err(duplicate_role_error(name)),
            (_, false) => return Err(undefined_role_error(name)),
            _ if self.role.action == RoleAction::Drop => self.remove(name)?,
            _ if self.attributes == Attributes::default() => {}
            _ => self.session.require_version(7, "this role option").map(|()| self.set_attributes(name))?,
        }
        if let Some(is_superuser) = self.role.superuser {
            self.access.superusers.remove(name);
            self.access.superusers.extend(is_superuser.then(|| name.to_owned()));
        }
        new_name(self.ast).map_or(Ok(()), |new| self.rename(name, &new))
    }

    fn is_in_use(&self, name: &str) -> bool {
        let is_own = self.session.roles().is_some_and(|roles| roles.login == name || roles.session == name);
        is_own || name == DEFAULT_OWNER || name == self.session.user
    }

    /// Objects and grants refer to a role by its name, so only one without them can be renamed.
    fn rename(&mut self, old: &str, new: &str) -> Result<()> {
        if self.is_in_use(old) {
            return Err(SqlError::unsupported("renaming root or the session's own role"));
        }
        if role_exists(new, self.store, self.catalog)? {
            return Err(duplicate_role_error(new));
        }
        let dependents = self.dependents_in_all_databases(old)?;
        if !dependents.is_empty() {
            return Err(SqlError::unsupported("renaming a role that has objects or privileges")
                .with_detail(dependents.join("\n")));
        }
        let AccessControl { roles, superusers, .. } = &mut self.access;
        if let Some(entry) = roles.remove(old) {
            roles.insert(new.to_owned(), entry);
        }
        if superusers.remove(old) {
            superusers.insert(new.to_owned());
        }
        for groups in roles.values_mut().map(|entry| &mut entry.member_of) {
            if let Some(membership) = groups.remove(old) {
                groups.insert(new.to_owned(), membership);
            }
            groups.values_mut().filter(|it| it.grantor == old).for_each(|it| new.clone_into(&mut it.grantor));
        }
        Ok(())
    }

    fn check_permission(&self, name: &str) -> Result<()> {
        let role = self.role;
        if self.authority.is_superuser {
            return Ok(());
        }
        let changes_quota = matches!(&role.setting, Some(RoleSetting::Set(setting, _) | RoleSetting::Reset(Some(setting))) if setting.starts_with("quota."));
        let is_reserved = |option: Option<bool>| option.is_some_and(|on| on || role.action == RoleAction::Alter);
        if changes_quota || is_reserved(role.superuser) || is_reserved(self.attributes.bypass_rls) {
            return Err(denied_error("only superusers may set SUPERUSER, BYPASSRLS and quotas"));
        }
        // Any role may change its own password and default settings.
        let is_personal = role.login.is_none()
            && role.connection_limit.is_none()
            && expiry_clause(self.ast).is_none()
            && self.attributes == Attributes::default();
        if role.action == RoleAction::Alter && name == self.authority.role && is_personal {
            return Ok(());
        }
        if !self.authority.has_attribute(|it| it.create_role) {
            return Err(denied_error("only superusers and roles with CREATEROLE may make, change and drop roles"));
        }
        match role.action != RoleAction::Create && reaches_superuser(&self.access, name) {
            true => Err(denied_error("only superusers may change and drop superusers and their members")),
            false => Ok(()),
        }
    }

    fn set_attributes(&mut self, name: &str) {
        let (given, entry) = (&self.attributes, self.access.role_mut(name));
        entry.no_inherit = given.inherit.map_or(entry.no_inherit, |inherit| !inherit);
        entry.create_role = given.create_role.unwrap_or(entry.create_role);
        entry.create_db = given.create_db.unwrap_or(entry.create_db);
        entry.bypass_rls = given.bypass_rls.unwrap_or(entry.bypass_rls);
    }

    fn create(&mut self, name: &str, create: &ast::CreateRole) -> Result<()> {
        let groups = create.in_role.iter().chain(&create.in_group).map(|group| (group, true, false));
        let members = create.role.iter().chain(&create.user).map(|member| (member, false, false));
        let related: Vec<_> =
            groups.chain(members).chain(create.admin.iter().map(|admin| (admin, false, true))).collect();
        let session = self.session;
        if let Err(error) = session.require_version(7, "this role option") {
            let Attributes { inherit, create_role, create_db, bypass_rls } = self.attributes;
            let has_defaults = inherit != Some(false) && ![create_role, create_db, bypass_rls].contains(&Some(true));
            return if has_defaults && related.is_empty() { Ok(()) } else { Err(error) };
        }
        self.set_attributes(name);
        self.access.role_mut(name).is_restricted = !self.authority.is_superuser && !self.authority.has_open_access;
        for (other, is_group, is_admin) in related {
            let other = case_fold_ident(other);
            if other != name && !role_exists(&other, self.store, self.catalog)? {
                return Err(undefined_role_error(&other));
            }
            let (group, member) = if is_group { (other.as_str(), name) } else { (name, other.as_str()) };
            self.authority.require_admin(group)?;
            add_member(&mut self.access, group, member, Membership { grantor: session.user.clone(), is_admin })?;
        }
        Ok(())
    }

    fn dependents_in_all_databases(&self, role: &str) -> Result<Vec<String>> {
        let mut found = dependents(self.catalog, role, self.role.action);
        // A later role of the same name must not be able to finish these.
        self.store.note(LIST_KEY)?;
        let prepared = PreparedList::read(self.store)?.transactions.into_iter().filter(|it| it.owner == role);
        found.extend(prepared.map(|it| format!("owner of prepared transaction {}", it.gid)));
        for database in self.catalog.databases.by_id.values().filter(|database| !database.id.is_main()) {
            let store = DatabaseStore::read_only(self.store, database.id);
            depend_on_whole_catalog(&store)?;
            // As in PostgreSQL, the objects stay unnamed: the user may have no right to connect there.
            if !dependents(&Catalog::read(&store)?, role, self.role.action).is_empty() {
                found.push(format!("objects in database {}", database.name));
            }
        }
        Ok(found)
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        if self.is_in_use(name) {
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, format!("role \"{name}\" cannot be dropped")));
        }
        let dependents = self.dependents_in_all_databases(name)?;
        if !dependents.is_empty() {
            let message = format!("role \"{name}\" cannot be dropped because some objects depend on it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(dependents.join("\n"))
                .with_hint("Run REASSIGN OWNED and DROP OWNED first."));
        }
        for (member, _) in self.catalog.access.roles.iter().filter(|(_, entry)| entry.member_of.contains_key(name)) {
            remove_member(&mut self.access, name, member);
        }
        self.access.roles.remove(name);
        self.access.superusers.remove(name);
        Ok(())
    }
}

/// Describes what keeps a role from being dropped or renamed. A dropped role with open access may leave open objects behind.
fn dependents(catalog: &Catalog, role: &str, action: RoleAction) -> Vec<String> {
    let (access, is_open) = (&catalog.access, action == RoleAction::Drop && has_open_access(&catalog.access, role));
    let databases = catalog.databases.by_id.values().filter(|_| catalog.database.id.is_main());
    let of_objects = Securable::all(catalog).chain(databases.map(Securable::database)).filter_map(|object| {
        let entry = access.objects.get(&object.id);
        let is_managed = entry.is_some_and(|it| it.is_closed() || it.lists().next().is_some());
        let may_stay = match object.class {
            ObjectClass::Database | ObjectClass::Function | ObjectClass::Type => false,
            ObjectClass::Schema if is_temporary_schema(object.name) => true,
            _ => is_open && !is_managed,
        };
        let relation = match () {
            () if object.owner == role && !may_stay => "owner of",
            () if entry?.lists().any(|acl| mentions(acl, role)) => "privileges for",
            () if entry?.policies.values().any(|it| it.roles.iter().any(|named| named == role)) => {
                "target of a policy on"
            }
            () => return None,
        };
        Some(format!("{relation} {} {}", object.noun, object.name))
    });
    let with_defaults = access
        .roles
        .iter()
        .filter(|(name, entry)| entry.defaults.values().any(|it| *name == role || mentions(&it.acl, role)));
    let of_defaults = with_defaults.map(|(name, _)| format!("default privileges of role {name}"));
    of_objects.chain(of_defaults).take(LISTED_DEPENDENTS_MAX).collect()
}
