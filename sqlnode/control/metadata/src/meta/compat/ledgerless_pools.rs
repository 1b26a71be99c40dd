//! Pools without a ledger, whose members are recorded only in the tables.
//!
//! Older devices create them. The services treat such a pool's ledger as empty, so the default rules apply and nobody
//! is banned. An owner gives the pool a ledger with an upgrade commit, which lists its members.

use std::collections::BTreeMap;

use rockpool_proto::{AccountId, PoolId};
use rockpool_trust::{Action, Commit, Ledger, has_ledger};

use crate::database::{DbError, Environment, Refusal, RefusalKind, Tx};
use crate::meta::model::Role;
use crate::meta::pools::must_belong;
use crate::meta::{invites, membership};

/// Generates the id of a pool whose creator chose none. It must lack the marker by which devices expect a ledger.
pub(crate) fn generate_id(environment: &dyn Environment) -> PoolId {
    let mut ids = std::iter::repeat_with(|| PoolId(environment.random()));
    ids.find(|id| !has_ledger(*id)).expect("the iterator is infinite")
}

/// Lets the ledger accept an upgrade commit that comes from an owner and lists the current members. Also revokes the
/// pool's invites, which the ledger will not know. Does nothing for any other commit.
pub(crate) fn prepare_upgrade(
    tx: &mut Tx<'_>,
    pool: PoolId,
    by: AccountId,
    ledger: &mut Ledger,
    commit: &Commit,
) -> Result<(), DbError> {
    let Action::Upgrade(upgrade) = commit.act() else { return Ok(()) };
    if must_belong(tx, pool, by)? != Role::Owner {
        return Err(Refusal::new(RefusalKind::Forbidden, "Only an owner can upgrade a pool.").into());
    }
    let listed = upgrade.people.iter().filter(|person| person.left_ms.is_none());
    let listed: BTreeMap<_, _> = listed.map(|person| (person.account, Role::from(person.role))).collect();
    if listed != membership::roles(tx, pool)?.into_iter().collect() {
        let text = "The pool's members have changed since they were listed. Nothing is changed. Upgrade it again.";
        return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
    }
    invites::open(tx, pool)?.iter().try_for_each(|invite| invites::end(tx, &invite.id))?;
    ledger.expect_upgrade(commit);
    Ok(())
}
