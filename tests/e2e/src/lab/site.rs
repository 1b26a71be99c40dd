//! A home or an office: one machine behind one router, whose habits are rules for nftables.

use crate::namespace::Namespace;
use anyhow::Result;

/// What a router does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Router {
    /// Routes, and nothing else.
    NoNat,
    /// Lets everybody in at a port from which something went out.
    FullCone,
    /// Lets in the addresses to which something went from that port.
    AddressRestricted,
    /// Lets only answers in.
    PortRestricted,
    /// The same, with a random port for each destination.
    Symmetric,
    /// Lets only TCP out.
    UdpBlocked,
    /// Lets only TCP out, and only to port 443 and the cluster's.
    WebOnly,
    /// No IPv4, no NAT, and a firewall that lets only answers in.
    Ipv6Only,
}

impl Router {
    /// As `rockpool doctor --json` names those that it knows.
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
        }
    }

    fn rules(self, machine: &str) -> String {
        let outward = match self {
            Router::NoNat | Router::Ipv6Only => "",
            Router::Symmetric => "oifname wan masquerade fully-random",
            _ => "oifname wan masquerade",
        };
        // With one machine behind it, masquerading keeps every port.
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
            Router::Ipv6Only => "iifname wan ct state new drop",
            _ => "",
        };
        // What knocks at the router itself is dropped: if it were tracked, it would take the port away from the machine.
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

/// Makes a namespace a router of IPv6 whose addresses count at once.
pub(super) const ROUTE_IPV6: &str =
    "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad";

/// A machine and its router.
#[derive(Debug)]
pub struct Site {
    /// Where devices run.
    pub machine: Namespace,
    router: Namespace,
}

impl Site {
    /// Wires `machine` to the internet as its site number `n`.
    pub(super) fn wire(internet: &Namespace, machine: Namespace, n: u8, kind: Router) -> Result<Site> {
        let router = internet.sibling()?;
        let route_ipv4 = "echo 1 >/proc/sys/net/ipv4/ip_forward";
        let (wan, lan, bits, routing) = match kind {
            Router::Ipv6Only => (format!("2001:db8:{n}::"), format!("2001:db8:{n}:1::"), "64 nodad", ROUTE_IPV6),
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
            kind.rules(&format!("{lan}2")),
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

    /// Gives the line these rates.
    pub fn limit(&self, up_kbit_per_s: u32, down_kbit_per_s: u32) -> Result<()> {
        [("wan", up_kbit_per_s), ("lan", down_kbit_per_s)].iter().try_for_each(|(wire, rate)| {
            self.router.run(&format!("tc qdisc replace dev {wire} root tbf rate {rate}kbit burst 8k limit 1m"))
        })
    }

    /// Nothing passes any more, and nobody is told.
    pub fn cut(&self) -> Result<()> {
        self.router.run("nft 'table inet cut { chain passing { type filter hook forward priority -1; drop; }; }'")
    }

    /// Undoes [`Site::cut`].
    pub fn mend(&self) -> Result<()> {
        self.router.run("nft delete table inet cut")
    }
}
