//! The settings for how devices reach a node, which the released `Config` has no fields for.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use rockpool_database::address::{is_loopback, parse_host, split_port};
use rockpool_metadata::meta::model::SignUpRule;
use rockpool_metadata::meta::sign_up_rule;

use super::node::{NodeConfig, NodeSetting};
use super::settings::{on_or_off, parse_socket_address, yes_or_no};
use super::{WebAddress, WebUrl};

const STUN_PORT: u16 = 3478;

#[derive(Clone, Debug, Default)]
pub struct AccessConfig {
    /// The port at which others reach the gRPC listener, if a router or a container maps it.
    pub advertised_port: Option<u16>,
    /// Whether native devices are given the web address in place of the gRPC one. `None` if not set.
    pub one_address: Option<bool>,
    /// The reverse proxies whose `X-Forwarded-For` is believed.
    pub trusted_proxies: Vec<IpNet>,
    /// Whether the web certificate comes from a CA of the node's own.
    pub lan_ca: bool,
    pub is_stun_off: bool,
    pub relay: bool,
    /// The rule for sign-ups, if this node has one of its own.
    pub sign_ups: Option<SignUpRule>,
}

/// Each setting with the key of the one that it follows, or replaces if that is its own.
pub(super) const SETTINGS: [(&str, NodeSetting); 7] = [
    (
        "advertise",
        NodeSetting::new(
            "advertise",
            "HOST",
            "Host name or address at which others reach this node; HOST:PORT if the port of --grpc is mapped to another \
             [default: the address of --grpc]",
            |config, value| {
                let (host, port) = split_port(value).filter(|(_, port)| *port != Some(0)).unwrap_or((value, None));
                (config.advertise, config.access.advertised_port) = (Some(parse_host(host)?), port);
                Ok(())
            },
        ),
    ),
    (
        "web_url",
        NodeSetting::new(
            "one_address",
            "YES|NO",
            "Whether invites send native devices to --web-url too, in place of --grpc [default: yes if only --web-url \
             can be reached from other machines]",
            |config, value| yes_or_no(value).map(|yes| config.access.one_address = Some(yes)),
        ),
    ),
    (
        "one_address",
        NodeSetting::new(
            "trusted_proxies",
            "NETWORKS",
            "Reverse proxies in front of --web whose X-Forwarded-For is believed, such as 127.0.0.1,172.16.0.0/12. \
             They may connect without TLS [default: none]",
            |config, value| {
                let networks = value.split([' ', ',']).filter(|network| !network.is_empty());
                config.access.trusted_proxies = networks.map(parse_network).collect::<Result<_, _>>()?;
                Ok(())
            },
        ),
    ),
    (
        "web_key",
        NodeSetting::new(
            "lan_ca",
            "YES|NO",
            "Whether the node makes the certificate for --web-url itself, under a CA that is valid for that host alone \
             and that each browser must be told to trust [default: no]",
            |config, value| yes_or_no(value).map(|yes| config.access.lan_ca = yes),
        ),
    ),
    (
        "sign_ups",
        NodeSetting::new(
            "sign_ups",
            "WHO",
            "Who may create an account at this node: open (anyone), invited or closed (no one). The cluster's policy \
             applies where it is stricter [default: the policy]",
            |config, value| {
                config.sign_ups = sign_up_rule::parse(value).ok_or("open, invited or closed is expected")?;
                config.access.sign_ups = Some(config.sign_ups);
                Ok(())
            },
        ),
    ),
    (
        "stun",
        NodeSetting::new(
            "stun",
            "ADDR|off",
            "UDP address for STUN, which gets devices through most NATs, and for the relay [default: port 3478, if \
             other machines can reach the node and --ice-servers is not set]",
            |config, value| {
                config.access.is_stun_off = value == "off";
                config.stun = if value == "off" { None } else { Some(parse_socket_address(value)?) };
                Ok(())
            },
        ),
    ),
    (
        "stun",
        NodeSetting::new(
            "relay",
            "on|off",
            "Whether to pass encrypted traffic between devices of a pool that can't reach each other; the same on all \
             nodes [default: off]",
            |config, value| on_or_off(value).map(|on| config.access.relay = on),
        ),
    ),
];

fn parse_network(text: &str) -> Result<IpNet, &'static str> {
    match text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
        Ok(network) if network.prefix_len() == 0 => Err("anybody could then claim any address; name the proxy's own"),
        Ok(network) => Ok(network),
        Err(_) => Err("IP addresses or networks are expected, such as 127.0.0.1,172.16.0.0/12"),
    }
}

impl NodeConfig {
    /// Returns the IP address of a listener for devices that other machines can reach.
    fn public_listener(&self) -> Option<IpAddr> {
        let web = if let WebAddress::At(address) = self.web.address { Some(address.ip()) } else { None };
        web.into_iter().chain([self.grpc.ip()]).find(|ip| !ip.is_loopback())
    }

    /// Returns whether devices on other machines can reach this node, directly or through a proxy.
    pub fn is_public(&self) -> bool {
        let is_proxied =
            self.web.address != WebAddress::Off && self.web.url.as_ref().is_some_and(|url| !is_loopback(&url.host));
        self.public_listener().is_some() || is_proxied
    }

    /// Returns where to serve STUN. An operator who has named other servers may need the port for them.
    pub fn stun_address(&self) -> Option<SocketAddr> {
        let is_wanted = !self.access.is_stun_off && self.ice_servers.is_empty();
        self.stun.or(self.public_listener().filter(|_| is_wanted).map(|ip| (ip, STUN_PORT).into()))
    }

    /// Returns whether native devices are sent to the web listener, which has this URL.
    pub fn has_one_address(&self, url: &WebUrl) -> bool {
        url.secure && self.access.one_address.unwrap_or(is_loopback(&self.advertised_host()) && !is_loopback(&url.host))
    }
}
