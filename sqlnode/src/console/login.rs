//! Logging in as a SQL role, and staying so.
//!
//! Verifiers and the count of guesses are those of the SQL listener. Every request looks its role up again. Where no majority
//! answers, this node's own copy of the roles decides, which is enough for looking and not for changing anything.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_sql::Value;
use tokio::sync::Semaphore;
use tonic::Status;
use zeroize::Zeroizing;

use super::Sources;
use super::tickets::Tickets;
use crate::database::{Database, DbError, Transaction};
use crate::pg::{WRONG_PASSWORD_PAUSE, too_many_guesses};
use crate::roles::{self, Verifier};

/// How long the majority is waited for by who wants to look.
const TO_LOOK_WITHIN: Duration = Duration::from_secs(1);
/// And by who wants to change something: longer than an election.
const TO_CHANGE_WITHIN: Duration = Duration::from_secs(4);
/// Rounds of hashing for one password. In SCRAM they are the client's work; here they are the node's.
const ITERATIONS_MAX: u32 = 1_000_000;
/// Up to so many are an ordinary password's. Any role may give itself more, and must not make others wait by that.
const ITERATIONS_USUAL_MAX: u32 = 20_000;

/// What a request is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Look,
    Change,
}

/// Who asks.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) role: String,
    pub(super) superuser: bool,
}

impl Operator {
    /// The role to whose sessions and statements they are confined.
    pub(super) fn confined_to(&self) -> Option<&str> {
        (!self.superuser).then_some(&self.role)
    }

    pub(super) fn must_be_superuser(&self) -> Result<(), Status> {
        if self.superuser { Ok(()) } else { Err(Status::permission_denied("only superusers may do this")) }
    }
}

/// A login lasts while this stays as it is.
#[derive(Clone, PartialEq)]
struct Proof {
    verifier: Verifier,
    made: Value,
}

pub(super) struct Logins {
    tickets: Mutex<Tickets<Proof>>,
    /// One ordinary password is hashed at a time, and one with more rounds.
    hashing: [Arc<Semaphore>; 2],
}

impl Default for Logins {
    fn default() -> Self {
        Logins { tickets: Mutex::new(Tickets::new()), hashing: [(); 2].map(|()| Arc::new(Semaphore::new(1))) }
    }
}

impl Logins {
    /// Trades a password for a ticket.
    pub(super) async fn log_in(
        &self,
        node: &Sources,
        from: IpAddr,
        role: &str,
        password: Zeroizing<String>,
    ) -> Result<String, Status> {
        let attempt = node.pg.attempt(role, from).await;
        let attempt = attempt.map_err(|wait| Status::resource_exhausted(too_many_guesses(wait).message.clone()))?;
        let (verifier, standing) = {
            let mut view = view(&node.database, Purpose::Look).await?;
            let (verifier, _) =
                node.database.read(&mut view, |tx| roles::login_in(tx, role, node.pg.nobody_secret()))?;
            (verifier, standing(&node.database, &mut view, role)?)
        };
        if !self.accepts(verifier, password).await? {
            tokio::time::sleep(WRONG_PASSWORD_PAUSE).await;
            return Err(Status::unauthenticated("the role or the password is wrong"));
        }
        attempt.succeeds();
        let (proof, _) = standing.ok_or_else(|| Status::permission_denied("this role's CONNECTION LIMIT is 0"))?;
        let ticket = hex::encode(node.database.environment().random::<32>());
        self.tickets.lock().issue(node.now_us(), &ticket, role, proof);
        tracing::info!(role, %from, "somebody logged in at the console");
        Ok(ticket)
    }

    async fn accepts(&self, verifier: Verifier, password: Zeroizing<String>) -> Result<bool, Status> {
        if verifier.iterations > ITERATIONS_MAX {
            let text = format!(
                "the console checks no password of more than {ITERATIONS_MAX} rounds; set it anew with ALTER ROLE"
            );
            return Err(Status::failed_precondition(text));
        }
        let queue = &self.hashing[usize::from(verifier.iterations > ITERATIONS_USUAL_MAX)];
        let turn = Arc::clone(queue).acquire_owned().await;
        let checking = tokio::task::spawn_blocking(move || {
            // Held here, since hanging up does not stop the work.
            let _turn = turn;
            verifier.accepts(&password)
        });
        Ok(checking.await.unwrap_or(false))
    }

    /// Whose a ticket is, if they may have it for that purpose.
    pub(super) async fn operator(&self, node: &Sources, ticket: &str, purpose: Purpose) -> Result<Operator, Status> {
        let shown = self.tickets.lock().show(node.now_us(), ticket);
        let (role, proved) = shown.ok_or_else(|| Status::unauthenticated("your login has ended; log in again"))?;
        let mut view = view(&node.database, purpose).await?;
        let Some((_, superuser)) = standing(&node.database, &mut view, &role)?.filter(|(now, _)| *now == proved) else {
            self.log_out(ticket);
            return Err(Status::unauthenticated("your role or its password was changed; log in again"));
        };
        let operator = Operator { role, superuser };
        if purpose == Purpose::Change {
            operator.must_be_superuser()?;
        }
        Ok(operator)
    }

    pub(super) fn log_out(&self, ticket: &str) {
        self.tickets.lock().end(ticket);
    }
}

/// The latest state that can be had, if that will do.
async fn view(database: &Database, purpose: Purpose) -> Result<Transaction, Status> {
    let within = if purpose == Purpose::Look { TO_LOOK_WITHIN } else { TO_CHANGE_WITHIN };
    if let Ok(Ok(latest)) = tokio::time::timeout(within, database.begin()).await {
        return Ok(latest);
    }
    if purpose == Purpose::Change {
        return Err(Status::unavailable(
            "nothing can be changed without a majority; bring the missing members back first",
        ));
    }
    let local = database.begin_stale();
    local.map_err(|error| Status::unavailable(format!("this node can't read the roles ({error}); try another member")))
}

/// What a role has to prove and whether it is a superuser, if it may log in.
fn standing(database: &Database, view: &mut Transaction, name: &str) -> Result<Option<(Proof, bool)>, DbError> {
    let stored = rockpool_sql::stored_role(name, view, database.caches())?;
    let stored = stored.filter(|stored| stored.role.superuser || stored.role.connection_limit != Some(0));
    let known = database.read(view, |tx| roles::verifier_of(tx, name))?;
    Ok(stored.zip(known).map(|(stored, (verifier, superuser))| (Proof { verifier, made: stored.made }, superuser)))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_password_of_many_rounds_holds_up_its_like_and_no_ordinary_one() {
        let logins = Logins::default();
        let password = || Zeroizing::new("hush".to_owned());
        let ordinary = Verifier::of_password("hush", [7; 16]);
        let dear = Verifier { iterations: ITERATIONS_USUAL_MAX + 1, ..ordinary.clone() };

        // It has to stand in line, is given its turn, and keeps that for as long as it is not polled again.
        let turns = logins.hashing.each_ref().map(|queue| queue.try_acquire().unwrap());
        let mut slow = Box::pin(logins.accepts(dear, password()));
        assert!(slow.as_mut().now_or_never().is_none());
        drop(turns);
        assert_eq!(logins.hashing.each_ref().map(|queue| queue.available_permits()), [1, 0]);

        let quick = tokio::time::timeout(Duration::from_secs(60), logins.accepts(ordinary, password()));
        assert!(quick.await.expect("an ordinary password waits for no dear one").unwrap());
        assert!(!slow.await.unwrap(), "its keys were made with other rounds");
    }
}
