//! Converts gRPC statuses to user-facing errors.

use std::time::Duration;

use tonic::{Code, Status};

use crate::api::{ApiError, ErrorCode, Remedy};

/// Converts a gRPC status to a user-facing error.
pub(super) fn status_to_error(status: Status) -> ApiError {
    let code = match status.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::AlreadyExists | Code::OutOfRange => ErrorCode::Invalid,
        Code::NotFound => ErrorCode::NotFound,
        Code::Unauthenticated | Code::PermissionDenied => ErrorCode::Denied,
        Code::Unavailable | Code::DeadlineExceeded | Code::Aborted | Code::Cancelled => ErrorCode::Unavailable,
        Code::ResourceExhausted => ErrorCode::Limit,
        _ => ErrorCode::Internal,
    };
    let message = match status.message() {
        "" => format!("the cluster refused: {}", status.code()),
        message => message.to_string(),
    };
    ApiError::new(code, message)
}

/// Returns how long to wait after a refusal for overload or a rate limit: the node's `retry-after-ms`, and by `random`
/// up to half as long again, so that devices that were refused together do not retry together.
pub(super) fn overload_pause(status: &Status, random: u64) -> Option<Duration> {
    let header = status.metadata().get("retry-after-ms").filter(|_| status.code() == Code::ResourceExhausted)?;
    let after_ms: u64 = header.to_str().ok()?.parse().ok()?;
    Some(Duration::from_millis(after_ms.saturating_add(random % (after_ms / 2 + 1))))
}

/// Converts the gRPC status of a failed login to an error. Two status codes mean that the cluster rejects the device's
/// key.
pub(super) fn login_error(status: Status) -> ApiError {
    let cause = match status.code() {
        Code::FailedPrecondition => "this device belongs to another account",
        Code::PermissionDenied => "this device was revoked",
        _ => return status_to_error(status),
    };
    status_to_error(status).with_cause(cause, Remedy::NewDevice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overload_pause_is_the_retry_time_with_jitter() {
        let pause_ms = |code, header: &str, random| {
            let mut status = Status::new(code, "busy");
            status.metadata_mut().insert("retry-after-ms", header.parse().unwrap());
            overload_pause(&status, random).map(|pause| pause.as_millis())
        };
        let busy = Code::ResourceExhausted;
        assert_eq!([0, 250, 251].map(|random| pause_ms(busy, "500", random)), [Some(500), Some(750), Some(500)]);
        assert_eq!(pause_ms(busy, "18446744073709551615", 7), Some(u128::from(u64::MAX)));
        assert_eq!(
            [pause_ms(busy, "0", 7), pause_ms(busy, "-1", 7), pause_ms(Code::Aborted, "5", 7)],
            [Some(0), None, None]
        );
    }

    #[test]
    fn login_remedy_depends_on_the_status_code_only() {
        for (code, remedy) in [
            (Code::FailedPrecondition, Some(Remedy::NewDevice)),
            (Code::PermissionDenied, Some(Remedy::NewDevice)),
            (Code::Unauthenticated, None),
        ] {
            let error = login_error(Status::new(code, "any text"));
            assert_eq!((error.message.as_str(), error.remedy), ("any text", remedy));
        }
    }
}
