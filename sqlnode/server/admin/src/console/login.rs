//! Console authentication with SQL roles.
//!
//! The password verifiers and the throttling of failed logins are shared with the SQL listener. Every request looks up
//! its role again. Without a majority this node's local copy of the roles is used, which allows reads but no changes.
//! A stateless node has no such copy, so its console needs the database.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_database::audit::{Category, Outcome, Record};
use rockpool_database::database::{Database, DbError, Transaction, Tx};
use rockpool_database::log_target;
use rockpool_database::roles::{self, Verifier};
use rockpool_pgwire::pg::{WRONG_PASSWORD_PAUSE, too_many_failed_logins};
use rockpool_sql::Value;
use tokio::sync::Semaphore;
use tonic::Status;
use zeroize::Zeroizing;

use super::DataSources;
use super::tickets::Tickets;

/// How long a read-only request waits for a majority.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request that changes something waits for a majority. It is longer than an election.
const WRITE_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum hash iterations for a console password. In SCRAM the client does this work, but here the node does.
const HASH_ITERATIONS_MAX: u32 = 1_000_000;
/// Maximum hash iterations of an ordinary password. Any role may set a higher count for itself, which must not delay
/// other logins.
const ITERATIONS_USUAL_MAX: u32 = 20_000;

/// Whether a console request reads or changes state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AccessKind {
    Read,
    Write,
}

/// The authenticated role that makes a console request.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) role: String,
    pub(super) superuser: bool,
}

impl Operator {
    /// Returns the only role whose sessions and statements this operator may see, or `None` for a superuser.
    pub(super) fn visible_role_filter(&self) -> Option<&str> {
        (!self.superuser).then_some(&self.role)
    }

    pub(super) fn must_be_superuser(&self) -> Result<(), Status> {
        if self.superuser { Ok(()) } else { Err(Status::permission_denied("only superusers may do this")) }
    }
}

/// A role's password verifier and creation time at login. The login ends when either changes.
#[derive(Clone, PartialEq)]
struct Credentials {
    verifier: Verifier,
    made: Value,
}

pub(super) struct Logins {
    tickets: Mutex<Tickets<Credentials>>,
    /// Two queues that each hash one password at a time: one for ordinary iteration counts, one for higher ones.
    hashing: [Arc<Semaphore>; 2],
}

impl Default for Logins {
    fn default() -> Self {
        Logins { tickets: Mutex::new(Tickets::new()), hashing: [(); 2].map(|()| Arc::new(Semaphore::new(1))) }
    }
}

impl Logins {
    /// Checks a role's password and issues a login ticket.
    pub(super) async fn log_in(
        &self,
        node: &DataSources,
        from: IpAddr,
        role: &str,
        password: Zeroizing<String>,
    ) -> Result<String, Status> {
        let attempt = node.pg.begin_login_attempt(role, from).await;
        let record_failure = |actor: &str, why: &str| {
            let record = Record::new(Category::Login, actor, from, "login", "console");
            node.pg.audit_log().begin(record).finish(Outcome::Denied, why);
        };
        // A name that is not known to be a role's is not recorded: it may be a password typed into the wrong field.
        let attempt = attempt.map_err(|wait| {
            record_failure("", "too many failed logins");
            Status::resource_exhausted(too_many_failed_logins(wait).message.clone())
        })?;
        let (verifier, role_state) = if let Some(store) = node.database.external() {
            let secret = node.pg.decoy_secret();
            store
                .report(|tx| Ok((roles::read_login_verifier(tx, role, secret)?.0, query_role_state(tx, role)?)))
                .await?
        } else {
            let mut view = begin_read_view(&node.database, AccessKind::Read).await?;
            let (verifier, _) = node.database.run_in_open_transaction(&mut view, |tx| {
                roles::read_login_verifier(tx, role, node.pg.decoy_secret())
            })?;
            (verifier, role_state(&node.database, &mut view, role)?)
        };
        if !self.verify_password(verifier, password).await? {
            record_failure(if role_state.is_some() { role } else { "" }, "wrong role or password");
            tokio::time::sleep(WRONG_PASSWORD_PAUSE).await;
            return Err(Status::unauthenticated("the role or the password is wrong"));
        }
        attempt.mark_succeeded();
        let (proof, _) = role_state.ok_or_else(|| Status::permission_denied("this role's CONNECTION LIMIT is 0"))?;
        Ok(self.issue_ticket(node, from, role, proof))
    }

    /// Logs in as root with the code of a one-time link, which only the holder of a node's key can make.
    pub(super) async fn log_in_by_link(&self, node: &DataSources, from: IpAddr, code: &str) -> Result<String, Status> {
        if !node.hosting.console_codes.redeem(code) {
            return Err(Status::unauthenticated(
                "this link is no longer valid; `rockpool-node console` prints a new one",
            ));
        }
        let state = current_role_state(node, roles::ROOT, AccessKind::Read).await?;
        let (proof, _) =
            state.ok_or_else(|| Status::permission_denied("root may not log in; see `rockpool-node recover-root`"))?;
        Ok(self.issue_ticket(node, from, roles::ROOT, proof))
    }

    fn issue_ticket(&self, node: &DataSources, from: IpAddr, role: &str, proof: Credentials) -> String {
        let ticket = hex::encode(node.database.environment().random::<32>());
        self.tickets.lock().issue(node.now_us(), &ticket, role, proof);
        tracing::info!(target: log_target!(), role, %from, "a role logged in at the console");
        ticket
    }

    async fn verify_password(&self, verifier: Verifier, password: Zeroizing<String>) -> Result<bool, Status> {
        if verifier.iterations > HASH_ITERATIONS_MAX {
            let text = format!(
                "the console can't check a password with over {HASH_ITERATIONS_MAX} iterations; reset it with ALTER ROLE"
            );
            return Err(Status::failed_precondition(text));
        }
        let queue = &self.hashing[usize::from(verifier.iterations > ITERATIONS_USUAL_MAX)];
        let turn = Arc::clone(queue).acquire_owned().await;
        let checking = tokio::task::spawn_blocking(move || {
            // Hold the hashing queue's permit in the blocking task, which keeps running if the client disconnects.
            let _turn = turn;
            verifier.accepts(&password)
        });
        Ok(checking.await.unwrap_or(false))
    }

    /// Returns the operator who owns a ticket, if the ticket is valid. A write needs a majority for this check.
    pub(super) async fn operator_for_ticket(
        &self,
        node: &DataSources,
        ticket: &str,
        purpose: AccessKind,
    ) -> Result<Operator, Status> {
        let shown = self.tickets.lock().validate(node.now_us(), ticket);
        let (role, proved) = shown.ok_or_else(|| Status::unauthenticated("your login has ended; log in again"))?;
        let state = current_role_state(node, &role, purpose).await?;
        let Some((_, superuser)) = state.filter(|(now, _)| *now == proved) else {
            self.log_out(ticket);
            return Err(Status::unauthenticated("your role or its password was changed; log in again"));
        };
        Ok(Operator { role, superuser })
    }

    pub(super) fn log_out(&self, ticket: &str) {
        self.tickets.lock().revoke(ticket);
    }
}

async fn current_role_state(
    node: &DataSources,
    role: &str,
    purpose: AccessKind,
) -> Result<Option<(Credentials, bool)>, Status> {
    Ok(match node.database.external() {
        Some(store) => store.report(|tx| query_role_state(tx, role)).await?,
        None => role_state(&node.database, &mut begin_read_view(&node.database, purpose).await?, role)?,
    })
}

/// Opens an up-to-date read view. Without a majority, read-only requests fall back to the local replica.
async fn begin_read_view(database: &Database, purpose: AccessKind) -> Result<Transaction, Status> {
    let within = if purpose == AccessKind::Read { READ_TIMEOUT } else { WRITE_TIMEOUT };
    if let Ok(Ok(latest)) = tokio::time::timeout(within, database.begin()).await {
        return Ok(latest);
    }
    if purpose == AccessKind::Write {
        return Err(Status::unavailable(
            "nothing can be changed without a majority; bring the missing members back first",
        ));
    }
    let local = database.begin_stale();
    local.map_err(|error| Status::unavailable(format!("this node can't read the roles ({error}); try another member")))
}

/// Returns a role's current credentials and whether it is a superuser, or `None` if it may not log in.
fn role_state(database: &Database, view: &mut Transaction, name: &str) -> Result<Option<(Credentials, bool)>, DbError> {
    let stored = rockpool_sql::stored_role(name, view, database.caches())?;
    let stored = stored.filter(|stored| stored.role.superuser || stored.role.connection_limit != Some(0));
    let known = database.run_in_open_transaction(view, |tx| roles::verifier_of(tx, name))?;
    Ok(stored
        .zip(known)
        .map(|(stored, (verifier, superuser))| (Credentials { verifier, made: stored.made }, superuser)))
}

/// Like [`role_state`], for an external database, which has no catalog of ours.
fn query_role_state(tx: &mut Tx<'_>, name: &str) -> Result<Option<(Credentials, bool)>, DbError> {
    let sql =
        "SELECT created_at FROM system.roles WHERE name = $1 AND (superuser OR coalesce(connection_limit <> 0, true))";
    let Some(row) = tx.query_opt(sql, &[Value::text(name)])? else { return Ok(None) };
    let made = row.value(0)?.clone();
    Ok(roles::verifier_of(tx, name)?.map(|(verifier, superuser)| (Credentials { verifier, made }, superuser)))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn high_iteration_password_does_not_delay_ordinary_logins() {
        let logins = Logins::default();
        let password = || Zeroizing::new("hush".to_owned());
        let ordinary = Verifier::of_password("hush", [7; 16]);
        let expensive = Verifier { iterations: ITERATIONS_USUAL_MAX + 1, ..ordinary.clone() };

        // Make the expensive password check queue up and receive its hashing permit, which it holds until it is polled
        // again.
        let turns = logins.hashing.each_ref().map(|queue| queue.try_acquire().unwrap());
        let mut slow = Box::pin(logins.verify_password(expensive, password()));
        assert!(slow.as_mut().now_or_never().is_none());
        drop(turns);
        assert_eq!(logins.hashing.each_ref().map(|queue| queue.available_permits()), [1, 0]);

        let quick = tokio::time::timeout(Duration::from_secs(60), logins.verify_password(ordinary, password()));
        assert!(quick.await.expect("an ordinary password does not wait for an expensive one").unwrap());
        assert!(!slow.await.unwrap(), "its keys were made with other rounds");
    }
}
