//! Accusing a device by hand, and seeing who is accused. Signatures are checked here, not believed.

use n0_future::time::SystemTime;
use rockpool_peer_core::Member;
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::{Cheat, DeviceKeys, DevicePublicKey, Report};
use serde::Serialize;

use super::{ms, pools};
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;

/// How a device stands.
#[derive(Serialize)]
pub struct Accused {
    /// In hex.
    pub device_id: String,
    /// `LOGIN/DEVICE`.
    pub device: String,
    /// What its open reports add up to.
    pub strikes: u32,
    /// In milliseconds since 1970 UTC.
    pub suspended_until_ms: Option<u64>,
}

/// A report that is open.
#[derive(Serialize)]
pub struct Listed {
    /// Whom it is about.
    #[serde(flatten)]
    pub accused: Accused,
    /// `LOGIN/DEVICE`.
    pub reporter: String,
    cheat: &'static str,
    /// What the accused did, for people.
    pub deed: &'static str,
    /// `proof`, `testimony` or `unverified`.
    pub evidence: &'static str,
    at_ms: u64,
    /// When it closes, in milliseconds since 1970 UTC.
    pub expires_ms: u64,
    /// What was signed, and the signature, in hex: for whoever wants to check for themselves.
    content: String,
    signature: String,
}

/// A pool with the devices that can accuse and be accused.
pub struct Docket {
    cluster: Cluster,
    id: PoolId,
    members: Vec<Member>,
}

impl Docket {
    /// Asks for a pool's members.
    pub async fn of(cluster: Cluster, id: PoolId) -> Result<Docket, ApiError> {
        Ok(Docket { members: pools::claimed(&cluster, id).await?, cluster, id })
    }

    /// Files this device's word against another.
    pub async fn report(&self, device: DeviceId, cheat: Cheat) -> Result<Accused, ApiError> {
        let keys = DeviceKeys::from_secret(&self.cluster.home().device_secret()?.signing);
        let now_ms = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() * 1_000;
        let report = Report::write(&keys, self.id, device, cheat, now_ms, Vec::new());
        Ok(self.accused(device, self.cluster.report(&report).await?))
    }

    /// Closes all reports of a device.
    pub async fn dismiss(&self, device: DeviceId) -> Result<Accused, ApiError> {
        Ok(self.accused(device, self.cluster.dismiss_reports(self.id, device).await?))
    }

    /// The open reports, those of one device together, and whether older ones are left out.
    pub async fn list(&self) -> Result<(Vec<Listed>, bool), ApiError> {
        let open = self.cluster.reports(self.id).await?;
        let mut listed: Vec<Listed> = open.reports.into_iter().filter_map(|open| self.listed(open)).collect();
        listed.sort_by(|one, other| one.accused.device_id.cmp(&other.accused.device_id));
        Ok((listed, open.and_more))
    }

    /// Every device as `LOGIN/DEVICE`, with its key.
    fn devices(&self) -> impl Iterator<Item = (String, &DevicePublicKey)> {
        self.members.iter().flat_map(|member| {
            member.devices.iter().map(|device| (format!("{}/{}", member.login_name, device.name), &device.key))
        })
    }

    fn device(&self, id: DeviceId) -> Option<(String, &DevicePublicKey)> {
        self.devices().find(|(_, key)| key.device_id() == id)
    }

    fn name(&self, id: DeviceId) -> String {
        self.device(id).map_or_else(|| id.to_string(), |(name, _)| name)
    }

    /// The device that `LOGIN`, `LOGIN/DEVICE` or the beginning of an id means.
    pub fn find(&self, text: &str) -> Result<DeviceId, ApiError> {
        let wanted = text.to_lowercase();
        let devices = self.devices().map(|(name, key)| (name.to_lowercase(), key.device_id()));
        let is_meant = |(name, id): &(String, DeviceId)| {
            *name == wanted
                || name.starts_with(&format!("{wanted}/"))
                || (wanted.len() >= 4 && id.to_string().starts_with(&wanted))
        };
        match &devices.filter(is_meant).collect::<Vec<_>>()[..] {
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

    fn accused(&self, id: DeviceId, strikes: meta::Strikes) -> Accused {
        let suspended_until_ms = Some(ms(strikes.suspended_until_us)).filter(|ms| *ms > 0);
        Accused { device_id: id.to_string(), device: self.name(id), strikes: strikes.strikes, suspended_until_ms }
    }

    fn listed(&self, open: meta::OpenReport) -> Option<Listed> {
        let signed = open.report?;
        let report = Report::from_wire(signed.clone()).ok().filter(|report| report.pool == self.id)?;
        let keys = self.device(report.reporter).zip(self.device(report.accused));
        let evidence = match keys.map(|((_, reporter), (_, accused))| report.verify(reporter, accused)) {
            Some(Ok(())) if report.cheat.is_provable() => "proof",
            Some(Ok(())) => "testimony",
            _ => "unverified",
        };
        Some(Listed {
            accused: self.accused(report.accused, open.of_accused.unwrap_or_default()),
            reporter: self.name(report.reporter),
            cheat: report.cheat.word(),
            deed: report.cheat.deed(),
            evidence,
            at_ms: report.wall_ms,
            expires_ms: ms(open.expires_at_us),
            content: hex::encode(signed.content),
            signature: hex::encode(signed.signature),
        })
    }
}

/// What a person may report, from its word.
pub fn cheat(word: &str) -> Result<Cheat, &'static str> {
    match Cheat::from_word(word) {
        Some(cheat) if cheat.is_provable() => {
            Err("that needs a proof, and an open pool reports it by itself when it has one")
        }
        Some(cheat) => Ok(cheat),
        None => Err("say flood, wrong-bytes, bad-signature or swallowed"),
    }
}
