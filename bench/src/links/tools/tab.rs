//! Rockpool from a `rockpool` process into a tab of headless Chromium, which `bench/tab.mjs` drives.

use super::pool::{POOL_NAME, Pool, WEB_ADDRESS, wait_for_event, wait_for_file_connections};
use super::{Setup, Transfer};
use crate::links::{payload::Payload, programs};
use anyhow::{Context, Result, ensure};
use rockpool_e2e::Process;
use rockpool_e2e::namespace::Namespace;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

const SCRIPT: &str = "bench/tab.mjs";
const SENDER: &str = "sender";

pub(super) struct Tab {
    browser: Process,
    sender: Process,
    folder: PathBuf,
    _pool: Pool,
}

/// Returns the paths of Node.js and Chromium, or says what is missing.
pub(crate) fn check_prerequisites() -> Result<[PathBuf; 2]> {
    let is_in_checkout = Path::new(SCRIPT).exists() && Path::new("node_modules/@playwright/test").exists();
    ensure!(is_in_checkout, "a tab needs {SCRIPT} and Playwright: run this in the source folder, after `make web`");
    Ok([programs::find("node", "apt-get install nodejs")?, programs::find("chromium", "apt-get install chromium")?])
}

/// Starts a tab on `machine`, and waits until it has joined the pool as a guest. `arguments` are those of the script
/// after the folder.
pub(super) fn join_with_tab(
    pool: &Pool,
    owner: &str,
    setup: &Setup,
    machine: &Namespace,
    arguments: &[&OsStr],
) -> Result<Process> {
    let [node, chromium] = check_prerequisites()?;
    pool.run(owner, &["pool", "settings", POOL_NAME, "--guests", "yes"], "")?;
    let (_, code) = pool.invite.split_once("/invite/").context("an invite has a code")?;
    std::fs::write(setup.folder.join("invite"), format!("http://{WEB_ADDRESS}/#/invite/{code}"))?;
    let mut drive = Command::new(node);
    drive.arg(SCRIPT).arg(chromium).arg(setup.folder).args(arguments);
    // Keeps the browser's temporary files where they are removed, since it is killed.
    drive.env("TMPDIR", setup.folder).env("HOME", setup.folder);
    let browser = programs::start(machine, &drive, setup.folder, "browser")?;
    programs::wait_for_log(&browser, "tab: joined")?;
    Ok(browser)
}

pub(super) fn prepare(program: &Path, setup: &Setup) -> Result<Tab> {
    setup.network.add_default_routes()?;
    let pool = Pool::create(program, setup, SENDER)?;
    let sender = pool.open(SENDER, &setup.network.remotes[0])?;
    let copy = setup.destination.join(Payload::NAME);
    let browser = join_with_tab(&pool, SENDER, setup, &setup.network.hub, &["receive".as_ref(), copy.as_os_str()])?;
    wait_for_event(&sender, "linked", |_| true)?;
    pool.offer(SENDER, setup)?;
    programs::wait_for_log(&browser, "tab: offered")?;
    wait_for_file_connections(setup);
    Ok(Tab { browser, sender, folder: setup.folder.to_owned(), _pool: pool })
}

impl Transfer for Tab {
    fn start(&mut self) -> Result<()> {
        Ok(std::fs::write(self.folder.join("start"), "")?)
    }

    fn is_done(&mut self) -> Result<bool> {
        programs::has_succeeded(&self.browser)?;
        Ok(programs::has_logged(&self.browser, "tab: downloaded"))
    }

    fn sender_pids(&self) -> Vec<Vec<u32>> {
        vec![vec![self.sender.pid()]]
    }

    fn receiver_pids(&self) -> Vec<u32> {
        vec![self.browser.pid()]
    }

    fn export_copy(&mut self) -> Result<()> {
        std::fs::write(self.folder.join("save"), "")?;
        programs::wait_for_log(&self.browser, "tab: saved")
    }
}
