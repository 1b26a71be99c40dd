//! Maps refusals and database errors to gRPC statuses.
//!
//! A [`Refusal`] carries its own message. Internal errors are logged in full but reported in general terms: a
//! constraint's name is useless to a client, and should not leak to an attacker.

use std::time::Duration;

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::{DbError, Refusal, RefusalKind};
use crate::log_targets;

/// Response header with the suggested delay before a retry, in milliseconds.
pub(super) const RETRY_AFTER_HEADER: &str = "retry-after-ms";

/// The gRPC code for each kind of refusal.
const GRPC_CODES_BY_REFUSAL: [(RefusalKind, Code); 9] = [
    (RefusalKind::Invalid, Code::InvalidArgument),
    (RefusalKind::Unauthenticated, Code::Unauthenticated),
    (RefusalKind::Forbidden, Code::PermissionDenied),
    (RefusalKind::NotFound, Code::NotFound),
    (RefusalKind::AlreadyExists, Code::AlreadyExists),
    (RefusalKind::FailedPrecondition, Code::FailedPrecondition),
    (RefusalKind::Exhausted, Code::ResourceExhausted),
    (RefusalKind::Aborted, Code::Aborted),
    (RefusalKind::Unavailable, Code::Unavailable),
];

fn grpc_code_for(kind: RefusalKind) -> Code {
    GRPC_CODES_BY_REFUSAL.iter().find(|(known, _)| *known == kind).map_or(Code::Internal, |(_, code)| *code)
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        let mut status = Status::new(grpc_code_for(refusal.kind), refusal.text);
        if let Some(after) = refusal.retry_after {
            let ms = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
            status.metadata_mut().insert(RETRY_AFTER_HEADER, MetadataValue::from(ms));
        }
        status
    }
}

/// Suggested delay before a retry when the cluster has no leader.
const UNAVAILABLE_RETRY_DELAY: Duration = Duration::from_millis(500);

impl From<DbError> for Status {
    fn from(error: DbError) -> Self {
        let retryable = |kind, text: &str| Status::from(Refusal::temporary(kind, text, UNAVAILABLE_RETRY_DELAY));
        match error {
            DbError::Refused(refusal) => refusal.into(),
            DbError::Conflict(reason) => {
                tracing::debug!(
                    target: log_targets::STATUS, %reason,
                    "a service call gave up after repeated conflicts"
                );
                retryable(
                    RefusalKind::Aborted,
                    "The request kept conflicting with concurrent changes. Nothing was changed; try again.",
                )
            }
            DbError::Unavailable(reason) => {
                tracing::warn!(target: log_targets::STATUS, %reason, "a service call found the database unavailable");
                retryable(
                    RefusalKind::Unavailable,
                    "The cluster can't decide anything just now (no leader, too few nodes, or its database is down). Nothing was changed; try again in a moment.",
                )
            }
            DbError::Overloaded(reason) => {
                tracing::warn!(target: log_targets::STATUS, %reason, "a service call found the cluster overloaded");
                retryable(
                    RefusalKind::Exhausted,
                    "The cluster is overloaded. Nothing was changed; try again in a moment.",
                )
            }
            DbError::Disk { .. } => retryable(
                RefusalKind::Unavailable,
                "The server's disk is full or failing. Nothing was changed. If this lasts, tell whoever runs the server.",
            ),
            DbError::Stopping => {
                retryable(RefusalKind::Unavailable, "This node is stopping. Nothing was changed; ask another one.")
            }
            DbError::OutcomeUnknown(reason) => {
                tracing::warn!(
                    target: log_targets::STATUS, %reason,
                    "a service call does not know the outcome of its commit"
                );
                retryable(
                    RefusalKind::Unavailable,
                    "The cluster lost contact while it was deciding, so this may or may not have happened. Look before you try again.",
                )
            }
            DbError::Limit(reason) => {
                tracing::warn!(target: log_targets::STATUS, %reason, "a service call exceeded a limit of the store");
                Status::resource_exhausted(format!("A limit of the cluster's store was met: {reason}."))
            }
            DbError::Sql(error) => {
                tracing::error!(target: log_targets::STATUS, %error, "a statement of the services failed");
                Status::internal("The node had an internal error; see its log. Nothing was changed.")
            }
            DbError::Fatal(reason) => {
                tracing::error!(target: log_targets::STATUS, %reason, "a service call failed with a database error");
                Status::internal("The node's database failed; see its log. Try another node.")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_status_has_message_and_retry_after() {
        let refusal = Refusal::temporary(RefusalKind::Exhausted, "Slow down.", Duration::from_millis(1500));
        let status = Status::from(DbError::from(refusal));
        assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, "Slow down."));
        assert_eq!(status.metadata().get(RETRY_AFTER_HEADER).and_then(|value| value.to_str().ok()), Some("1500"));
    }

    #[test]
    fn internal_error_details_are_not_sent_to_clients() {
        let status = Status::from(DbError::Fatal("page 17 of secret.sst".into()));
        assert_eq!(status.code(), Code::Internal);
        assert!(!status.message().contains("secret"));
    }
}
