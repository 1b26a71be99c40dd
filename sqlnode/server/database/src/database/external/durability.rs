//! Judges whether a PostgreSQL server can accept commits, and whether it can lose acknowledged ones.
//!
//! A lost commit is worse than an outage: the cluster would issue an epoch twice, and order two commits at one place of
//! a pool's ledger.

use super::config::Durability;
use super::error::ConnectError;

/// Selects the fields of [`ServerFacts`]. Any role may run it. Only a privileged one sees which standby is
/// synchronous, but each sees what its own sessions wait for, and such a wait outlasts its client.
pub(super) const FACTS_QUERY: &str = "SELECT current_setting('transaction_read_only') = 'on', \
    current_setting('fsync') = 'on', current_setting('full_page_writes') = 'on', \
    current_setting('synchronous_standby_names') <> '', EXISTS (SELECT 1 FROM pg_catalog.pg_stat_replication), \
    EXISTS (SELECT 1 FROM pg_catalog.pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = current_user \
    AND query = 'COMMIT' AND query_start < now() - interval '4 seconds')";

#[derive(Clone, Copy, Debug)]
pub(super) struct ServerFacts {
    pub(super) is_read_only: bool,
    pub(super) fsync: bool,
    pub(super) full_page_writes: bool,
    pub(super) waits_for_standby: bool,
    pub(super) has_standby: bool,
    pub(super) has_stuck_commit: bool,
}

/// Returns true if `version()` names a database that replicates by consensus. PostgreSQL's settings mean nothing there.
pub(super) fn is_distributed(version: &str) -> bool {
    version.starts_with("CockroachDB") || version.contains("-YB-")
}

impl ServerFacts {
    pub(super) fn check(self, demanded: Durability) -> Result<(), ConnectError> {
        let unavailable = |why: &str| Err(ConnectError::Unavailable(why.to_owned()));
        let unsafe_setting = |name: &str| {
            Err(ConnectError::Unfit(format!(
                "{name} is off, so a crash can lose acknowledged commits. Turn it on. If the service makes commits durable \
                 by other means, or to accept the risk, give --store-durability unchecked"
            )))
        };
        match demanded {
            _ if self.is_read_only => unavailable("it is a standby, or read-only"),
            Durability::Replicated | Durability::Local if !self.fsync => unsafe_setting("fsync"),
            Durability::Replicated | Durability::Local if !self.full_page_writes => unsafe_setting("full_page_writes"),
            Durability::Replicated if !self.waits_for_standby => Err(ConnectError::Unfit(
                "synchronous_standby_names is empty, so a failover can lose acknowledged commits. Add a synchronous \
                 standby. For a single server, or one whose storage is replicated, give --store-durability local"
                    .to_owned(),
            )),
            // This also keeps nodes off a former primary whose standbys follow the new one.
            _ if self.waits_for_standby && !self.has_standby => {
                unavailable("its commits wait for a synchronous standby, and none is connected")
            }
            // Each further commit would occupy one more of the server's connections until the standby is back.
            _ if self.has_stuck_commit => unavailable(
                "its commits wait for a synchronous standby that does not confirm them. Start that standby, or change \
                 synchronous_standby_names",
            ),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAFE: ServerFacts = ServerFacts {
        is_read_only: false,
        fsync: true,
        full_page_writes: true,
        waits_for_standby: true,
        has_standby: true,
        has_stuck_commit: false,
    };

    fn verdicts(facts: ServerFacts) -> [&'static str; 3] {
        [Durability::Replicated, Durability::Local, Durability::Unchecked].map(|demanded| match facts.check(demanded) {
            Ok(()) => "ok",
            Err(ConnectError::Unavailable(_)) => "wait",
            Err(ConnectError::Misconfigured(_) | ConnectError::Unfit(_)) => "refuse",
        })
    }

    #[test]
    fn each_level_refuses_the_settings_that_break_its_promise() {
        assert_eq!(verdicts(ServerFacts { has_stuck_commit: true, ..SAFE }), ["wait"; 3]);
        assert_eq!(verdicts(SAFE), ["ok"; 3]);
        assert_eq!(verdicts(ServerFacts { waits_for_standby: false, ..SAFE }), ["refuse", "ok", "ok"]);
        assert_eq!(verdicts(ServerFacts { fsync: false, ..SAFE }), ["refuse", "refuse", "ok"]);
        assert_eq!(verdicts(ServerFacts { full_page_writes: false, ..SAFE }), ["refuse", "refuse", "ok"]);
        assert_eq!(verdicts(ServerFacts { has_standby: false, ..SAFE }), ["wait"; 3]);
        assert_eq!(verdicts(ServerFacts { is_read_only: true, waits_for_standby: false, ..SAFE }), ["wait"; 3]);
    }

    #[test]
    fn distributed_databases_are_recognized_by_their_version() {
        assert!(is_distributed("CockroachDB CCL v24.3.1 (x86_64-pc-linux-gnu)"));
        assert!(is_distributed("PostgreSQL 15.2-YB-2.25.0.0-b0 on x86_64-pc-linux-gnu"));
        assert!(!is_distributed("PostgreSQL 15.8 (Debian 15.8-0+deb12u1) on x86_64-pc-linux-gnu"));
    }
}
