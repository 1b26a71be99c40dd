//! Filing and listing reports of misbehaving devices. Report signatures are verified locally.

use n0_future::time::SystemTime;
use rockpool_peer_core::Member;
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_text::best_matches;
use rockpool_trust::{DeviceKeys, DevicePublicKey, Misbehaviour, Report};
use serde::Serialize;

use super::{micros_to_ms, pools};
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;

#[doc(hidden)]
pub use crate::aliases::operations_reports::*;

/// A reported device with its strikes and suspension.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct AccusedDevice {
    /// The device id, in hex.
    pub device_id: String,
    /// The device's name, as `LOGIN/DEVICE`.
    pub device: String,
    /// The total strikes from open reports against the device.
    pub strikes: u32,
    /// The end of the suspension, in milliseconds since 1970 UTC.
    pub suspended_until_ms: Option<u64>,
}

/// An open report, as shown to the user.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ReportView {
    #[serde(flatten)]
    pub accused: AccusedDevice,
    /// The reporting device, as `LOGIN/DEVICE`.
    pub reporter: String,
    cheat: &'static str,
    /// A user-facing description of the misbehaviour.
    pub deed: &'static str,
    /// The kind of evidence: `proof`, `testimony` or `unverified`.
    pub evidence: &'static str,
    at_ms: u64,
    /// When the report expires, in milliseconds since 1970 UTC.
    pub expires_ms: u64,
    /// The signed bytes in hex, so that users can check `signature` independently.
    content: String,
    signature: String,
}

/// Files and lists a pool's reports, resolving devices through its member list.
pub struct PoolReports {
    cluster: Cluster,
    id: PoolId,
    members: Vec<Member>,
}

impl PoolReports {
    /// Fetches the pool's members.
    pub async fn of(cluster: Cluster, id: PoolId) -> Result<PoolReports, ApiError> {
        Ok(PoolReports { members: pools::members_listed_by_cluster(&cluster, id).await?, cluster, id })
    }

    /// Files a report against another device, without proof.
    pub async fn report(&self, device: DeviceId, cheat: Misbehaviour) -> Result<AccusedDevice, ApiError> {
        let keys = DeviceKeys::from_secret(&self.cluster.home().device_secret()?.signing);
        let now_ms = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() * 1_000;
        let report = Report::write(&keys, self.id, device, cheat, now_ms, Vec::new());
        Ok(self.accused_device_view(device, self.cluster.report(&report).await?))
    }

    /// Dismisses all reports against a device.
    pub async fn dismiss(&self, device: DeviceId) -> Result<AccusedDevice, ApiError> {
        Ok(self.accused_device_view(device, self.cluster.dismiss_reports(self.id, device).await?))
    }

    /// Returns the open reports grouped by accused device, and whether older ones were omitted.
    pub async fn list(&self) -> Result<(Vec<ReportView>, bool), ApiError> {
        let open = self.cluster.reports(self.id).await?;
        let mut listed: Vec<ReportView> = open.reports.into_iter().filter_map(|open| self.report_view(open)).collect();
        listed.sort_by(|one, other| one.accused.device_id.cmp(&other.accused.device_id));
        Ok((listed, open.and_more))
    }

    /// Returns every device as `LOGIN/DEVICE`, with its key.
    fn named_devices(&self) -> impl Iterator<Item = (String, &DevicePublicKey)> {
        self.members.iter().flat_map(|member| {
            member.devices.iter().map(|device| (format!("{}/{}", member.login_name, device.name), &device.key))
        })
    }

    fn find_device(&self, id: DeviceId) -> Option<(String, &DevicePublicKey)> {
        self.named_devices().find(|(_, key)| key.device_id() == id)
    }

    fn device_name(&self, id: DeviceId) -> String {
        self.find_device(id).map_or_else(|| id.to_string(), |(name, _)| name)
    }

    /// Resolves `LOGIN`, `LOGIN/DEVICE` or an id prefix to a device.
    pub fn find(&self, text: &str) -> Result<DeviceId, ApiError> {
        let devices = Vec::from_iter(self.named_devices().map(|(name, key)| (name, key.device_id())));
        let mut found = match text.contains('/') {
            true => best_matches(text, &devices, |(name, _)| name),
            false => best_matches(text, &devices, |(name, _)| name.split('/').next().unwrap_or_default()),
        };
        let prefix = text.to_ascii_lowercase();
        found.extend(devices.iter().filter(|(_, id)| prefix.len() >= 4 && id.to_string().starts_with(&prefix)));
        found.dedup();
        match &found[..] {
            [(_, id)] => Ok(*id),
            [] => Err(ApiError::new(
                ErrorCode::NotFound,
                format!("no device here is called {text}: say LOGIN or LOGIN/DEVICE"),
            )),
            several => {
                let names: Vec<_> = several.iter().map(|(name, id)| format!("{name} ({id})")).collect();
                Err(ApiError::new(ErrorCode::Ambiguous, format!("say which: {}", names.join(", "))))
            }
        }
    }

    fn accused_device_view(&self, id: DeviceId, strikes: meta::Strikes) -> AccusedDevice {
        let suspended_until_ms = Some(micros_to_ms(strikes.suspended_until_us)).filter(|ms| *ms > 0);
        AccusedDevice {
            device_id: id.to_string(),
            device: self.device_name(id),
            strikes: strikes.strikes,
            suspended_until_ms,
        }
    }

    fn report_view(&self, open: meta::OpenReport) -> Option<ReportView> {
        let signed = open.report?;
        let report = Report::from_wire(signed.clone()).ok().filter(|report| report.pool == self.id)?;
        let keys = self.find_device(report.reporter).zip(self.find_device(report.accused));
        let evidence = match keys.map(|((_, reporter), (_, accused))| report.verify(reporter, accused)) {
            Some(Ok(())) if report.cheat.is_provable() => "proof",
            Some(Ok(())) => "testimony",
            _ => "unverified",
        };
        Some(ReportView {
            accused: self.accused_device_view(report.accused, open.of_accused.unwrap_or_default()),
            reporter: self.device_name(report.reporter),
            cheat: report.cheat.name(),
            deed: report.cheat.description(),
            evidence,
            at_ms: report.wall_ms,
            expires_ms: micros_to_ms(open.expires_at_us),
            content: hex::encode(signed.content),
            signature: hex::encode(signed.signature),
        })
    }
}

/// Parses a kind of misbehaviour that a user may report manually.
pub fn parse_misbehaviour(word: &str) -> Result<Misbehaviour, &'static str> {
    match Misbehaviour::from_name(word) {
        Some(cheat) if cheat.is_provable() => {
            Err("that needs proof, and an open pool reports it automatically when it has some")
        }
        Some(cheat) => Ok(cheat),
        None => Err("say flood, wrong-bytes, bad-signature or swallowed"),
    }
}
