//! Two linked devices in a pool of their own, for connectivity tests.

use crate::{Device, OpenPool, files};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::time::{Duration, Instant};

/// Two linked devices that have the same pool open.
#[derive(Debug)]
pub struct LinkedPair {
    /// The host, then the guest, which opened the pool second and so sent the SDP offer.
    pub devices: [Device; 2],
    /// The `rockpool open` process of each device.
    pub open: [OpenPool; 2],
    /// The time from when the guest had opened the pool until both reported the link.
    pub time_to_link: Duration,
    pool: String,
}

impl LinkedPair {
    /// Creates a pool on `host`, invites `guest`, opens it on both, and waits for the link.
    pub fn begin(host: &Device, guest: &Device) -> Result<LinkedPair> {
        let pool = format!("{}-{}", host.name, guest.name);
        host.must(&["pool", "create", &pool])?;
        let invite = host.must(&["pool", "invite", &pool])?;
        guest.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
        let mut first = host.open(&pool)?;
        crate::wait_until("the host's presence", Duration::from_secs(10), || {
            host.must(&["status"]).ok().filter(|status| status["cluster_connected"] == true)
        })?;
        let mut second = guest.open(&pool)?;
        let opened_at = Instant::now();
        first.wait_linked(&guest.name)?;
        second.wait_linked(&host.name)?;
        let time_to_link = opened_at.elapsed();
        Ok(LinkedPair { devices: [host.clone(), guest.clone()], open: [first, second], time_to_link, pool })
    }

    /// Sends a message in each direction and waits for it. `text` must differ from earlier messages.
    pub fn talk(&mut self, text: &str) -> Result<()> {
        for (device, hearer) in self.devices.iter().zip(self.open.iter_mut().rev()) {
            let text = format!("{text}, says {}", device.name);
            device.must(&["say", &text])?;
            hearer.wait_message(&text)?;
        }
        Ok(())
    }

    /// Transfers a file from host to guest and verifies it. Returns the output of `get`.
    pub fn transfer_file(&mut self, bytes: u64) -> Result<Value> {
        let [host, guest] = &self.devices;
        let name = format!("{}-{bytes}.bin", self.pool);
        let (source, to) = (host.home.with_file_name(&name), guest.home.with_extension("downloads"));
        files::generate(&source, bytes, bytes)?;
        let offer = host.must(&["send", &source.to_string_lossy()])?;
        let offered = |event: &Value| event["event"] == "offer" && event["id"] == offer["id"];
        self.open[1].wait_for("the offer", Duration::from_secs(10), offered)?;
        let got = guest.must(&["get", offer["id"].as_str().context("an id")?, "--to", &to.to_string_lossy()])?;
        ensure!(files::hash(&source)? == files::hash(&to.join(&name))?, "{name} arrived changed");
        Ok(got)
    }

    /// Returns the network path that `status` reports on one device, once a matching `path` event has also arrived.
    pub fn path(&mut self, side: usize) -> Result<Value> {
        let path = crate::wait_until("a path", Duration::from_secs(5), || {
            self.devices[side].must(&["status"]).ok()?["paths"].get(0).cloned()
        })?;
        let told = |event: &Value| event["event"] == "path" && event["path"]["why"] == path["why"];
        self.open[side].wait_for("the path", Duration::from_secs(5), told)?;
        Ok(path)
    }

    /// Closes the pool on both devices.
    pub fn end(self) -> Result<()> {
        self.devices.iter().try_for_each(|device| device.must(&["close"]).map(drop))
    }
}
