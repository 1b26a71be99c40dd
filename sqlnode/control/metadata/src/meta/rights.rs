//! Permission rules for pool roles, without database access.
//!
//! ```text
//!   owner    grants and revokes roles, changes the pool's settings, removes anyone except other owners
//!   admin    removes members, revokes anyone's invites
//!   member   sends messages, and invites if the pool's setting allows it
//! ```
//!
//! Owners are equals and cannot remove each other, so no one is locked out of a pool that they created. A pool with
//! members always has an owner.

use super::model::{PoolSettings, Role};
use crate::database::{Refusal, RefusalKind};

fn refuse_as_forbidden(text: &str) -> Result<(), Refusal> {
    Err(Refusal::new(RefusalKind::Forbidden, text))
}

/// Checks whether a member with role `by` may remove one with role `whom`.
pub fn remove(by: Role, whom: Role) -> Result<(), Refusal> {
    match (by, whom) {
        _ if by > whom => Ok(()),
        (Role::Member, _) => {
            refuse_as_forbidden("Only admins and owners can remove somebody from a pool. Ask one of them.")
        }
        (Role::Admin, _) => refuse_as_forbidden("Admins can remove members, but no admins and owners. Ask an owner."),
        (Role::Owner, _) => {
            refuse_as_forbidden("No owner can remove another one. They can leave, or give up their role themselves.")
        }
    }
}

/// Checks whether a member may leave. `others` are the other members' roles.
pub fn leave(pool: &str, own: Role, others: &[Role]) -> Result<(), Refusal> {
    if own == Role::Owner && !others.is_empty() && !others.contains(&Role::Owner) {
        let text =
            format!("You are the only owner of {pool}, and others belong to it. Make one of them an owner first.");
        return Err(Refusal::new(RefusalKind::FailedPrecondition, text));
    }
    Ok(())
}

/// Checks whether a member may change their own role, which can only be lowered. `others` are the other members' roles.
pub fn change_own_role(from: Role, to: Role, others: &[Role]) -> Result<(), Refusal> {
    if to > from {
        return refuse_as_forbidden("Nobody can give themselves more rights. Ask an owner of the pool.");
    }
    if from == Role::Owner && to != Role::Owner && !others.contains(&Role::Owner) {
        let text = "You are the only owner of this pool. Make somebody else an owner first.";
        return Err(Refusal::new(RefusalKind::FailedPrecondition, text));
    }
    Ok(())
}

/// Checks whether a member with role `by` may change another member's role from `from` to `to`.
pub fn change_role(by: Role, from: Role, to: Role) -> Result<(), Refusal> {
    match (by, from) {
        _ if from == to => Ok(()),
        (Role::Owner, Role::Owner) => {
            refuse_as_forbidden("No owner can take the role of another one. They can give it up themselves.")
        }
        (Role::Owner, _) => Ok(()),
        _ => refuse_as_forbidden("Only owners give and take roles. Ask one of them."),
    }
}

/// Checks whether a role may create invites.
pub fn invite(by: Role, settings: &PoolSettings) -> Result<(), Refusal> {
    match settings.invites_from {
        lowest if by >= lowest => Ok(()),
        Role::Owner => refuse_as_forbidden("In this pool only owners invite. Ask one of them."),
        _ => refuse_as_forbidden("In this pool only admins and owners invite. Ask one of them."),
    }
}

/// Checks whether a member may revoke an invite.
pub fn end_invite(by: Role, is_own: bool) -> Result<(), Refusal> {
    match is_own || by >= Role::Admin {
        true => Ok(()),
        false => refuse_as_forbidden("Only who made an invite, admins and owners can end it. Ask one of them."),
    }
}

/// Checks whether a role may change the pool's settings.
pub fn change_settings(by: Role) -> Result<(), Refusal> {
    match by {
        Role::Owner => Ok(()),
        _ => refuse_as_forbidden("Only owners change a pool's settings. Ask one of them."),
    }
}

#[cfg(test)]
mod tests {
    use super::Role::{Admin, Member, Owner};
    use super::*;
    use crate::meta::model::History;

    #[test]
    fn only_higher_role_can_remove_a_member() {
        let allowed = [(Owner, Admin), (Owner, Member), (Admin, Member)];
        for by in [Member, Admin, Owner] {
            for whom in [Member, Admin, Owner] {
                assert_eq!(remove(by, whom).is_ok(), allowed.contains(&(by, whom)), "{by:?} {whom:?}");
            }
        }
    }

    #[test]
    fn a_pool_with_members_keeps_an_owner() {
        assert!(leave("reef", Owner, &[]).is_ok(), "alone");
        assert!(leave("reef", Owner, &[Member, Owner]).is_ok());
        assert!(leave("reef", Admin, &[Owner]).is_ok());
        assert_eq!(leave("reef", Owner, &[Admin]).unwrap_err().kind, RefusalKind::FailedPrecondition);
        assert_eq!(change_own_role(Owner, Admin, &[Member]).unwrap_err().kind, RefusalKind::FailedPrecondition);
        assert!(change_own_role(Owner, Owner, &[]).is_ok());
        assert!(change_own_role(Owner, Member, &[Owner]).is_ok());
    }

    #[test]
    fn only_owners_give_and_take_roles() {
        assert!(change_role(Owner, Member, Owner).is_ok() && change_role(Owner, Admin, Member).is_ok());
        assert!(change_role(Owner, Owner, Member).is_err() && change_role(Admin, Member, Admin).is_err());
        assert!(change_own_role(Member, Admin, &[Owner]).is_err() && change_own_role(Admin, Member, &[Owner]).is_ok());
    }

    #[test]
    fn pool_setting_controls_which_roles_may_invite() {
        let may = |by, invites_from| {
            invite(by, &PoolSettings { invites_from, history: History::All, retention: None }).is_ok()
        };
        assert!(may(Member, Member) && may(Admin, Admin) && may(Owner, Admin) && may(Owner, Owner));
        assert!(!may(Member, Admin) && !may(Member, Owner) && !may(Admin, Owner));
    }
}
