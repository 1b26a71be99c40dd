//! The `Mailbox` service: exchanges with a pool's mailbox, and the unread counts of an account's pools.

use std::sync::Arc;

use rockpool_proto::PoolId;
use rockpool_proto::internal::meta::v1::{self as wire, mailbox_server::Mailbox};
use tonic::{Request, Response, Status};

use super::Services;
use crate::database::{DbError, Tx};
use crate::meta::mailbox_usage::{self, ClusterQuota};
use crate::meta::model::Caller;
use crate::meta::restrictions::{self, Subject};
use crate::meta::{accounts, convert, mailbox, pools, stored_messages, validate};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Mailbox for Services {
    async fn exchange(&self, request: Request<wire::MailboxRequest>) -> Result<Response<wire::MailboxReply>, Status> {
        let caller = self.authenticate_for(CallKind::Mailbox, request.metadata()).await?;
        let head_tags = &request.get_ref().head_tags;
        let request: rockpool_proto::meta::v1::MailboxRequest = rockpool_proto::internal::convert(request.get_ref());
        let pool = PoolId(validate::bytes("pool's id", &request.pool_id).map_err(DbError::from)?);
        // A poll stores nothing, so it reads no usage.
        let is_poll = request.entries.is_empty();
        let cluster_room = if is_poll { 0 } else { self.mailbox_quota.room(self.database()).await? };
        let exchanged = self.database().transaction(|tx| {
            pools::must_belong(tx, pool, caller.account)?;
            restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
            let ledger = self.load_ledger(tx, pool)?;
            if !is_poll {
                mailbox::must_be_able_to_date(tx)?;
            }
            let account_room = if is_poll { 0 } else { mailbox_usage::account_room(tx, caller.account)? };
            mailbox::with_mailbox(tx, pool, &ledger, |mailbox| {
                mailbox
                    .with_room(account_room, cluster_room)
                    .with_head_tags(head_tags)
                    .exchange(caller.device, &request)
            })
        });
        let outcome = exchanged.await?;
        self.mailbox_quota.add(outcome.stored_bytes);
        let recipients = outcome.recipients;
        if !recipients.is_empty() {
            self.push_to(pool, move |_, device| recipients.contains(&device));
        }
        Ok(Response::new(outcome.reply))
    }

    async fn unread(&self, request: Request<wire::UnreadRequest>) -> Result<Response<wire::UnreadReply>, Status> {
        let caller = self.authenticate_for(CallKind::Unread, request.metadata()).await?;
        let mut pools = Vec::new();
        for pool in self.database().transaction(|tx| accounts::list_account_pools(tx, caller.account)).await? {
            let unread = self.database().transaction(|tx| self.count_unread(tx, &caller, pool)).await?;
            if unread != wire::PoolUnread::default() {
                pools.push(wire::PoolUnread { pool_id: convert::id(&pool.0), ..unread });
            }
        }
        Ok(Response::new(wire::UnreadReply { pools }))
    }
}

impl Services {
    /// Limits the bytes in all mailboxes of the cluster.
    pub fn with_mailbox_limit(self, bytes: u64) -> Self {
        Self { mailbox_quota: Arc::new(ClusterQuota::new(bytes, mailbox_usage::SUM_QUERIES)), ..self }
    }

    fn count_unread(&self, tx: &mut Tx<'_>, caller: &Caller, pool: PoolId) -> Result<wire::PoolUnread, DbError> {
        let mut unread = wire::PoolUnread::default();
        if mailbox::has_records(tx, pool)? {
            let ledger = self.load_ledger(tx, pool)?;
            unread = mailbox::with_mailbox(tx, pool, &ledger, |mailbox| mailbox.unread(caller.device))?;
        }
        for id in stored_messages::notices(tx, pool, caller.account)? {
            unread.mentions += u32::from(!stored_messages::has_read(tx, id, caller.account)?);
        }
        for id in stored_messages::announcements(tx, pool)? {
            let is_read = stored_messages::has_read(tx, id, caller.account)?
                || accounts::device(tx, id.device)?.is_some_and(|author| author.account == caller.account);
            unread.announcements += u32::from(!is_read);
        }
        Ok(unread)
    }
}
