//! `report` and `reports`: accusing a device by hand, and seeing who is accused. Signatures are checked here, not believed.

use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use rockpool_peer_core::Member;
use rockpool_proto::limits::STRIKES_TO_SUSPEND;
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::{Cheat, DeviceKeys, DevicePublicKey, Report};
use serde::Serialize;

use super::known_pools::{find, id_bytes};
use super::local::Local;
use super::talk::unexpected;
use super::{Context, print};
use crate::api::{ApiError, ErrorCode, Reply, Request};
use crate::client::Cluster;

// `report`.
#[derive(Args, Debug)]
#[command(
    after_help = "Example:\n  rockpool report bob/phone flood\n\nAn open pool reports what it notices by itself; this is for \
what you noticed. Every member sees who reported.\nReports of three people suspend a device; each is open for a day."
)]
pub(super) struct ReportArgs {
    /// The device: LOGIN if that person has one, LOGIN/DEVICE, or the beginning of its id
    device: String,
    /// What it did: flood, wrong-bytes, bad-signature or swallowed
    #[arg(value_parser = cheat)]
    cheat: Cheat,
    /// The pool [default: the one that is open]
    #[arg(long)]
    pool: Option<String>,
}

// `reports`.
#[derive(Args, Debug)]
#[command(after_help = "A proof bears the accused's own signatures. Testimony is its reporter's word, and no more.")]
pub(super) struct ReportsArgs {
    /// Close all reports of this device and let it in again (owners and admins)
    #[arg(long, value_name = "DEVICE")]
    dismiss: Option<String>,
    /// The pool [default: the one that is open]
    #[arg(long)]
    pool: Option<String>,
}

fn cheat(word: &str) -> Result<Cheat, &'static str> {
    match Cheat::from_word(word) {
        Some(cheat) if cheat.is_provable() => {
            Err("that needs a proof, and an open pool reports it by itself when it has one")
        }
        Some(cheat) => Ok(cheat),
        None => Err("say flood, wrong-bytes, bad-signature or swallowed"),
    }
}

/// How a device stands.
#[derive(Serialize)]
struct Accused {
    device_id: String,
    device: String,
    strikes: u32,
    suspended_until_ms: Option<u64>,
}

impl Accused {
    fn line(&self) -> String {
        let until = self.suspended_until_ms.map(|ms| format!(", suspended until {}", print::time(ms)));
        format!(
            "{}: {} of {STRIKES_TO_SUSPEND} strikes{}",
            print::clean(&self.device),
            self.strikes,
            until.unwrap_or_default()
        )
    }
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    accused: Accused,
    reporter: String,
    cheat: &'static str,
    deed: &'static str,
    /// `proof`, `testimony` or `unverified`.
    evidence: &'static str,
    at_ms: u64,
    expires_ms: u64,
    /// What was signed, and the signature, in hex: for whoever wants to check for themselves.
    content: String,
    signature: String,
}

/// A pool with its members.
struct Pool {
    cluster: Cluster,
    id: PoolId,
    members: Vec<Member>,
}

impl Pool {
    async fn of(context: &Context, name: Option<String>) -> Result<Pool, ApiError> {
        let name = match name {
            Some(name) => name,
            None => match Local::connect(&context.home).await?.ask(Request::Status, drop).await? {
                Reply::Status(status) => status.pool_id,
                other => return Err(unexpected(&other)),
            },
        };
        let cluster = Cluster::new(&context.home)?;
        let id = PoolId(id_bytes(&find(context, &cluster, &name).await?)?);
        let members = cluster.members(&id.0).await?.iter().filter_map(|it| Member::from_wire(it).ok()).collect();
        Ok(Pool { cluster, id, members })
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

    fn find(&self, text: &str) -> Result<DeviceId, ApiError> {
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

fn ms(us: i64) -> u64 {
    u64::try_from(us / 1_000).unwrap_or_default()
}

pub(super) async fn report(context: &Context, args: ReportArgs) -> Result<(), ApiError> {
    let pool = Pool::of(context, args.pool).await?;
    let device = pool.find(&args.device)?;
    let keys = DeviceKeys::from_secret(&context.home.device_secret()?.signing);
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() * 1_000;
    let strikes = pool.cluster.report(&Report::write(&keys, pool.id, device, args.cheat, now_ms, Vec::new())).await?;
    context.print(&pool.accused(device, strikes), |accused| say!("Reported. {}", accused.line()));
    Ok(())
}

pub(super) async fn reports(context: &Context, args: ReportsArgs) -> Result<(), ApiError> {
    let pool = Pool::of(context, args.pool).await?;
    if let Some(device) = args.dismiss {
        let device = pool.find(&device)?;
        let strikes = pool.cluster.dismiss_reports(pool.id, device).await?;
        context.print(&pool.accused(device, strikes), |accused| say!("Dismissed. {}", accused.line()));
        return Ok(());
    }
    let open = pool.cluster.reports(pool.id).await?;
    let mut listed: Vec<Listed> = open.reports.into_iter().filter_map(|open| pool.listed(open)).collect();
    listed.sort_by(|one, other| one.accused.device_id.cmp(&other.accused.device_id));
    context.print(&listed, |listed| {
        if listed.is_empty() {
            say!("No reports are open.");
        }
        for reports in listed.chunk_by(|one, other| one.accused.device_id == other.accused.device_id) {
            say!("{}", reports[0].accused.line());
            for Listed { deed, reporter, evidence, expires_ms, .. } in reports {
                say!("  {deed}, says {} ({evidence}; open until {})", print::clean(reporter), print::time(*expires_ms));
            }
        }
    });
    if open.and_more {
        note!("(older ones are left out)");
    }
    Ok(())
}
