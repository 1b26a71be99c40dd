//! A site of the NAT lab: one machine behind one router, whose behaviour is emulated with nftables rules.

use super::{PROXY_IPV4, PROXY_PORT};
use crate::namespace::Namespace;
use anyhow::{Context, Result};

/// The NAT and firewall behaviour of an emulated router.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Router {
    /// Plain routing, without NAT or firewall.
    NoNat,
    /// Full-cone NAT: accepts packets from any sender at a mapped port.
    FullCone,
    /// Address-restricted NAT: accepts packets at a mapped port only from addresses that the port has sent to.
    AddressRestricted,
    /// Port-restricted NAT: accepts packets at a mapped port only from an address and port that it has sent to.
    PortRestricted,
    /// Port-restricted NAT with a random external port for each destination.
    Symmetric,
    /// Allows only outgoing TCP.
    UdpBlocked,
    /// Allows only outgoing TCP to port 443 and to the cluster's port.
    WebOnly,
    /// IPv6 only, without NAT, behind a stateful firewall.
    Ipv6Only,
    /// Allows only outgoing TCP to port 443.
    Port443Only,
    /// Allows only the lab's HTTP proxy, which connects only to port 443.
    ProxyOnly,
}

impl Router {
    /// Returns the router's name, matching `rockpool doctor --json` for the kinds that it detects.
    pub fn name(self) -> &'static str {
        match self {
            Router::NoNat => "none",
            Router::FullCone => "full-cone",
            Router::AddressRestricted => "address-restricted",
            Router::PortRestricted => "port-restricted",
            Router::Symmetric => "symmetric",
            Router::UdpBlocked => "udp-blocked",
            Router::WebOnly => "web-only",
            Router::Ipv6Only => "ipv6-only",
            Router::Port443Only => "443-only",
            Router::ProxyOnly => "proxy-only",
        }
    }

    fn nftables_rules(self, machine: &str) -> String {
        let outward = match self {
            Router::NoNat | Router::Ipv6Only => "",
            Router::Symmetric => "oifname wan masquerade fully-random",
            _ => "oifname wan masquerade",
        };
        // With only one machine behind the router, masquerading preserves every source port.
        let inward = match self {
            Router::FullCone => format!("iifname wan udp dport @ports dnat ip to {machine}"),
            Router::AddressRestricted => format!("iifname wan ip saddr . udp dport @known dnat ip to {machine}"),
            _ => String::new(),
        };
        let passing = match self {
            Router::FullCone => "oifname wan update @ports { udp sport }",
            Router::AddressRestricted => "oifname wan update @known { ip daddr . udp sport }",
            Router::UdpBlocked => "meta l4proto udp drop",
            Router::WebOnly => "oifname wan tcp dport { 443, 7400 } accept; oifname wan drop",
            Router::Port443Only => "oifname wan tcp dport 443 accept; oifname wan drop",
            Router::ProxyOnly => &format!("ip daddr {PROXY_IPV4} tcp dport {PROXY_PORT} accept; oifname wan drop"),
            Router::Ipv6Only => "iifname wan ct state new drop",
            _ => "",
        };
        // UDP to the router itself is dropped, because its conntrack entry would occupy the machine's external port.
        format!(
            "table inet router {{
                set ports {{ type inet_service; flags dynamic; timeout 2m; }}
                set known {{ type ipv4_addr . inet_service; flags dynamic; timeout 2m; }}
                chain inward {{ type nat hook prerouting priority -100; {inward}\n}}
                chain outward {{ type nat hook postrouting priority 100; {outward}\n}}
                chain passing {{ type filter hook forward priority 0; {passing}\n}}
                chain knocking {{ type filter hook input priority 0; meta l4proto udp drop; }}
            }}"
        )
    }
}

/// Shell commands that enable IPv6 forwarding and disable duplicate address detection, so addresses work at once.
pub(super) const ENABLE_IPV6_ROUTING_SCRIPT: &str =
    "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad";

/// A machine and its router.
#[derive(Debug)]
pub struct Site {
    /// The network namespace in which devices run.
    pub machine: Namespace,
    router: Namespace,
}

impl Site {
    /// Connects `machine` to the emulated internet through a new router, as site number `n`.
    pub(super) fn connect_to_internet(internet: &Namespace, machine: Namespace, n: u8, kind: Router) -> Result<Site> {
        let router = internet.sibling()?;
        let route_ipv4 = "echo 1 >/proc/sys/net/ipv4/ip_forward";
        let (wan, lan, bits, routing) = match kind {
            Router::Ipv6Only => {
                (format!("2001:db8:{n}::"), format!("2001:db8:{n}:1::"), "64 nodad", ENABLE_IPV6_ROUTING_SCRIPT)
            }
            Router::NoNat => (format!("198.18.{n}."), format!("198.19.{n}."), "24", route_ipv4),
            _ => (format!("198.18.{n}."), format!("192.168.{n}."), "24", route_ipv4),
        };
        router.run(&format!(
            "{routing}
            ip link add wan type veth peer name site{n} netns {}
            ip link add lan type veth peer name eth0 netns {}
            ip address add {wan}2/{bits} dev wan; ip link set wan up
            ip address add {lan}1/{bits} dev lan; ip link set lan up
            ip route add default via {wan}1
            nft '{}'",
            internet.id(),
            machine.id(),
            kind.nftables_rules(&format!("{lan}2")),
        ))?;
        internet.run(&format!("ip address add {wan}1/{bits} dev site{n}; ip link set site{n} up"))?;
        if matches!(kind, Router::NoNat | Router::Ipv6Only) {
            internet.run(&format!("ip route add {lan}2 via {wan}2"))?;
        }
        machine.run(&format!(
            "ip address add {lan}2/{bits} dev eth0; ip link set eth0 up; ip route add default via {lan}1"
        ))?;
        Ok(Site { machine, router })
    }

    /// Limits the site's upload and download bandwidth.
    pub fn limit(&self, up_kbit_per_s: u32, down_kbit_per_s: u32) -> Result<()> {
        [("wan", up_kbit_per_s), ("lan", down_kbit_per_s)].iter().try_for_each(|(wire, rate)| {
            self.router.run(&format!("tc qdisc replace dev {wire} root tbf rate {rate}kbit burst 8k limit 1m"))
        })
    }

    /// Silently drops all traffic through the router.
    pub fn cut(&self) -> Result<()> {
        self.drop_packets("")
    }

    /// Silently drops the packets that match an nftables expression.
    pub fn drop_packets(&self, matching: &str) -> Result<()> {
        let chain = format!("chain passing {{ type filter hook forward priority -1; {matching} drop; }}");
        self.router.run(&format!("nft 'table inet cut {{ {chain}; }}'"))
    }

    /// Returns how many UDP datagrams the machine has sent over IPv4.
    pub fn datagrams_sent(&self) -> Result<u64> {
        let table = std::fs::read_to_string(format!("/proc/{}/net/snmp", self.machine.id()))?;
        let counts = table.lines().filter(|line| line.starts_with("Udp:")).nth(1);
        Ok(counts.and_then(|line| line.split(' ').nth(4)).context("the kernel counts no datagrams")?.parse()?)
    }

    /// Undoes [`Site::cut`] and [`Site::drop_packets`].
    pub fn heal(&self) -> Result<()> {
        self.router.run("nft delete table inet cut")
    }
}
