//! NATS JetStream as a system under test. By default it acknowledges writes before syncing them.
//!
//! One stream, replicated on all nodes, holds the lists: an append is an empty message to the subject
//! `list.KEY.ELEMENT`.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::history::{Lists, Step};
use crate::host::Host;
use crate::system::{Action, CLIENT_TIMEOUT, Connection, Failure, Plan, System, non_ephemeral_port, retry_until_ok};

/// JetStream's error code for a sequence number without a message.
const NO_MESSAGE_ERROR_CODE: u64 = 10037;

pub(crate) struct Nats {
    program: PathBuf,
    /// Each node's configuration file and client port.
    nodes: Vec<(PathBuf, u16)>,
}

impl Nats {
    /// Writes the nodes' configuration. `ports` are their ports for cluster traffic.
    pub(crate) fn new(program: &Path, syncs: bool, hosts: &[Host], ports: &[u16]) -> Result<Nats> {
        let routes: Vec<_> = ports.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
        let mut nodes = Vec::new();
        for (host, own) in hosts.iter().zip(ports) {
            let (file, port) = (host.data.with_extension("conf"), non_ephemeral_port()?);
            let mut settings = json!({
                "server_name": format!("node{}", nodes.len() + 1),
                "listen": format!("127.0.0.1:{port}"),
                "jetstream": { "store_dir": host.data },
                "cluster": { "name": "storm", "listen": format!("127.0.0.1:{own}"), "routes": routes },
            });
            if syncs {
                settings["jetstream"]["sync_interval"] = "always".into();
            }
            std::fs::write(&file, format!("{settings:#}"))?;
            nodes.push((file, port));
        }
        Ok(Nats { program: program.to_owned(), nodes })
    }

    fn connect_to_node(&self, node: usize) -> Result<Client> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.nodes[node].1))?;
        stream.set_read_timeout(Some(CLIENT_TIMEOUT / 4))?;
        stream.set_nodelay(true)?;
        let inbox = format!("inbox.{node}.{}", stream.local_addr()?.port());
        stream.write_all(format!("CONNECT {{\"verbose\":false}}\r\nSUB {inbox}.* 1\r\n").as_bytes())?;
        Ok(Client { stream: BufReader::new(stream), inbox, asked: 0 })
    }
}

impl System for Nats {
    fn bootstrap(&self, hosts: &mut [Host]) -> Result<()> {
        let start = |hosts: &mut [Host]| (0..hosts.len()).try_for_each(|node| hosts[node].start(self.command(node)?));
        start(hosts)?;
        let stream =
            json!({ "name": "lists", "subjects": ["list.>", "mark"], "storage": "file", "num_replicas": hosts.len() });
        retry_until_ok("the stream", hosts, || {
            let mut client = self.connect_to_node(0)?;
            let answer = client.request_reply("$JS.API.STREAM.CREATE.lists", &stream.to_string())?;
            ensure!(answer["error"].is_null(), "{answer}");
            client.publish("mark")
        })?;
        // Makes the stream's creation durable, as if it had been created long ago.
        hosts.iter_mut().try_for_each(Host::kill_keeping_writes)?;
        start(hosts)
    }

    fn command(&self, node: usize) -> Result<Command> {
        // Starts the server through `env`, because the server itself cannot load the preloaded library.
        let mut command = Command::new("env");
        command.arg(&self.program).arg("--config").arg(&self.nodes[node].0);
        Ok(command)
    }

    fn connect(&self, node: usize) -> Result<Box<dyn Connection>> {
        Ok(Box::new(self.connect_to_node(node)?))
    }

    fn has_transactions(&self) -> bool {
        false
    }
}

struct Client {
    stream: BufReader<TcpStream>,
    inbox: String,
    asked: u64,
}

impl Client {
    fn read_line(&mut self) -> Result<String> {
        Ok((&mut self.stream).lines().next().context("connection closed")??)
    }

    fn request_reply(&mut self, subject: &str, body: &str) -> Result<Value> {
        self.asked += 1;
        let reply = format!("{}.{}", self.inbox, self.asked);
        self.stream.get_mut().write_all(format!("PUB {subject} {reply} {}\r\n{body}\r\n", body.len()).as_bytes())?;
        loop {
            match self.read_line()?.split(' ').collect::<Vec<_>>()[..] {
                ["PING"] => self.stream.get_mut().write_all(b"PONG\r\n")?,
                ["MSG", to, ..] if to == reply => return Ok(serde_json::from_str(&self.read_line()?)?),
                _ => {}
            }
        }
    }

    /// Publishes a message, and returns its sequence number once it is acknowledged.
    fn publish(&mut self, subject: &str) -> Result<u64> {
        let answer = self.request_reply(subject, "")?;
        answer["seq"].as_u64().filter(|_| answer["error"].is_null()).with_context(|| answer.to_string())
    }

    /// Publishes a marker, then reads all earlier messages from the leader.
    fn read_all_lists(&mut self) -> Result<Lists> {
        let mut lists = Lists::new();
        for number in 1..self.publish("mark")? {
            let answer = self.request_reply("$JS.API.STREAM.MSG.GET.lists", &json!({ "seq": number }).to_string())?;
            match answer["message"]["subject"].as_str().unwrap_or_default().split('.').collect::<Vec<_>>()[..] {
                ["list", key, element] => lists.entry(key.parse()?).or_default().push(element.parse()?),
                ["mark"] => {}
                _ if answer["error"]["err_code"] == NO_MESSAGE_ERROR_CODE => {}
                _ => bail!("{answer}"),
            }
        }
        Ok(lists)
    }
}

impl Connection for Client {
    fn run(&mut self, plan: &Plan, steps: &mut Vec<Step>) -> Result<(), Failure> {
        let Plan::Single(Action::Append(key, element)) = plan else {
            return Err(Failure::Wrong("NATS can only append".into()));
        };
        steps.push(Step::Append(*key, *element));
        self.publish(&format!("list.{key}.{element}")).map(drop).map_err(|error| Failure::Unknown(error.to_string()))
    }

    fn read_all(&mut self) -> Result<Lists, Failure> {
        self.read_all_lists().map_err(|error| Failure::Unknown(error.to_string()))
    }
}
