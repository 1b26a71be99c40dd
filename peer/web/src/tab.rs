//! The entry points that the worker calls, and the API server's `Host` implementation for a tab.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use js_sys::{Array, Date};
use rockpool_device::api::queries::{Answer, Query};
use rockpool_device::api::{ApiError, ErrorCode, Request};
use rockpool_device::client::{Cluster, ServerAddress};
use rockpool_device::home::{Home, Server};
use rockpool_device::pool::{Call, Caller};
use rockpool_device::server::diagnostics::{BrowserIceServer, TabFindings, TabMeasurements};
use rockpool_device::server::{self, DeviceInfo, Host};
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::DeviceType;
use send_wrapper::SendWrapper;
use serde_json::Value;
use tokio::sync::{Mutex, mpsc, oneshot};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::spawn_local;

use crate::browser::{Browser, storage_error};
use crate::file_store::TabFileStore;
use crate::files::Offers;
use crate::links::LinkEvent;
use crate::pool::{self, LoopEvent, LoopSender};
use crate::transport::WebTransport;

/// Queue capacity in each direction between the page and the API server.
const LINES_QUEUED_MAX: usize = 256;

/// The device in this tab.
#[wasm_bindgen]
pub struct Tab {
    host: Arc<TabHost>,
    requests: mpsc::Sender<String>,
}

struct TabHost {
    browser: SendWrapper<Browser>,
    cluster: Cluster,
    device_name: String,
    pool: SendWrapper<RefCell<Option<LoopSender>>>,
    offers: SendWrapper<RefCell<BTreeMap<PoolId, Offers>>>,
    opening: Mutex<()>,
}

#[wasm_bindgen]
impl Tab {
    /// Opens the home. `server` is the `rockpool://` address of the cluster behind `origin`.
    pub async fn start(browser: Browser, origin: String, server: String, device_name: String) -> Result<Tab, JsError> {
        let browser = SendWrapper::new(browser);
        let witness = browser.clone();
        std::panic::set_hook(Box::new(move |panic| witness.crashed(&panic.to_string())));
        let home = Home::new(TabFileStore::open(&browser).await.map_err(storage_error)?);
        let ServerAddress { address, fingerprint } = server.parse()?;
        // The cluster's address is only used in invites, since the browser has verified the node's certificate. Save
        // the address only if it changed, so that a tab with full storage can still start and free space.
        if home.server()?.is_none_or(|known| known.fingerprint != fingerprint || !known.addresses.contains(&address)) {
            home.save_server(&Server {
                addresses: vec![address],
                fingerprint,
                authority_pem: String::new(),
                cluster_id: String::new(),
            })?;
        }
        let cluster = Cluster::new(&home, WebTransport { browser: browser.clone(), origin })?;
        let (pool, opening) = (SendWrapper::new(RefCell::default()), Mutex::default());
        let offers = SendWrapper::new(RefCell::default());
        let host = Arc::new(TabHost { browser: browser.clone(), cluster, device_name, pool, offers, opening });
        let ((requests, asked), (answer, mut replies)) =
            (mpsc::channel(LINES_QUEUED_MAX), mpsc::channel(LINES_QUEUED_MAX));
        spawn_local(server::serve(host.clone(), asked, answer));
        spawn_local(async move {
            while let Some(line) = replies.recv().await {
                browser.line(&line);
            }
        });
        Ok(Tab { host, requests })
    }

    /// Handles a JSON request line from the page.
    pub async fn request(&self, line: String) {
        // Sending cannot fail, since the API server reads for as long as the tab exists.
        let _ = self.requests.send(line).await;
    }

    /// Handles a JSON event from a WebRTC connection.
    pub fn link(&self, link: u32, event: &str) {
        let event = serde_json::from_str(event).unwrap_or_else(|error| LinkEvent::Error { reason: error.to_string() });
        self.host.send_event(LoopEvent::Link(link, event));
    }

    /// Handles a message received on a data channel.
    pub fn frame(&self, link: u32, reliable: bool, frame: Vec<u8>) {
        self.host.send_event(LoopEvent::Link(link, LinkEvent::Frame { reliable, frame: frame.into() }));
    }

    /// Reports that the device woke from sleep or changed networks.
    pub fn woke(&self) {
        self.host.send_event(LoopEvent::NetworkChanged);
    }

    /// Returns `[path, blob]` for each file of this tab's offer or finished download.
    pub async fn held(&self, offer: String) -> Array {
        let (answer, files) = oneshot::channel();
        self.host.send_event(LoopEvent::Held(offer, answer));
        files.await.into_iter().flatten().map(|(path, blob)| Array::of2(&path.into(), &blob)).collect()
    }
}

impl TabHost {
    fn send_event(&self, event: LoopEvent) {
        let refused = match &*self.pool.borrow() {
            Some(pool) => pool.send(event).err().map(|error| error.0),
            None => Some(event),
        };
        if let Some(LoopEvent::Call(call)) = refused {
            call.caller.answer(Err(ApiError::new(ErrorCode::Unavailable, "no pool is open")));
        }
    }
}

#[async_trait::async_trait]
impl Host for TabHost {
    fn home(&self) -> &Home {
        self.cluster.home()
    }

    fn about(&self) -> DeviceInfo {
        let (downloads_folder, previews_folder) = ("/downloads".into(), "/previews".into());
        DeviceInfo {
            kind: DeviceType::Browser,
            device_name: self.device_name.clone(),
            downloads_folder,
            previews_folder,
        }
    }

    fn cluster(&self) -> Result<Cluster, ApiError> {
        Ok(self.cluster.clone())
    }

    async fn add_server(&self, _: &str) -> Result<(), ApiError> {
        Err(ApiError::new(
            ErrorCode::Invalid,
            "a tab belongs to the cluster that serves it. Open the other cluster's own page",
        ))
    }

    async fn open(&self, pool: PoolId, name: &str) -> Result<(), ApiError> {
        SendWrapper::new(async {
            let _alone = self.opening.lock().await;
            self.send_event(LoopEvent::Call(Call { request: Request::Close, caller: Caller::nobody() }));
            let before = self.pool.borrow().clone();
            if let Some(before) = before {
                before.closed().await;
            }
            let offers = self.offers.borrow_mut().entry(pool).or_default().clone();
            self.pool.replace(Some(pool::start(&self.browser, self.cluster.clone(), pool, name, offers).await?));
            Ok(())
        })
        .await
    }

    async fn call(&self, call: Call) {
        self.send_event(LoopEvent::Call(call));
    }

    async fn query(&self, query: Query) -> Result<Answer, ApiError> {
        let (sender, answer) = oneshot::channel();
        self.send_event(LoopEvent::Query(query, sender));
        answer.await.map_err(|_| ApiError::new(ErrorCode::Unavailable, "no pool is open"))?
    }

    /// Returns the cluster's ICE servers, round-trip time and clock offset, for `host/doctor.ts` to test and evaluate.
    async fn doctor(&self) -> Result<Value, ApiError> {
        let servers = self.cluster.ice_servers().await?.iter().map(BrowserIceServer::from).collect();
        let has_pipes = self.cluster.has_relay().await.unwrap_or(false);
        let asked_ms = Date::now();
        let there_ms = self.cluster.describe().await?.now_us as f64 / 1e3;
        let round_trip_ms = Date::now() - asked_ms;
        let ahead_ms = asked_ms + round_trip_ms / 2.0 - there_ms;
        let basic = TabMeasurements { servers, round_trip_ms, ahead_ms };
        Ok(serde_json::to_value(TabFindings { basic, has_pipes }).expect("the keys are strings"))
    }
}
