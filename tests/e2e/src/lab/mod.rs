//! NAT lab: an emulated internet in network namespaces, with a node, optionally coturn, and devices behind various
//! routers.
//!
//! ```text
//!   machine ---- router ------------ internet ------------ router ---- machine
//!   192.168.1.2  198.18.1.2     node    203.0.113.1      198.18.2.2   192.168.2.2
//!                               coturn  203.0.113.2 to .4
//!                               proxy   203.0.113.5
//! ```
//!
//! No packet can leave the lab, and the host's own firewall rules and addresses are not changed.
//!
//! [`Network`] is a second arrangement, without NATs, whose links have a rate, delay and loss.

mod link;
mod linked_pair;
mod network;
mod servers;
mod site;

pub use link::{LinkCounts, LinkModel};
pub use linked_pair::LinkedPair;
pub use network::{Network, NetworkOptions};
pub use site::{Router, Site};

#[doc(hidden)]
pub use crate::aliases::lab::*;

use crate::namespace::Namespace;
use crate::process::{Process, binary, wait_until};
use crate::{Device, Node, node::READY_DEADLINE};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

const NODE_IPV4: &str = "203.0.113.1";
const NODE_IPV6: &str = "2001:db8::1";
const TURN_IPV4: &str = "203.0.113.2";
/// A second address for coturn, which a STUN client needs in order to distinguish the kinds of cone NAT.
const TURN_SECOND_ADDRESS: &str = "203.0.113.3";
/// A second coturn, which only redirects to the first.
const TURN_FRONT_IPV4: &str = "203.0.113.4";
const TURN_IPV6: &str = "2001:db8::2";
const TURN_SECRET: &str = "known inside the lab only";
const PROXY_IPV4: &str = "203.0.113.5";
const PROXY_PORT: u16 = 8888;
/// A name for the node that only the proxy can resolve.
const NODE_NAME: &str = "pools.test";

/// The STUN and TURN servers that the lab provides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Servers {
    /// Only the node's built-in STUN server.
    NodeAlone,
    /// The node's STUN server, plus coturn over UDP, TCP, TLS and IPv6.
    WithCoturn,
    /// A coturn that redirects each allocation to another.
    RedirectingCoturn,
    /// What `setup` makes: the node's relay, over UDP and its web port. Devices reach the cluster through port 443 too.
    NodeRelay,
    /// The same, under a name that only the proxy can resolve.
    NamedNodeRelay,
}

/// The emulated internet and its servers.
#[derive(Debug)]
pub struct Lab {
    /// The lab's node, unreachable from outside. [`Lab::start_node`] restarts it.
    pub node: Node,
    pub servers: Servers,
    coturns: Vec<Process>,
    proxy: Option<Process>,
    internet: Namespace,
    folder: PathBuf,
    sites: u8,
}

/// A lab user with an account and one device.
#[derive(Debug)]
pub struct LabUser {
    pub device: Device,
    /// The network that the device is in.
    pub site: Site,
}

impl Lab {
    /// Returns a one-line reason if this machine cannot run the lab.
    pub fn unsupported_reason() -> Option<String> {
        let tried =
            Namespace::new().and_then(|net| Site::connect_to_internet(&net, net.sibling()?, 1, Router::PortRestricted));
        tried.err().map(|error| format!("{error:#}").lines().next().unwrap_or_default().to_owned())
    }

    /// Starts the servers. Data, homes and logs go into `folder`.
    pub fn start(folder: &Path, servers: Servers) -> Result<Lab> {
        std::fs::create_dir_all(folder)?;
        let internet = Namespace::new()?;
        // Packets to unknown addresses are silently dropped, as on the real internet.
        internet.run(&format!(
            "echo 1 >/proc/sys/net/ipv4/ip_forward
            for address in {NODE_IPV4} {TURN_IPV4} {TURN_SECOND_ADDRESS} {TURN_FRONT_IPV4} {PROXY_IPV4}
            do ip address add $address dev lo; done
            ip link add nowhere arp off up type veth peer name void; ip link set void up
            ip route add default dev nowhere"
        ))?;
        let node = Node::new(&folder.join("node"))?;
        let folder = folder.canonicalize()?;
        let mut lab = Lab { node, servers, coturns: Vec::new(), proxy: None, internet, folder, sites: 0 };
        lab.start_servers()?;
        lab.start_node()?;
        Ok(lab)
    }

    /// Starts the node as an operator would, and waits until it serves.
    pub fn start_node(&mut self) -> Result<()> {
        let mut command = self.internet.enter(&Command::new(binary("rockpool-node")?));
        command.arg("start").arg("--data").arg(&self.node.data);
        self.configure_node(&mut command);
        // The node prints its `rockpool://` address each time it becomes ready.
        let printed = || std::fs::read_to_string(&self.node.log).unwrap_or_default().matches("rockpool://").count();
        let before = printed();
        let mut process = Process::start("node", command, &self.node.log, false)?;
        wait_until("the node", READY_DEADLINE, || (printed() > before || !process.is_running()).then_some(()))?;
        if !process.is_running() {
            return Err(process.error_with_log("ended before it was ready"));
        }
        self.node.process = Some(process);
        Ok(())
    }

    /// Creates a site behind `router`, and signs up a user called `name` there.
    pub fn add_user(&mut self, name: &str, router: Router) -> Result<LabUser> {
        let LabUser { device, site } = self.add_machine(name, router)?;
        let mut address = self.node.address()?;
        if let Some(host) = self.web_host() {
            let hosts = address["rockpool://".len()..].split(['/', '#', '?']).next().unwrap_or_default();
            address = address.replace(hosts, &format!("{host}:443"));
        }
        if router == Router::Ipv6Only {
            address = address.replace(NODE_IPV4, &format!("[{NODE_IPV6}]"));
        }
        device.must(&["server", "add", &address])?;
        device.sign_up(name, name, "correct horse battery")?;
        Ok(LabUser { device, site })
    }

    /// Creates a site behind `router`, with a device that knows no cluster yet.
    pub fn add_machine(&mut self, name: &str, router: Router) -> Result<LabUser> {
        let site = self.connect_new_site(self.internet.sibling()?, router)?;
        let device = Device {
            network: Some(site.machine.clone()),
            authorities: Some(self.folder.join("lab.crt")),
            proxy: (router == Router::ProxyOnly).then(|| self.proxy_url()).transpose()?,
            ..Device::unconfigured(&self.folder, name)
        };
        Ok(LabUser { device, site })
    }

    /// Moves a machine, with its running processes, to a new network behind `router`.
    pub fn relocate(&mut self, site: &mut Site, router: Router) -> Result<()> {
        site.machine.run("ip link delete eth0")?;
        *site = self.connect_new_site(site.machine.clone(), router)?;
        Ok(())
    }

    /// Makes a site's router silently drop UDP packets above `mtu`. Offloaded batches are split before they reach it.
    pub fn add_black_hole(&self, site: &Site, mtu: u32) -> Result<()> {
        self.internet.run(&format!("for n in $(seq {}); do ip link set site$n gso_max_segs 1; done", self.sites))?;
        site.machine.run("ip link set eth0 gso_max_segs 1")?;
        site.drop_packets(&format!("meta l4proto udp meta length > {mtu}"))
    }

    fn connect_new_site(&mut self, machine: Namespace, router: Router) -> Result<Site> {
        self.sites = self.sites.checked_add(1).context("the lab has no addresses left")?;
        Site::connect_to_internet(&self.internet, machine, self.sites, router)
    }
}
