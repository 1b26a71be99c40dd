//! Executes GRANT and REVOKE of roles.

use rockpool_catalog::Membership;
use rockpool_catalog::access::denied_error;
use rockpool_catalog::access::membership::{OPEN_ACCESS, add_member, has_open_access, remove_member};
use rockpool_parser::Grant;
use rockpool_types::{Result, SqlState};
use sqlparser::ast::Owner;

use crate::ddl::Ddl;

impl Ddl<'_> {
    pub(super) fn grant_roles(&mut self, grant: &Grant) -> Result<()> {
        let authority = self.authority();
        let grantor =
            self.existing_role(grant.granted_by.as_ref().filter(|_| !grant.is_revoke).unwrap_or(&Owner::CurrentUser))?;
        if grantor != authority.role && !authority.is_superuser {
            return Err(denied_error("must be superuser to set grantor"));
        }
        for group in grant.items.iter().filter_map(|(name, _)| name.clone()) {
            let group = self.existing_role(&Owner::Ident(group))?;
            authority.require_admin(&group)?;
            for member in &grant.grantees {
                self.runtime.count_row_and_check_cancel()?;
                if group == OPEN_ACCESS && self.role_name(member) == "public" && !grant.option {
                    self.access_mut().cluster.is_strict = grant.is_revoke;
                    continue;
                }
                let member = self.existing_role(member)?;
                match grant.is_revoke {
                    true => self.revoke_role(&group, &member, grant.option),
                    false => self.grant_role(
                        &group,
                        &member,
                        Membership { grantor: grantor.clone(), is_admin: grant.option },
                    )?,
                }
            }
        }
        if grant.is_revoke { self.announce_revocation() } else { Ok(()) }
    }

    fn grant_role(&mut self, group: &str, member: &str, membership: Membership) -> Result<()> {
        if group != OPEN_ACCESS {
            self.restrict(member);
        }
        if !add_member(self.access_mut(), group, member, membership)? {
            let message = format!("role \"{member}\" is already a member of role \"{group}\"");
            self.send_notice(SqlState::SUCCESSFUL_COMPLETION, message);
        }
        Ok(())
    }

    fn revoke_role(&mut self, group: &str, member: &str, only_admin_option: bool) {
        let access = self.access_mut();
        let is_implied = group == OPEN_ACCESS && has_open_access(access, member);
        let was_member = match only_admin_option {
            true => access.role_mut(member).member_of.get_mut(group).map(|it| it.is_admin = false).is_some(),
            false => remove_member(access, group, member).is_some(),
        };
        self.restrict(member);
        if !was_member && !is_implied {
            self.send_notice(SqlState::WARNING, format!("role \"{member}\" is not a member of role \"{group}\""));
        }
    }
}
