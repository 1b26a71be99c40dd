//! Stores the home's small files in the origin private file system.
//!
//! Writes must be durable on return, since a refresh token is single-use. Only an already open file can be written
//! synchronously, and there is no atomic replace. So two files stay open and alternately hold a full, numbered and
//! checksummed snapshot; a crash corrupts at most the one being written.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use prost::Message as _;
use rockpool_device::api::ApiError;
use rockpool_device::home::{FileStore, LockGuard};
use rockpool_peer_core::Root;
use rockpool_proto::PoolId;
use send_wrapper::SendWrapper;
use tokio::sync::Mutex;
use wasm_bindgen::JsValue;

use crate::browser::{Browser, Handle, storage_error};

#[derive(Clone, PartialEq, prost::Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(btree_map = "string, bytes", tag = "2")]
    files: BTreeMap<String, Vec<u8>>,
}

pub(crate) struct TabFileStore {
    browser: SendWrapper<Browser>,
    slots: SendWrapper<[Handle; 2]>,
    newest: SendWrapper<RefCell<Snapshot>>,
    session: Arc<Mutex<()>>,
}

impl TabFileStore {
    pub(crate) async fn open(browser: &Browser) -> Result<TabFileStore, JsValue> {
        let slots = [browser.open("home-0").await?, browser.open("home-1").await?];
        let stored = [slots[0].read()?, slots[1].read()?];
        let whole = stored.iter().filter_map(|bytes| {
            let (_, encoded) = bytes.split_first_chunk().filter(|(sum, encoded)| Root::of(encoded).0 == **sum)?;
            Snapshot::decode(encoded).ok()
        });
        let newest = whole.max_by_key(|snapshot| snapshot.number);
        // A torn write affects one slot only. Starting empty would put new keys over the damaged ones.
        if newest.is_none() && stored.iter().all(|bytes| !bytes.is_empty()) {
            let text =
                "this tab's keys are damaged. Clear this site's data in the browser, then link it as a new device";
            return Err(js_sys::Error::new(text).into());
        }
        let newest = RefCell::new(newest.unwrap_or_default());
        let (browser, slots) = (SendWrapper::new(browser.clone()), SendWrapper::new(slots));
        Ok(TabFileStore { browser, slots, newest: SendWrapper::new(newest), session: Arc::default() })
    }

    fn update_files(&self, change: impl FnOnce(&mut BTreeMap<String, Vec<u8>>)) -> Result<(), JsValue> {
        let mut next = self.newest.borrow().clone();
        next.number += 1;
        change(&mut next.files);
        let (slot, encoded) = (&self.slots[(next.number % 2) as usize], next.encode_to_vec());
        slot.resize(0.0)?;
        slot.write(0.0, &[&Root::of(&encoded).0, &encoded[..]].concat())?;
        slot.sync()?;
        self.newest.replace(next);
        Ok(())
    }
}

#[async_trait::async_trait]
impl FileStore for TabFileStore {
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, ApiError> {
        Ok(self.newest.borrow().files.get(name).cloned())
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), ApiError> {
        self.update_files(|files| drop(files.insert(name.into(), bytes.into()))).map_err(storage_error)
    }

    fn remove(&self, name: &str) -> Result<(), ApiError> {
        // Write twice, to erase the removed file from both of the alternating snapshots.
        self.update_files(|files| drop(files.remove(name)))
            .and_then(|()| self.update_files(|_| ()))
            .map_err(storage_error)
    }

    fn names(&self) -> Result<Vec<String>, ApiError> {
        Ok(self.newest.borrow().files.keys().cloned().collect())
    }

    fn remove_files_of(&self, pool: PoolId) {
        self.browser.forget(&pool.to_string());
    }

    fn place(&self, name: &str) -> String {
        format!("{name} in this site's storage")
    }

    /// No lock is needed: there is one thread, and one tab runs at a time.
    fn lock(&self, _: &str) -> Result<LockGuard, ApiError> {
        Ok(Box::new(()))
    }

    async fn lock_session(&self) -> Result<LockGuard, ApiError> {
        Ok(Box::new(self.session.clone().lock_owned().await))
    }
}

impl fmt::Debug for TabFileStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TabFileStore")
    }
}
