//! Copies and erases pools for commands, which cannot use the store while this process has it open.

use rockpool_device::pool::Caller;
use rockpool_proto::PoolId;

use super::pool_daemon::PoolDaemon;
use super::storage::store_error;
use crate::api::{ApiError, ErrorCode, Reply};
use crate::home::HomeFolder;
use crate::local_client::StoreRequest;
use crate::private_file;
use crate::store::{Store, StoreError};

impl PoolDaemon {
    pub(super) fn on_store_request(&mut self, request: StoreRequest, caller: Caller) {
        if matches!(request, StoreRequest::ErasePool { pool } if pool == self.pool.0) {
            return caller
                .answer(Err(ApiError::new(ErrorCode::Denied, "that pool is open. Run first: rockpool close")));
        }
        let (home, store) = (self.home.clone(), self.storage.store.clone());
        self.storage.workers.in_order(move || {
            caller.answer(execute(&home, &store, &request).map(|()| Reply::Done).map_err(store_error));
        });
    }
}

fn execute(home: &HomeFolder, store: &Store, request: &StoreRequest) -> Result<(), StoreError> {
    match *request {
        StoreRequest::SnapshotStore { number, pool } => {
            let path = home.snapshot_path(number);
            let file = private_file::private_open_options().read(true).write(true).open(&path)?;
            // The command has the file open too. Without a name, the copy cannot outlive both processes.
            std::fs::remove_file(path)?;
            store.write_snapshot(file, pool.map(PoolId))
        }
        StoreRequest::ErasePool { pool } => store.erase_pool(PoolId(pool)),
    }
}
