//! Records operators' gRPC calls in the audit log.

use rockpool_database::audit::{AuditLog, Category, Outcome, PendingRecord, Record};
use rockpool_proto::NodeId;
use tonic::{Code, Request, Status};

/// An operator's call, from a member of the cluster, that is recorded in the audit log when it ends.
pub struct AuditedCall {
    /// The node whose certificate the caller has presented.
    pub by: NodeId,
    record: Option<PendingRecord>,
}

impl AuditedCall {
    /// Begins the record, given the result of authenticating the `caller`. A refusal is passed on, and
    /// recorded as a failed login, since anybody can cause one.
    pub fn begin<T>(
        log: Option<&AuditLog>,
        caller: Result<NodeId, Status>,
        request: &Request<T>,
        action: &str,
        subject: impl AsRef<str>,
    ) -> Result<AuditedCall, Status> {
        let source = request.remote_addr().map(|from| from.to_string()).unwrap_or_default();
        let begin =
            |category, actor: &str| log.map(|log| log.begin(Record::new(category, actor, source, action, subject)));
        match caller {
            Ok(by) => Ok(AuditedCall { by, record: begin(Category::Admin, &format!("node {by}")) }),
            Err(status) => {
                if let Some(record) = begin(Category::Login, "") {
                    record.finish(Outcome::Denied, status.message());
                }
                Err(status)
            }
        }
    }

    /// Records the call's result, and passes it on.
    pub async fn finish<T>(self, result: Result<T, Status>) -> Result<T, Status> {
        if let Some(record) = self.record {
            let (outcome, detail) = match &result {
                Ok(_) => (Outcome::Ok, ""),
                // A commit whose outcome is not known is reported as unavailable too.
                Err(status) if status.code() == Code::Unavailable => (Outcome::Unknown, status.message()),
                Err(status) => (Outcome::Failed, status.message()),
            };
            record.finish_and_flush(outcome, detail).await;
        }
        result
    }
}
