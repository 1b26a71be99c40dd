//! Applies a transaction's `LISTEN` and `UNLISTEN` at its commit, and sends the session its notifications.

use std::collections::BTreeSet;

use rockpool_database::database::Transaction;
use rockpool_runtime::Timestamp;
use rockpool_sql::SqlError;

use super::Connection;
use crate::pg::ConnectionEnd;

impl Connection {
    /// Subscribes to the channels that the session will have if the transaction commits, and returns them if they change.
    pub(super) fn prepare_channels(
        &mut self,
        transaction: &mut Transaction,
    ) -> Result<Option<BTreeSet<String>>, SqlError> {
        let (info, shared) = (self.session.info(), &self.shared);
        let Some(channels) = info.take_changed_channels(transaction)? else { return Ok(None) };
        let subscription = match self.subscription.take() {
            Some(subscription) => subscription,
            None => shared.notifications.subscribe(&shared.database, info, transaction.read_timestamp())?,
        };
        self.subscription.insert(subscription).prepare_channels(&channels);
        Ok(Some(channels))
    }

    /// Makes these the session's channels. New ones count from its last commit.
    pub(in crate::pg) fn settle_channels(&mut self, channels: BTreeSet<String>) {
        self.subscription.take_if(|_| channels.is_empty());
        if let Some(subscription) = &self.subscription {
            subscription.settle_channels(&channels, self.last_commit);
        }
        self.session.info().set_channels(channels);
    }

    /// Waits until the notifications that precede a finished transaction are ready to be sent.
    pub(super) async fn await_notifications(&mut self, read_timestamp: Timestamp) {
        if let Some(subscription) = &self.subscription {
            Box::pin(subscription.catch_up(read_timestamp.max(self.last_commit))).await;
        }
    }

    /// Appends waiting notifications to the output buffer. Call it only between transactions.
    pub(in crate::pg) fn queue_notifications(&mut self) -> Result<(), ConnectionEnd> {
        let Some(subscription) = &self.subscription else { return Ok(()) };
        for notification in subscription.take().map_err(ConnectionEnd::Refused)? {
            self.output.put_notification(&notification);
        }
        Ok(())
    }
}
