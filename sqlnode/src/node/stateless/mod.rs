//! What differs on a stateless node, whose cluster stores its data in an external database.
//!
//! ```text
//!   record        the row that says which cluster a database holds, and whether it is in use
//!   identify      creates a cluster in an empty database, or joins the one that is there
//!   maintenance   finishes the start, then follows the members and the record
//! ```

mod identify;
mod maintenance;
pub(super) mod record;

use rockpool_cluster::error::{ConfigError, StartError};
use rockpool_database::database::{ConnectError, DbError, RefusalKind};
use rockpool_sql::SqlState;

pub(super) use identify::establish_identity;
pub(super) use maintenance::{check_readiness, raise_version, run};

/// Gives the database's refusals the exit codes and the advice of their causes.
pub(super) fn explain(error: StartError) -> StartError {
    match error {
        StartError::Database(DbError::Refused(refusal)) if refusal.kind == RefusalKind::NotFound => {
            StartError::Removed(refusal.to_string())
        }
        StartError::Database(DbError::Refused(refusal)) => StartError::Foreign(refusal.to_string()),
        StartError::Database(DbError::Sql(error)) if error.state == SqlState::INSUFFICIENT_PRIVILEGE => {
            ConfigError::Combination(format!("{}. The URL's user must own the database", error.message)).into()
        }
        other => other,
    }
}

pub(super) fn connect_error(error: ConnectError) -> StartError {
    match error {
        ConnectError::Unavailable(why) => StartError::Unreachable(why),
        ConnectError::Misconfigured(why) | ConnectError::Unfit(why) => ConfigError::Combination(why).into(),
    }
}
