//! Binds the listeners that only devices use, and works out what devices are told about them.

use std::net::{IpAddr, SocketAddr};

use rockpool_admin::hosting::Reach;
use rockpool_cluster::cluster::Addresses;
use rockpool_cluster::config::{NodeConfig, join_port};
use rockpool_cluster::error::StartError;
use rockpool_cluster::listen::udp::UdpListener;
use rockpool_cluster::listen::web::WebListener;
use rockpool_database::address::{host_of, is_loopback};
use rockpool_metadata::relay::RelaySettings;

pub(super) struct DeviceListeners {
    pub(super) web: Option<WebListener>,
    pub(super) udp: Option<UdpListener>,
    /// The `HOST:PORT` for native devices.
    pub(super) address: String,
    /// The STUN and TURN servers besides this node's relay.
    pub(super) ice_servers: Vec<String>,
    pub(super) relay: Option<RelaySettings>,
}

impl DeviceListeners {
    pub(super) async fn bind(config: &NodeConfig, own: &Addresses) -> Result<DeviceListeners, StartError> {
        let (web, udp) = (WebListener::open(config).await?, bind_udp(config)?);
        let shared = web.as_ref().filter(|web| config.has_one_address(&web.url)).map(|web| web.url.address());
        let is_named = shared.is_some() || config.advertise.is_some();
        let address = shared.unwrap_or_else(|| own.grpc.clone());
        let udp_address = udp.as_ref().map(|udp| match udp.address {
            bound if is_named || bound.ip().is_unspecified() => join_port(&host_of(&address), bound.port()),
            bound => bound.to_string(),
        });
        let stun_url =
            udp_address.iter().map(|it| format!("stun:{it}")).inspect(|url| tracing::info!(url, "answering STUN"));
        let ice_servers = stun_url.chain(config.ice_servers.iter().cloned()).collect();
        let turn_url = udp_address.map(|address| format!("turn:{address}?transport=udp"));
        let relay = config.access.relay.then(|| RelaySettings {
            urls: turn_url.into_iter().chain(web.as_ref().and_then(WebListener::turn_url)).collect(),
            udp: udp.as_ref().map(|udp| udp.queue.clone()),
        });
        Ok(DeviceListeners { web, udp, address, ice_servers, relay })
    }

    pub(super) fn describe(&self, config: &NodeConfig, own: &Addresses) -> Reach {
        let (web, console) = (self.web.as_ref(), reachable_address(&own.http, config.http.ip()));
        // Do not advertise a loopback web URL to devices on other machines.
        let is_of_use = |web: &&WebListener| !is_loopback(&web.url.host) || is_loopback(&config.advertised_host());
        Reach {
            web_url: web.map(|web| web.url.to_string()),
            invite_site: web.filter(is_of_use).map(WebListener::invite_site),
            console_url: format!("{}://{console}/", if is_loopback(&host_of(&console)) { "http" } else { "https" }),
            certificate: web.map(WebListener::certificate_status),
            ice_servers: self.ice_servers.iter().chain(self.relay.iter().flat_map(|it| &it.urls)).cloned().collect(),
            relay: Default::default(),
            sign_ups: config.access.sign_ups,
            is_public: config.is_public(),
        }
    }
}

/// Binds the UDP socket, if any. One that the operator has not asked for is left out if its port is taken.
fn bind_udp(config: &NodeConfig) -> Result<Option<UdpListener>, StartError> {
    let Some(address) = config.stun_address() else { return Ok(None) };
    match UdpListener::bind(address).map_err(|source| StartError::Listen { flag: "--stun", address, source }) {
        Err(why) if config.stun.is_none() => {
            tracing::warn!("STUN is not served: {why}");
            Ok(None)
        }
        bound => bound.map(Some),
    }
}

/// Returns a listener's advertised address, or its loopback address if it is bound to loopback.
pub(crate) fn reachable_address(advertised: &str, bound: IpAddr) -> String {
    let port = advertised.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    match port {
        Some(port) if bound.is_loopback() && !is_loopback(&host_of(advertised)) => {
            SocketAddr::new(bound, port).to_string()
        }
        _ => advertised.to_owned(),
    }
}
