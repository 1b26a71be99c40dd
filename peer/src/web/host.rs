//! Implements the API server's `Host` trait for the native program.

use std::sync::Arc;

use parking_lot::Mutex;
use rockpool_device::pool::Call;
use rockpool_device::server::{DeviceInfo, Host};
use rockpool_os::machine::downloads_folder;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::DeviceType;
use tokio::sync::mpsc;

use super::relay;
use crate::api::ApiError;
use crate::api::queries::{Answer, Query};
use crate::client::{self, Cluster, cluster_of};
use crate::daemon::{Daemon, DaemonOptions};
use crate::home::{Home, HomeFolder};
use crate::link::IceServer;
use crate::{doctor, local_client};

/// Maximum number of one page's requests queued for the local socket.
const CALLS_QUEUED_MAX: usize = 16;

/// The device state shared by all connected pages.
pub(crate) struct Device {
    pub(super) home: HomeFolder,
    ice_servers: Vec<IceServer>,
    /// The cached cluster client and its CA fingerprint. A changed fingerprint reveals that another command ran `server
    /// add`.
    cluster: Mutex<Option<(String, Cluster)>>,
    /// The daemon that this process started last. Locked while a pool is being opened.
    daemon: tokio::sync::Mutex<Option<Daemon>>,
}

impl Device {
    /// Creates the shared state for a home. Non-empty `ice_servers` override the cluster's.
    pub(crate) fn new(home: HomeFolder, ice_servers: Vec<IceServer>) -> Arc<Device> {
        Arc::new(Device { home, ice_servers, cluster: Mutex::default(), daemon: tokio::sync::Mutex::default() })
    }

    fn cluster(&self) -> Result<Cluster, ApiError> {
        let (fingerprint, mut kept) = (self.home.must_server()?.fingerprint, self.cluster.lock());
        match &*kept {
            Some((trusted, cluster)) if *trusted == fingerprint => Ok(cluster.clone()),
            _ => Ok(kept.insert((fingerprint, cluster_of(&self.home)?)).1.clone()),
        }
    }

    /// Opens a pool in this process, unless some process has it open.
    pub(crate) async fn open_pool(&self, pool: PoolId, name: &str, weak: Option<bool>) -> Result<(), ApiError> {
        let mut daemon = self.daemon.lock().await;
        if local_client::close_other_pool(&self.home, &pool.to_string(), |_| ()).await?.is_none() {
            let (home, cluster, ice_servers) = (self.home.clone(), self.cluster()?, self.ice_servers.clone());
            let options = DaemonOptions { home, cluster, pool, pool_name: name.to_owned(), weak, ice_servers };
            *daemon = Some(Daemon::start(options).await?);
        }
        Ok(())
    }

    /// Waits until this process's daemon stops. Do not call while serving pages: it holds the lock needed to open a
    /// pool.
    pub(crate) async fn wait_until_closed(&self) -> Result<(), ApiError> {
        let mut daemon = self.daemon.lock().await;
        let Some(open) = daemon.as_mut() else { return Ok(()) };
        let ended = open.ended().await;
        *daemon = None;
        ended
    }

    /// Returns whether this process has a pool open, which then closes with it.
    pub(crate) async fn owns_pool(&self) -> bool {
        self.daemon.lock().await.is_some()
    }

    /// Closes the pool if this process has it open.
    pub(crate) async fn close_pool(&self) {
        if let Some(daemon) = self.daemon.lock().await.take()
            && let Err(error) = daemon.stop().await
        {
            tracing::info!(%error, "the daemon had already failed");
        }
    }
}

/// The `Host` implementation for one connected page.
pub(super) struct PageHost {
    device: Arc<Device>,
    calls: mpsc::Sender<Call>,
}

impl PageHost {
    pub(super) fn new(device: Arc<Device>) -> PageHost {
        let (calls, to_carry) = mpsc::channel(CALLS_QUEUED_MAX);
        tokio::spawn(relay::run(device.home.clone(), to_carry));
        PageHost { device, calls }
    }
}

#[async_trait::async_trait]
impl Host for PageHost {
    fn home(&self) -> &Home {
        &self.device.home
    }

    fn about(&self) -> DeviceInfo {
        let root = self.device.home.root();
        DeviceInfo {
            kind: DeviceType::Desktop,
            device_name: client::host_name(),
            downloads_folder: downloads_folder().unwrap_or_else(|| root.join("downloads")).display().to_string(),
            previews_folder: root.join("previews").display().to_string(),
        }
    }

    fn cluster(&self) -> Result<Cluster, ApiError> {
        self.device.cluster()
    }

    async fn add_server(&self, address: &str) -> Result<(), ApiError> {
        client::add_server(self.home(), &address.parse::<client::GivenAddress>()?.resolve().await?).await?;
        self.cluster()?.describe().await.map(drop)
    }

    async fn open(&self, pool: PoolId, name: &str) -> Result<(), ApiError> {
        self.device.open_pool(pool, name, None).await
    }

    async fn query(&self, query: Query) -> Result<Answer, ApiError> {
        local_client::LocalClient::connect(&self.device.home).await?.query(&query).await
    }

    async fn call(&self, call: Call) {
        // Sending cannot fail, since the relay task outlives this sender.
        let _ = self.calls.send(call).await;
    }

    async fn doctor(&self) -> Result<serde_json::Value, ApiError> {
        let report = doctor::examine(&self.device.home, self.device.ice_servers.clone()).await;
        Ok(serde_json::to_value(report).expect("a report has only string keys"))
    }
}
