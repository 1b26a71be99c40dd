//! Converts the state machine's refusals to API errors.

use rockpool_peer_core::{CallError, Refusal, StoredMessageError};

use crate::api::{ApiError, ErrorCode, Remedy};

const DELETION_ADVICE: &str =
    "Others can delete it by a vote or, while moderation is on, as an owner or admin of a higher role";

pub(super) fn refusal_to_error(refusal: &Refusal) -> ApiError {
    let error = |code| ApiError::new(code, refusal.to_string());
    match refusal {
        Refusal::TextLength { .. } | Refusal::Manifest(_) | Refusal::NoSign(_) => error(ErrorCode::Invalid),
        Refusal::NotFound(_) | Refusal::Withdrawn => error(ErrorCode::NotFound),
        Refusal::TooMany { .. } => error(ErrorCode::Limit),
        Refusal::Left | Refusal::NoKey => error(ErrorCode::Unavailable),
        Refusal::NotKept(StoredMessageError::OldKey)
        | Refusal::OnAir(_)
        | Refusal::NoSpeaker
        | Refusal::NotYourStroke
        | Refusal::NotAbove
        | Refusal::Forked(_)
        | Refusal::Cluster(CallError::Refused(_)) => error(ErrorCode::Denied),
        Refusal::NotYours => ApiError::new(ErrorCode::Denied, format!("{refusal}. {DELETION_ADVICE}")),
        Refusal::LedgerForked => error(ErrorCode::Denied).with_remedy(Remedy::ResumePool, " (see: rockpool status)"),
        Refusal::Breach(breach) => (*breach).into(),
        // The recipient may lack a key to encrypt to: the first release published no exchange keys, and a device
        // publishes its key only when it logs in.
        Refusal::NoReader => error(ErrorCode::NotFound).with_remedy(
            Remedy::RecipientLogIn,
            ". If their device was upgraded from the first release, they must run once: rockpool login NAME",
        ),
        Refusal::NoLedger => error(ErrorCode::Denied)
            .with_cause("this pool has no ledger: it was made by an earlier version", Remedy::UpgradePool),
        Refusal::NotKept(StoredMessageError::Full(quota)) => {
            let cause = format!(
                "not saved: your quota is used up, with {} of {} messages and {} of {} bytes",
                quota.messages, quota.messages_max, quota.bytes, quota.bytes_max
            );
            error(ErrorCode::Limit).with_cause(cause, Remedy::DeleteSaved)
        }
        Refusal::NotKept(StoredMessageError::MayNotAnnounce) => error(ErrorCode::Denied)
            .with_cause("your role may not announce in this pool, so nothing was sent", Remedy::ProposeAnnouncement),
        Refusal::Cluster(CallError::Unavailable) => {
            ApiError::new(ErrorCode::Unavailable, "that needs the cluster, which did not answer")
                .with_remedy(Remedy::WaitForCluster, ". Try again once \"rockpool status\" says that it is reachable")
        }
    }
}

#[cfg(test)]
mod tests {
    use rockpool_peer_core::Quota;

    use super::*;

    #[test]
    fn refusal_of_a_foreign_message_names_moderation_and_votes() {
        let error = refusal_to_error(&Refusal::NotYours);
        assert!(error.code == ErrorCode::Denied && error.message.contains("vote or, while moderation is on"));
    }

    #[test]
    fn commands_appear_only_in_the_terminal_message() {
        let full = Quota { messages: 1, messages_max: 1, bytes: 2, bytes_max: 9 };
        for (refusal, remedy, command) in [
            (Refusal::NoReader, Remedy::RecipientLogIn, "rockpool login"),
            (Refusal::NoLedger, Remedy::UpgradePool, "rockpool pool upgrade"),
            (StoredMessageError::Full(full).into(), Remedy::DeleteSaved, "rockpool saved"),
            (StoredMessageError::MayNotAnnounce.into(), Remedy::ProposeAnnouncement, "rockpool announce"),
            (CallError::Unavailable.into(), Remedy::WaitForCluster, "rockpool status"),
        ] {
            let error = refusal_to_error(&refusal);
            assert!(error.message.contains(command) && !error.bare_cause().contains("rockpool"), "{error:?}");
            assert_eq!(error.remedy, Some(remedy));
        }
    }
}
