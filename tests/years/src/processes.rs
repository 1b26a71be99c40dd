//! A real node and real `rockpool` processes on loopback. Clocks are right, disks have room, and no days pass.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use rockpool_device::api::queries::{Answer, Query};
use rockpool_device::api::{ApiError, Reply, ReplyBody, ReplyLine};
use rockpool_e2e::process::binary;
use rockpool_e2e::{Node, OpenPool};
use rockpool_peer::home::HomeFolder;
use serde_json::Value;

use crate::world::{Change, Device, Fault, KEEP_DAYS, NAMES, Person, World, folder_of};

const POOL: &str = "reef";
const PASSWORD: &str = "a password for years";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(12);

pub(crate) struct Processes {
    root: PathBuf,
    node: Node,
    address: String,
    is_up: bool,
    owners: BTreeMap<Device, Person>,
    recovery_keys: BTreeMap<Person, String>,
    pools: BTreeMap<Device, OpenPool>,
}

impl Processes {
    pub(crate) fn start(root: &Path) -> Result<Processes> {
        let mut node = Node::new(&root.join("node"))?;
        node.start(None)?;
        node.wait_ready()?;
        let (owners, recovery_keys, pools) = Default::default();
        Ok(Processes { root: root.into(), address: node.address()?, node, is_up: true, owners, recovery_keys, pools })
    }

    fn device(&self, device: Device) -> rockpool_e2e::Device {
        rockpool_e2e::Device {
            name: format!("d{device}"),
            ..rockpool_e2e::Device::unconfigured(&folder_of(&self.root, device), "home")
        }
    }

    /// Returns a device after a new login, if a recovery or a restore has ended its last one.
    fn logged_in(&self, device: Device) -> Result<rockpool_e2e::Device> {
        let program = self.device(device);
        if self.is_up && program.run(&["whoami"])?.code != Some(0) {
            // A device that is shut out stays so.
            let _ = program.log_in(NAMES[self.owners[&device]], PASSWORD);
        }
        Ok(program)
    }

    fn add_home(&mut self, person: Person, device: Device) -> Result<rockpool_e2e::Device> {
        let _ = std::fs::remove_dir_all(self.device(device).home);
        self.owners.insert(device, person);
        self.device(device).must(&["server", "add", &self.address]).map(|_| self.device(device))
    }

    fn run(&self, device: Device, words: &[&str]) -> Result<bool> {
        Ok(self.logged_in(device)?.run(words)?.code == Some(0))
    }

    fn operate(&self, words: &[&str]) -> Result<bool> {
        Ok(Command::new(binary("rockpool-node")?)
            .args(words)
            .arg("--data")
            .arg(self.root.join("node"))
            .output()?
            .status
            .success())
    }

    fn use_backup(&self, device: Device, command: &str) -> Result<()> {
        let file = self.backup_path(device);
        self.device(device).must_with(&[command, &file.to_string_lossy(), "--passphrase-file", "-"], PASSWORD).map(drop)
    }

    fn backup_path(&self, device: Device) -> PathBuf {
        self.root.join(format!("backup{device}.age"))
    }
}

impl World for Processes {
    fn change(&mut self, change: Change) -> Result<bool> {
        match change {
            _ if !self.is_up => Ok(false),
            Change::SignUp(person, device) => {
                let account = self.add_home(person, device)?.sign_up(NAMES[person], NAMES[person], PASSWORD)?;
                self.recovery_keys.insert(person, account["recovery_key"].as_str().context("a recovery key")?.into());
                Ok(person > 0 || self.run(device, &["pool", "create", POOL])?)
            }
            Change::AddDevice { person, new, sponsor: Some(sponsor) } => {
                Ok(self.add_home(person, new)?.link(&self.logged_in(sponsor)?).is_ok())
            }
            Change::AddDevice { person, new, sponsor: None } => {
                let (program, input) =
                    (self.add_home(person, new)?, format!("{}\n{PASSWORD}\n", self.recovery_keys[&person]));
                Ok(program.run_with(&["recover", "--device", &program.name], &input)?.code == Some(0))
            }
            Change::Join { inviter, device } => {
                let invite = self.logged_in(inviter)?.must(&["pool", "invite", POOL])?;
                self.run(device, &["pool", "join", invite["invite"].as_str().context("an invite")?])
            }
            Change::Revoke { by, device } => self.run(by, &["device", "revoke", &self.device(device).name]),
            Change::Leave(device) => self.run(device, &["pool", "leave", POOL]),
            Change::Remove { by, person } => self.run(by, &["pool", "remove", POOL, NAMES[person], "--yes"]),
            Change::Relay { by, on } => {
                self.run(by, &["pool", "settings", POOL, "--relay", if on { "on" } else { "off" }])
            }
            Change::Mailbox { by, on } => {
                self.run(by, &["pool", "settings", POOL, "--mailbox", if on { "on" } else { "off" }])
            }
            Change::MailboxFiles { by, on } => {
                self.run(by, &["pool", "settings", POOL, "--yes", "--mailbox-files", if on { "on" } else { "off" }])
            }
            Change::Retention { by, on } => self.run(
                by,
                &["pool", "settings", POOL, "--keep", &if on { format!("{KEEP_DAYS}d") } else { "forever".into() }],
            ),
            Change::Delete(person) => self.operate(&["accounts", "delete", NAMES[person], "--yes"]),
            Change::Suspend(person, true) => {
                self.operate(&["accounts", "suspend", NAMES[person], "--reason", "a test"])
            }
            Change::Suspend(person, false) => self.operate(&["accounts", "resume", NAMES[person]]),
        }
    }

    fn set_cluster(&mut self, is_up: bool) -> Result<()> {
        self.is_up = is_up;
        if is_up { self.node.start(None).and_then(|()| self.node.wait_ready()) } else { self.node.kill9() }
    }

    fn inject(&mut self, _: Device, _: Fault) -> bool {
        false
    }

    fn open(&mut self, device: Device) -> Result<()> {
        let pool = self.logged_in(device)?.open(POOL);
        self.pools.extend(pool.ok().map(|pool| (device, pool)));
        Ok(())
    }

    fn is_open(&mut self, device: Device) -> bool {
        self.pools.get_mut(&device).is_some_and(|pool| pool.process.is_running())
    }

    fn close(&mut self, device: Device, crashes: bool) -> Result<()> {
        let is_open = self.is_open(device);
        let Some(mut pool) = self.pools.remove(&device).filter(|_| is_open) else { return Ok(()) };
        if crashes { pool.process.kill9() } else { pool.process.terminate(REQUEST_TIMEOUT).map(drop) }
    }

    fn query(&mut self, device: Device, query: &Query) -> Result<Answer> {
        let mut socket = UnixStream::connect(HomeFolder::open(Some(&self.device(device).home))?.socket_path())?;
        socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        socket.write_all(format!("{}\n", serde_json::to_string(query)?).as_bytes())?;
        let mut line = String::new();
        BufReader::new(socket).read_line(&mut line)?;
        Ok(serde_json::from_value(serde_json::from_str::<Value>(&line)?["ok"].take())?)
    }

    fn request(&mut self, device: Device, request: &Value) -> Result<Option<Result<Reply, ApiError>>> {
        let Ok(mut socket) = UnixStream::connect(HomeFolder::open(Some(&self.device(device).home))?.socket_path())
        else {
            return Ok(None);
        };
        let (mut line, end) = (request.clone(), Instant::now() + REQUEST_TIMEOUT);
        line["id"] = 1.into();
        socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        // If the process has just ended, no answer comes.
        let _ = socket.write_all(format!("{line}\n").as_bytes());
        for line in BufReader::new(socket).lines().map_while(Result::ok).take_while(|_| Instant::now() < end) {
            match ReplyLine::parse(line.as_bytes())?.body {
                ReplyBody::Event(_) => {}
                ReplyBody::Ok(reply) => return Ok(Some(Ok(reply))),
                ReplyBody::Error(error) => return Ok(Some(Err(error))),
            }
        }
        Ok(None)
    }

    fn back_up(&mut self, device: Device) -> Result<()> {
        let _ = std::fs::remove_file(self.backup_path(device));
        self.use_backup(device, "backup")
    }

    fn restore(&mut self, device: Device) -> Result<()> {
        std::fs::remove_dir_all(self.device(device).home)?;
        self.use_backup(device, "restore")
    }

    fn wait(&mut self, time: Duration) -> Result<()> {
        std::thread::sleep(time);
        Ok(())
    }

    fn skip_days(&mut self, _: u64) {}

    fn now_ms(&self) -> u64 {
        SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64)
    }
}
