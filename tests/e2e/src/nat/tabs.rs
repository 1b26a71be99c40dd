//! Pairs Chromium behind each kind of router with a native device, and with another Chromium, behind each kind.
//!
//! All are members of one pool, but only two are online at a time, so that nobody forwards.

use crate::pairings::ROUTER_KINDS;
use anyhow::{Context, Result, ensure};
use rockpool_e2e::lab::{Lab, LabUser, Router};
use rockpool_e2e::{Device, OpenPool, Process, files, wait_until};
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const POOL: &str = "reef";
const FILE_BYTES: u64 = 256 << 10;
/// Has Chromium trust the lab's certificate authority, and starts the script that drives it.
const START_SCRIPT: &str = r#"mkdir -p ~/.pki/nssdb; certutil -d "sql:$HOME/.pki/nssdb" -A -t C,, -n lab -i "$1"
    exec node tests/e2e/tab.mjs "$(command -v chromium)" "$HOME" "$0""#;

struct Tab {
    name: String,
    folder: PathBuf,
    _driver: Process,
    _user: LabUser,
}

impl Tab {
    fn start(lab: &mut Lab, name: String, router: Router) -> Result<Tab> {
        let user = lab.add_machine(&name, router)?;
        let folder = user.device.home.clone();
        let mut command = Command::new("sh");
        command.args(["-ec", START_SCRIPT, &name]).args(&user.device.authorities).env("HOME", &folder);
        command.env("https_proxy", user.device.proxy.as_deref().unwrap_or_default());
        let driver = Process::start(&name, user.site.machine.enter(&command), &folder.with_extension("log"), false)?;
        wait_until("its socket", Duration::from_secs(20), || folder.join("socket").exists().then_some(()))
            .map_err(|error| driver.error_with_log(&error.to_string()))?;
        Ok(Tab { name, folder, _driver: driver, _user: user })
    }

    fn must(&self, command: &str, argument: &str) -> Result<()> {
        let mut socket = UnixStream::connect(self.folder.join("socket"))?;
        socket.write_all(&serde_json::to_vec(&[command, argument])?)?;
        let answer = std::io::read_to_string(socket)?;
        ensure!(answer == "ok", "{} failed to {command} {argument}: {answer}", self.name);
        Ok(())
    }
}

/// The device that stays online while tabs come and go.
enum Host<'a> {
    Native(&'a Device, OpenPool),
    Tab(&'a Tab),
}

impl Host<'_> {
    fn must(&mut self, command: &str, argument: &str) -> Result<()> {
        match self {
            Host::Native(_, open) if command == "hear" => open.wait_message(argument).map(drop),
            Host::Native(device, _) => device.must(&[command, argument]).map(drop),
            Host::Tab(tab) => tab.must(command, argument),
        }
    }

    /// Exchanges messages and a file. Returns the seconds from when the guest showed the pool until it showed the link.
    fn meet(&mut self, guest: &Tab, invite: &str) -> Result<String> {
        let name = match self {
            Host::Native(device, _) => device.name.clone(),
            Host::Tab(tab) => tab.name.clone(),
        };
        guest.must("open", invite)?;
        let opened_at = Instant::now();
        guest.must("link", &name)?;
        let seconds = opened_at.elapsed().as_secs_f64();
        let (greeting, reply) = (format!("{name} greets {}", guest.name), format!("{} answers {name}", guest.name));
        self.must("say", &greeting).and_then(|()| guest.must("hear", &greeting))?;
        guest.must("say", &reply).and_then(|()| self.must("hear", &reply))?;
        let file = format!("{name}-{}.bin", guest.name);
        let (source, copy) = (guest.folder.with_file_name(&file), guest.folder.join(&file));
        // Its bytes differ for each pair, so that the guest cannot have them already.
        files::generate(&source, FILE_BYTES, seconds.to_bits())?;
        self.must("send", &source.to_string_lossy()).and_then(|()| guest.must("get", &copy.to_string_lossy()))?;
        ensure!(files::hash(&source)? == files::hash(&copy)?, "{file} arrived changed");
        guest.must("close", "")?;
        Ok(format!("{seconds:.1}"))
    }
}

pub(crate) fn check_each_nat_pair(lab: &mut Lab) -> Result<()> {
    let (mut natives, mut tabs) = (Vec::new(), Vec::new());
    for (n, router) in ROUTER_KINDS.into_iter().enumerate() {
        natives.push(lab.add_user(&format!("native{n}"), router)?);
        tabs.push(Tab::start(lab, format!("tab{n}"), router)?);
    }
    let owner = &natives[0].device;
    owner.must(&["pool", "create", POOL])?;
    owner.must(&["pool", "settings", POOL, "--guests", "yes"])?;
    let invite = owner.must(&["pool", "invite", POOL, "--uses", "100"])?;
    let invite = invite["invite"].as_str().context("an invite")?;
    natives[1..].iter().try_for_each(|user| user.device.must_with(&["pool", "join", "-"], invite).map(drop))?;
    let link = format!("{}/#/invite/{}", lab.web_url()?, invite.split_once("/invite/").context("a code")?.1);

    let names = ROUTER_KINDS.map(Router::name);
    println!("| seconds to link with a tab behind | {} |\n|---|{}", names.join(" | "), "--:|".repeat(names.len()));
    for (name, LabUser { device, .. }) in names.iter().zip(&natives) {
        let mut host = Host::Native(device, device.open(POOL)?);
        let row: Result<Vec<_>> = tabs.iter().map(|guest| host.meet(guest, &link)).collect();
        println!("| native, {name} | {} |", row?.join(" | "));
        device.must(&["close"])?;
    }
    for (n, tab) in tabs.iter().enumerate() {
        let twin = Tab::start(lab, format!("twin{n}"), ROUTER_KINDS[n])?;
        tab.must("open", &link)?;
        let row: Result<Vec<_>> =
            tabs[..n].iter().chain([&twin]).map(|guest| Host::Tab(tab).meet(guest, &link)).collect();
        println!("| tab, {} | {} |", names[n], row?.join(" | "));
        tab.must("close", "")?;
    }
    Ok(())
}
