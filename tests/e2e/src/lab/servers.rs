//! Configures the lab's servers: the node, coturn and the HTTP proxy.

use super::site::ENABLE_IPV6_ROUTING_SCRIPT;
use super::{
    Lab, NODE_IPV4, NODE_IPV6, NODE_NAME, PROXY_IPV4, PROXY_PORT, Servers, TURN_FRONT_IPV4, TURN_IPV4, TURN_IPV6,
    TURN_SECOND_ADDRESS, TURN_SECRET,
};
use crate::node::READY_DEADLINE;
use crate::process::{Process, binary, wait_until};
use anyhow::{Context, Result};
use std::process::Command;

/// The first port of coturn's allocations, above those that the kernel hands out.
const FIRST_RELAY_PORT: u16 = 61_000;

impl Lab {
    /// Prepares everything that the node needs.
    pub(super) fn start_servers(&mut self) -> Result<()> {
        if self.servers == Servers::NodeAlone {
            return Ok(());
        }
        self.internet.run(&format!(
            "{ENABLE_IPV6_ROUTING_SCRIPT}
            ip address add {NODE_IPV6} dev lo nodad; ip address add {TURN_IPV6} dev lo nodad
            cd '{}'
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout lab.key -out lab.crt \
                -subj /CN=lab -addext basicConstraints=critical,CA:FALSE \
                -addext subjectAltName=IP:{TURN_IPV4},IP:{TURN_FRONT_IPV4}",
            self.folder.display()
        ))?;
        if let Some(host) = self.web_host() {
            self.run_setup(host)?;
        } else {
            // coturn 4.7 and later need `rfc5780` to use the second address. Earlier versions ignore the option.
            let more = format!("listening-ip={TURN_SECOND_ADDRESS}\nlistening-ip={TURN_IPV6}\nrfc5780");
            self.start_coturn("coturn", TURN_IPV4, &more)?;
        }
        if self.servers == Servers::RedirectingCoturn {
            let more = format!("alternate-server={TURN_IPV4}:3478\ntls-alternate-server={TURN_IPV4}:443");
            self.start_coturn("front", TURN_FRONT_IPV4, &more)?;
        }
        Ok(())
    }

    /// Has `setup` configure the node, whose CA then stands in for a public one. The node is stopped, to be started as a child.
    fn run_setup(&self, host: &str) -> Result<()> {
        self.internet.run(&format!(
            r#"node='{}' data='{}'
            "$node" setup --data "$data" --lan {host}:443 --relay on --backup-to off --skip-check
            trap 'kill $(cat "$data/LOCK"); flock "$data/LOCK" true' EXIT
            "$node" policy --data "$data" sign_ups=open
            openssl x509 -in "$data/tls/lan-ca-{host}.pem" -out "$data/../lab.crt""#,
            binary("rockpool-node")?.display(),
            self.node.data.display(),
        ))
    }

    pub fn run_sql(&self, statement: &str) -> Result<()> {
        let (node, data) = (binary("rockpool-node")?, self.node.data.display());
        self.internet
            .run(&format!(r#"psql -Xq "$('{}' address --sql --data '{data}')" -c "{statement}""#, node.display()))
    }

    /// Fails unless the node's `doctor` prints this word.
    pub fn expect_from_doctor(&self, word: &str) -> Result<()> {
        let (node, data) = (binary("rockpool-node")?, self.node.data.display());
        self.internet.run(&format!("('{}' doctor --data '{data}' || true) | grep -F '{word}'", node.display()))
    }

    pub fn web_url(&self) -> Result<String> {
        Ok(format!("https://{}", self.web_host().context("this lab's node serves no browsers")?))
    }

    /// Returns the host of the node's web address, if it has one.
    pub(super) fn web_host(&self) -> Option<&'static str> {
        match self.servers {
            Servers::NodeRelay => Some(NODE_IPV4),
            Servers::NamedNodeRelay => Some(NODE_NAME),
            _ => None,
        }
    }

    pub(super) fn configure_node(&self, node: &mut Command) {
        if self.web_host().is_some() {
            return;
        }
        node.args(["--advertise", NODE_IPV4, "--stun", &format!("{NODE_IPV4}:3478")]);
        if self.servers == Servers::NodeAlone {
            node.args(["--grpc", "0.0.0.0:7400"]);
        } else {
            let ip = if self.servers == Servers::RedirectingCoturn { TURN_FRONT_IPV4 } else { TURN_IPV4 };
            let urls = format!("turn:{ip}:3478 turn:{ip}:3478?transport=tcp turns:{ip}:443 turn:[{TURN_IPV6}]:3478");
            node.args(["--grpc", "[::]:7400", "--ice-servers", &urls]).env("ROCKPOOL_TURN_SECRET", TURN_SECRET);
        }
    }

    /// Its nonces expire so soon that every refresh and release meets a stale one.
    fn start_coturn(&mut self, name: &str, ip: &str, more: &str) -> Result<()> {
        let folder = self.folder.display();
        let settings = format!(
            "listening-ip={ip}\n{more}\nrelay-ip={ip}\nmin-port={FIRST_RELAY_PORT}\n\
            tls-listening-port=443\ncert={folder}/lab.crt\npkey={folder}/lab.key\nno-dtls\nno-cli\n\
            use-auth-secret\nstatic-auth-secret={TURN_SECRET}\nrealm=lab\nstale-nonce=2\n\
            userdb={folder}/{name}.db\npidfile={folder}/{name}.pid\nlog-file=stdout\nverbose\n"
        );
        let coturn = self.start_server(name, &mut Command::new("turnserver"), &settings, &format!("{ip}:443"))?;
        self.coturns.push(coturn);
        Ok(())
    }

    /// Returns the number of allocations that coturn holds.
    pub fn coturn_allocations(&self) -> Result<usize> {
        let table = std::fs::read_to_string(format!("/proc/{}/net/udp", self.internet.id()))?;
        let port = |line: &str| u16::from_str_radix(line.split_whitespace().nth(1)?.split_once(':')?.1, 16).ok();
        Ok(table.lines().filter(|line| port(line) >= Some(FIRST_RELAY_PORT)).count())
    }

    /// Starts the proxy, unless it runs. It has a mount namespace of its own, for a hosts file with the node's name.
    pub(super) fn proxy_url(&mut self) -> Result<String> {
        let address = format!("{PROXY_IPV4}:{PROXY_PORT}");
        if self.proxy.is_none() {
            let hosts = self.folder.join("hosts");
            std::fs::write(&hosts, format!("{NODE_IPV4} {NODE_NAME}\n"))?;
            let mut command = Command::new("unshare");
            command
                .args(["--mount", "sh", "-ec", r#"mount --bind "$0" /etc/hosts; exec tinyproxy -d "$@""#])
                .arg(hosts);
            let settings =
                format!("Listen {PROXY_IPV4}\nPort {PROXY_PORT}\nConnectPort 443\nMaxClients 100\nTimeout 600\n");
            self.proxy = Some(self.start_server("tinyproxy", &mut command, &settings, &address)?);
        }
        Ok(format!("http://{address}"))
    }

    /// Starts a program that takes its settings file after `-c`, and waits until it listens on a TCP address.
    fn start_server(&self, name: &str, command: &mut Command, settings: &str, address: &str) -> Result<Process> {
        let file = self.folder.join(format!("{name}.conf"));
        std::fs::write(&file, settings)?;
        let command = self.internet.enter(command.arg("-c").arg(&file));
        let server = Process::start(name, command, &file.with_extension("log"), false)?;
        let listens = || self.internet.run(&format!("ss -Hltn | grep -q {address}")).ok();
        wait_until("its port", READY_DEADLINE, listens).map_err(|error| server.error_with_log(&error.to_string()))?;
        Ok(server)
    }
}
