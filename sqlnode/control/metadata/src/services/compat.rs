//! The released server traits of the services whose messages have grown since.

use rockpool_proto::internal::{convert, meta::v1 as live};
use rockpool_proto::meta::v1 as released;
use tonic::{Request, Response, Status};

use super::Services;

/// Implements a released trait by calling the live one.
macro_rules! forward {
    ($module:ident::$service:ident { $($method:ident($request:ident) -> $reply:ident;)* }) => {
        #[tonic::async_trait]
        impl released::$module::$service for Services {
            $(async fn $method(&self, request: Request<released::$request>) -> Result<Response<released::$reply>, Status> {
                let reply = live::$module::$service::$method(self, request.map(|it| convert(&it))).await?;
                Ok(reply.map(|it| convert(&it)))
            })*
        }
    };
}

forward!(kept_server::Kept {
    save(SavedCopy) -> SaveReply;
    list_saved(ListSavedRequest) -> ListSavedReply;
    delete_saved(KeptMessage) -> SavedQuota;
    deposit(DepositRequest) -> KeptDone;
    collect(CollectRequest) -> CollectReply;
    mark_read(MarkReadRequest) -> KeptDone;
    mute(MuteRequest) -> KeptDone;
    retract(KeptMessage) -> KeptDone;
});

forward!(ledgers_server::Ledgers {
    exchange(LedgerRequest) -> LedgerReply;
    all_members(MembersRequest) -> MembersReply;
});

forward!(mailbox_server::Mailbox {
    exchange(MailboxRequest) -> MailboxReply;
    unread(UnreadRequest) -> UnreadReply;
});
