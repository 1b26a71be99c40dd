//! What the operator wants, and the settings that follow from it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use rockpool_cluster::config::{DEFAULT_WEB_ADDRESS, NodeConfig, WebAddress, WebUrl};
use rockpool_cluster::identity::JoinToken;
use rockpool_cluster::listen::web::lan_authority_file;

const STUN_PORT: u16 = 3478;

/// A setting's new value. `None` removes it.
pub(super) type Change = (&'static str, Option<String>);

/// How browsers reach the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Public,
    Lan,
    Proxy,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Site {
    pub(super) case: Case,
    pub(super) url: WebUrl,
}

pub(super) struct Join {
    pub(super) member: String,
    pub(super) token: JoinToken,
}

/// Whatever is `None` stays as it is, or gets its default.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) site: Option<Site>,
    pub(super) join: Option<Join>,
    pub(super) relay: Option<bool>,
    pub(super) advertise: Option<String>,
    pub(super) listen: Option<SocketAddr>,
    pub(super) trusted_proxies: Option<String>,
    pub(super) acme: Option<String>,
    pub(super) acme_ca: Option<String>,
    pub(super) email: Option<String>,
    pub(super) backup_to: Option<String>,
    pub(super) skips_check: bool,
    pub(super) has_other_members: bool,
}

pub(super) struct Machine {
    /// The wildcard address, which covers both IP versions where the system allows that.
    pub(super) any: IpAddr,
    /// The address of the interface that has the default route.
    pub(super) own: Option<IpAddr>,
    pub(super) may_bind_low_ports: bool,
}

impl Machine {
    pub(super) fn examine(may_bind_low_ports: bool) -> Machine {
        let is_dual = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))
            .is_ok_and(|it| rustix::net::sockopt::ipv6_v6only(it) == Ok(false));
        // Connecting a UDP socket sends nothing.
        let routed =
            UdpSocket::bind("0.0.0.0:0").and_then(|socket| socket.connect("192.0.2.1:9").and(socket.local_addr()));
        let any = if is_dual { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        Machine { any, own: routed.ok().map(|address| address.ip()), may_bind_low_ports }
    }
}

impl Site {
    /// Returns the site that the settings describe.
    pub(super) fn of(config: &NodeConfig) -> Option<Site> {
        let url = config.web.url.clone().filter(|url| url.secure && matches!(config.web.address, WebAddress::At(_)))?;
        let case = match config.web.acme.is_some() || config.web.cert.is_some() {
            true => Case::Public,
            false if config.access.lan_ca => Case::Lan,
            false => Case::Proxy,
        };
        Some(Site { case, url })
    }
}

impl Plan {
    /// Returns whether the certificate is to come from an ACME authority, rather than from the operator's files.
    pub(super) fn uses_acme(&self, current: &NodeConfig) -> bool {
        let keeps_files = current.web.cert.is_some() && self.acme.is_none() && self.site == Site::of(current);
        self.site.as_ref().is_some_and(|site| site.case == Case::Public) && !keeps_files
    }

    pub(super) fn warning(&self, current: &NodeConfig) -> Option<String> {
        let before = Site::of(current)?.url;
        (self.site.as_ref()?.url != before).then(|| {
            format!(
                "The address was {before}. Browsers keep keys, history and passkeys under it, and start as new devices at the \
                 new one. Other devices need `rockpool server add`. To undo this, run setup with the earlier address."
            )
        })
    }

    pub(super) fn push_contact(&self) -> Option<String> {
        Some(self.site.as_ref().filter(|site| site.case != Case::Lan)?.url.to_string())
    }

    pub(super) fn makes_lan_authority(&self, current: &NodeConfig) -> bool {
        self.site
            .as_ref()
            .is_some_and(|it| it.case == Case::Lan && !lan_authority_file(&current.data, &it.url.host).exists())
    }

    pub(super) fn settings(&self, current: &NodeConfig, machine: &Machine) -> Vec<Change> {
        let at = |port| Some(SocketAddr::new(machine.any, port).to_string());
        let mut changes = self.site.as_ref().map(|site| self.site_settings(site, current, machine)).unwrap_or_default();
        if self.advertise.is_some() && current.grpc.ip().is_loopback() {
            changes.push(("grpc", at(current.grpc.port())));
        }
        // Behind a proxy the node has no other public listener, which would switch STUN on.
        if current.stun.is_none() && !current.access.is_stun_off && current.ice_servers.is_empty() {
            changes.push(("stun", at(STUN_PORT)));
        }
        let relay = self.relay.map(|on| if on { "on" } else { "off" }.to_owned());
        let given = [("advertise", &self.advertise), ("trusted_proxies", &self.trusted_proxies), ("relay", &relay)];
        changes.extend(given.into_iter().filter(|(_, value)| value.is_some()).map(|(key, value)| (key, value.clone())));
        changes
    }

    fn site_settings(&self, site: &Site, current: &NodeConfig, machine: &Machine) -> Vec<Change> {
        let (before, text) = (Site::of(current), |text: &str| Some(text.to_owned()));
        let was_like = before.as_ref().is_some_and(|it| (it.case, it.url.port) == (site.case, site.url.port));
        let listen = self.listen.unwrap_or(match current.web.address {
            WebAddress::At(address) if was_like => address,
            _ if site.case == Case::Proxy => DEFAULT_WEB_ADDRESS,
            _ => (machine.any, site.url.port).into(),
        });
        let origin = text(site.url.to_string().trim_end_matches('/'));
        let mut changes = vec![("web", text(&listen.to_string())), ("web_url", origin.clone())];
        // Devices of earlier releases can't pass a proxy, so a node that has announced its own port keeps doing so.
        if current.access.one_address.is_none() && (site.case != Case::Proxy || current.grpc.ip().is_loopback()) {
            changes.push(("one_address", text("yes")));
        }
        changes.push(("lan_ca", text("yes").filter(|_| site.case == Case::Lan)));
        if self.uses_acme(current) {
            let authority = self.acme.clone().or(text("letsencrypt").filter(|_| current.web.acme.is_none()));
            let given = [("acme", authority), ("acme_ca", self.acme_ca.clone()), ("acme_email", self.email.clone())];
            changes.extend(given.into_iter().filter(|(_, value)| value.is_some()));
            changes.extend([("acme_agree_terms", text("yes")), ("web_cert", None), ("web_key", None)]);
        } else if site.case != Case::Public {
            changes.extend(["acme", "acme_ca", "web_cert", "web_key"].map(|key| (key, None)));
        }
        if self.trusted_proxies.is_none() && (!was_like || current.access.trusted_proxies.is_empty()) {
            changes.push(("trusted_proxies", text("127.0.0.1,::1").filter(|_| site.case == Case::Proxy)));
        }
        // Passkeys belong to one name, which all nodes share, and which the operator may have chosen.
        let follows_site = current.passkey_origin.as_ref().is_none_or(|origin| {
            before.as_ref().is_some_and(|before| {
                before.url.to_string().trim_end_matches('/').parse().ok().as_ref() == Some(origin)
            })
        });
        if self.join.is_none()
            && !self.has_other_members
            && follows_site
            && before.is_none_or(|before| before.url != site.url)
        {
            changes.push(("passkey_origin", origin.filter(|_| site.url.host.parse::<IpAddr>().is_err())));
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::super::config_file::edit;
    use super::*;

    #[test]
    fn every_case_can_follow_every_other_and_itself_without_a_change() {
        let machine = Machine { any: Ipv4Addr::UNSPECIFIED.into(), own: None, may_bind_low_ports: true };
        let file = tempfile::NamedTempFile::new().unwrap();
        let load = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            NodeConfig::gather(&[], |_| None, Some(file.path())).unwrap()
        };
        let apply = |text: &str, site: &Site| {
            edit(text, &Plan { site: Some(site.clone()), ..Plan::default() }.settings(&load(text), &machine))
        };
        let sites = [
            (Case::Public, "a.example"),
            (Case::Public, "[2001:db8::1]"),
            (Case::Lan, "10.0.0.2:8443"),
            (Case::Proxy, "a.example"),
        ];
        let sites = sites.map(|(case, host)| Site { case, url: format!("https://{host}").parse().unwrap() });
        for (first, second) in sites.iter().flat_map(|first| sites.iter().map(move |second| (first, second))) {
            let text = apply(&apply("pg_connections_max = 7", first), second);
            let config = load(&text);
            assert_eq!((Site::of(&config).as_ref(), config.pg_connections_max), (Some(second), 7), "{text}");
            assert_eq!(config.access.trusted_proxies.is_empty(), second.case != Case::Proxy, "{text}");
            assert_eq!(apply(&text, second), text);
            assert_eq!(config.passkey_origin.is_some(), second.url.host == "a.example", "{text}");
            let chosen = "one_address = \"no\"\npasskey_origin = \"https://b.example\"\n";
            assert!(apply(&apply(chosen, first), second).contains(chosen));
        }
    }
}
