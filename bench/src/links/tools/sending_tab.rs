//! Rockpool from a tab of headless Chromium into a `rockpool` process.

use super::pool::{Pool, wait_for_event, wait_for_file_connections};
use super::tab::join_with_tab;
use super::{Download, Setup, Transfer};
use anyhow::{Context, Result};
use rockpool_e2e::Process;
use rockpool_e2e::lab::Network;
use std::path::Path;

const RECEIVER: &str = "receiver";

pub(super) struct SendingTab {
    download: Download,
    browser: Process,
    receiver: Process,
    _pool: Pool,
}

pub(super) fn prepare(program: &Path, setup: &Setup) -> Result<SendingTab> {
    setup.network.add_default_routes()?;
    // The node runs beside the browser, which accepts its page only from loopback.
    let machine = &setup.network.remotes[0];
    let pool = Pool::create_on(machine, Network::FIRST_REMOTE_ADDRESS, program, setup, RECEIVER)?;
    let receiver = pool.open(RECEIVER, &setup.network.hub)?;
    let payload = setup.payload.path();
    let browser = join_with_tab(&pool, RECEIVER, setup, machine, &["send".as_ref(), payload.as_os_str()])?;
    wait_for_event(&receiver, "offer", |_| true)?;
    let offers = pool.run(RECEIVER, &["offers"], "")?;
    let offer = offers[0]["id"].as_str().context("an offer has an id")?;
    wait_for_file_connections(setup);
    let get = pool.command(RECEIVER, &["get", offer, "--to", &setup.destination.to_string_lossy()]);
    Ok(SendingTab { download: Download::new(get, setup), browser, receiver, _pool: pool })
}

impl Transfer for SendingTab {
    fn start(&mut self) -> Result<()> {
        self.download.start()
    }

    fn is_done(&mut self) -> Result<bool> {
        self.download.has_succeeded()
    }

    fn sender_pids(&self) -> Vec<Vec<u32>> {
        vec![vec![self.browser.pid()]]
    }

    fn receiver_pids(&self) -> Vec<u32> {
        [vec![self.receiver.pid()], self.download.pids()].concat()
    }
}
