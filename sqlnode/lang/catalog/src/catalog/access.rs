//! The stored state of access control: grants, policies, memberships and role attributes.
//!
//! An object or role has an entry only where it differs from the default, so a cluster that uses none of this stores
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_types::{AclItem, Privileges};

use super::database::is_database_oid;
use super::expression::StoredExpr;
use super::view::View;

/// An access control list, with at most one entry for each pair of grantee and grantor.
pub type Acl = Vec<AclItem>;

/// Stands for the schema in default privileges that apply everywhere. They replace the built-in ones, whereas those of
/// one schema add to them.
pub const ANY_SCHEMA: u32 = 0;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AccessControl {
    pub cluster: ClusterAccess,
    pub objects: BTreeMap<u32, ObjectAccess>,
    pub roles: BTreeMap<String, RoleAccess>,
    /// A copy from `system.roles`. Plans depend on it, so a change to it writes a new catalog version.
    pub superusers: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterAccess {
    /// True once open access has been revoked from PUBLIC.
    pub is_strict: bool,
    /// True once a closed object has been dropped, whose past must not become open.
    pub has_dropped_closed: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectAccess {
    /// The name that stands for the owner in the lists. A schema job can change the owner without rewriting them.
    pub owner: String,
    /// `None` stands for the default privileges of the object's kind.
    pub acl: Option<Acl>,
    /// The grants on single columns, by position.
    pub columns: BTreeMap<usize, Acl>,
    /// True if a REVOKE has taken the object out of open access.
    pub is_revoked: bool,
    pub row_security: bool,
    pub forces_row_security: bool,
    pub security_invoker: Option<bool>,
    pub security_barrier: Option<bool>,
    pub policies: BTreeMap<String, Policy>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RoleAccess {
    /// True if the role and its members have lost open access.
    pub is_restricted: bool,
    pub no_inherit: bool,
    pub create_role: bool,
    pub create_db: bool,
    pub bypass_rls: bool,
    pub member_of: BTreeMap<String, Membership>,
    /// The privileges on objects that the role creates, by schema OID and kind.
    pub defaults: BTreeMap<(u32, ObjectClass), DefaultAcl>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Membership {
    pub grantor: String,
    pub is_admin: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DefaultAcl {
    pub id: u32,
    pub acl: Acl,
    /// True if new objects start outside open access.
    pub is_revoked: bool,
}

/// The kinds of object that have privileges. Views count as tables, and procedures as functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectClass {
    Table,
    Sequence,
    Schema,
    Database,
    Function,
    Type,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    pub id: u32,
    /// The privilege of the command that the policy is for, or `None` for all commands.
    pub command: Option<Privileges>,
    pub is_permissive: bool,
    pub roles: Vec<String>,
    pub using: Option<PolicyCondition>,
    pub check: Option<PolicyCondition>,
    pub comment: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum PolicyCondition {
    Bound(StoredExpr),
    /// A condition that uses other objects, stored like a view: as the WHERE clause of a query of the policy's table.
    Query(Arc<View>),
}

impl AccessControl {
    pub fn is_unused(&self) -> bool {
        self.objects.is_empty() && self.roles.is_empty() && self.cluster == ClusterAccess::default()
    }

    pub fn role_mut(&mut self, name: &str) -> &mut RoleAccess {
        self.roles.entry(name.to_owned()).or_default()
    }

    /// Returns every policy with its table's OID and its name.
    pub fn policies(&self) -> impl Iterator<Item = (u32, &String, &Policy)> {
        self.objects.iter().flat_map(|(id, entry)| entry.policies.iter().map(|(name, policy)| (*id, name, policy)))
    }

    /// Takes from `source` what all databases share: strict mode, the attributes and memberships of roles, and the grants
    /// on databases.
    pub(super) fn with_shared_part(mut self, source: &AccessControl) -> Self {
        self.cluster.is_strict = source.cluster.is_strict;
        self.objects.retain(|id, _| !is_database_oid(*id));
        let of_databases = source.objects.iter().filter(|(id, _)| is_database_oid(**id));
        self.objects.extend(of_databases.map(|(id, entry)| (*id, entry.clone())));
        let own = std::mem::replace(&mut self.roles, source.roles.clone());
        self.roles.values_mut().for_each(|role| role.defaults.clear());
        for (name, role) in own {
            self.role_mut(&name).defaults = role.defaults;
        }
        self.remove_default_entries();
        self
    }

    pub(super) fn remove_default_entries(&mut self) {
        self.objects.values_mut().for_each(|entry| entry.columns.retain(|_, acl| !acl.is_empty()));
        self.objects.retain(|_, entry| *entry != ObjectAccess { owner: entry.owner.clone(), ..Default::default() });
        self.roles.retain(|_, entry| *entry != RoleAccess::default());
    }
}

impl ObjectAccess {
    /// Returns true if open access does not extend to the object.
    pub fn is_closed(&self) -> bool {
        self.is_revoked || self.row_security
    }

    pub fn lists(&self) -> impl Iterator<Item = &Acl> {
        self.acl.iter().chain(self.columns.values())
    }

    pub fn lists_mut(&mut self) -> impl Iterator<Item = &mut Acl> {
        self.acl.iter_mut().chain(self.columns.values_mut())
    }
}

impl ObjectClass {
    pub(super) const ALL: [Self; 6] =
        [Self::Table, Self::Sequence, Self::Schema, Self::Database, Self::Function, Self::Type];

    /// Returns the letter that stands for the class in the store and in `pg_default_acl`.
    pub fn code(self) -> u8 {
        match self {
            Self::Table => b'r',
            Self::Sequence => b'S',
            Self::Schema => b'n',
            Self::Database => b'd',
            Self::Function => b'f',
            Self::Type => b'T',
        }
    }

    pub fn privileges(self) -> Privileges {
        use Privileges as P;
        match self {
            Self::Table => column_privileges() | P::DELETE | P::TRUNCATE | P::TRIGGER,
            Self::Sequence => P::SELECT | P::UPDATE | P::USAGE,
            Self::Schema => P::USAGE | P::CREATE,
            Self::Database => P::CREATE | P::TEMPORARY | P::CONNECT,
            Self::Function => P::EXECUTE,
            Self::Type => P::USAGE,
        }
    }

    /// Returns a role's default privileges for a schema, or for any, until it alters them.
    pub fn unchanged_default_acl(self, role: &str, schema: u32) -> Acl {
        if schema == ANY_SCHEMA { self.default_acl(role) } else { Acl::new() }
    }

    pub fn default_acl(self, owner: &str) -> Acl {
        let public = match self {
            Self::Table | Self::Sequence | Self::Schema => None,
            Self::Database | Self::Function | Self::Type => Some(self.privileges() - Privileges::CREATE),
        };
        let public = public.map(|privileges| AclItem::new(AclItem::PUBLIC, owner, privileges));
        public.into_iter().chain([AclItem::new(owner, owner, self.privileges())]).collect()
    }
}

/// Returns the privileges that can be granted on single columns.
pub fn column_privileges() -> Privileges {
    Privileges::INSERT | Privileges::SELECT | Privileges::UPDATE | Privileges::REFERENCES
}

impl Policy {
    pub fn conditions(&self) -> impl Iterator<Item = &PolicyCondition> {
        self.using.iter().chain(&self.check)
    }

    /// Returns the OIDs of the objects that the conditions name.
    pub fn dependencies(&self) -> Vec<u32> {
        let named = |condition: &PolicyCondition| match condition {
            PolicyCondition::Bound(stored) => stored.referenced_relations().to_vec(),
            PolicyCondition::Query(view) => view.dependencies().collect(),
        };
        self.conditions().flat_map(named).collect()
    }

    /// Returns true if this policy, which is on the table `own`, reads a column of `table`.
    pub fn reads_column(&self, own: u32, table: u32, column: usize) -> bool {
        self.conditions().any(|condition| match condition {
            PolicyCondition::Bound(stored) => own == table && stored.referenced_columns().contains(&column),
            PolicyCondition::Query(view) => view.reads_column(table, column),
        })
    }
}
