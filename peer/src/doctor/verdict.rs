//! Device requirements, with the explanation and advice for each. `docs/guide/networks.md` publishes the same figures.

use std::time::Duration;

use rockpool_device::server::diagnostics::{Check, Nat, Report, Verdict};

use super::machine::{Machine, PORTS_NEEDED};
use crate::api::UnreachableDevice;
use crate::link::IceTransport;

/// The maximum offset of the local clock from the cluster's, in seconds. Sessions are renewed only a minute before they
/// expire.
const CLOCK_OFF_S_MAX: f64 = 60.0;
const ASK_FOR_RELAY: &str = "ask the operator to run rockpool-node setup, or to start the node with --relay on";

/// All measurements that the checks evaluate.
#[derive(Default)]
pub(super) struct Measurements {
    pub(super) machine: Machine,
    pub(super) cluster_error: Option<String>,
    pub(super) round_trip: Duration,
    pub(super) clock_ahead_s: Option<f64>,
    pub(super) upload_mbit_per_s: Option<f64>,
    pub(super) download_mbit_per_s: Option<f64>,
    pub(super) ipv4: Option<Nat>,
    pub(super) ipv6: Option<Nat>,
    pub(super) relays: Vec<(IceTransport, Result<(), String>)>,
    /// Whether the cluster has named its servers, and is on another machine, so that members may be in other networks.
    pub(super) is_cluster_remote: bool,
    /// Whether the cluster relays over its own connection, which needs no TURN allocation.
    pub(super) has_pipes: bool,
    /// What the node says if an allowance of its relay is used up.
    pub(super) relay_shortage: Option<String>,
    /// Why the open pool is not connected to the cluster.
    pub(super) pool_failure: Option<String>,
    /// The devices that the open pool cannot link to.
    pub(super) unreachable: Vec<UnreachableDevice>,
}

fn new_check(name: &'static str, verdict: Verdict, found: String, means: &'static str, advice: &'static str) -> Check {
    Check { name, verdict, found, value: None, means, advice: (verdict != Verdict::Met).then_some(advice) }
}

/// A requirement with a numeric minimum.
struct Minimum {
    name: &'static str,
    unit: &'static str,
    needed: f64,
    /// The minimum value that a device needs to relay for others; a device below it counts as weak.
    needed_to_relay: f64,
    means: &'static str,
    advice: &'static str,
}

const UPLOAD_REQUIREMENT: Minimum = Minimum {
    name: "upload",
    unit: "Mbit/s",
    needed: 0.5,
    needed_to_relay: 5.0,
    means: "how fast others get your files, and what this device passes on",
    advice: "stop other uploads, or use a cable or a faster line",
};
const DOWNLOAD_REQUIREMENT: Minimum = Minimum {
    name: "download",
    unit: "Mbit/s",
    needed: 1.0,
    needed_to_relay: 5.0,
    means: "how fast files and history arrive",
    advice: "stop other downloads, or use a cable or a faster line",
};
const HASHING_REQUIREMENT: Minimum = Minimum {
    name: "hashing",
    unit: "MB/s",
    needed: 10.0,
    needed_to_relay: 50.0,
    means: "every byte of a file is checked, so no transfer is faster",
    advice: "turn power saving off, or use another device for large files",
};
const CODEC_REQUIREMENT: Minimum = Minimum {
    name: "codec",
    unit: "MB/s",
    needed: 2.0,
    needed_to_relay: 10.0,
    means: "how fast what is said is sealed and opened again",
    advice: "turn power saving off, or use another device for busy pools",
};
const MEMORY_REQUIREMENT: Minimum = Minimum {
    name: "memory",
    unit: "MiB",
    needed: 128.0,
    needed_to_relay: 512.0,
    means: "links and transfers keep what is under way in memory",
    advice: "close other programs",
};
const DISK_REQUIREMENT: Minimum = Minimum {
    name: "disk",
    unit: "MiB",
    needed: 256.0,
    needed_to_relay: 0.0,
    means: "a pool closes when its history can't be written",
    advice: "make room, or move this device's home and name it with --home",
};
const UDP_PORTS_REQUIREMENT: Minimum = Minimum {
    name: "ports",
    unit: "UDP ports",
    needed: PORTS_NEEDED as f64,
    needed_to_relay: 0.0,
    means: "each link opens a few; none has to be forwarded at the router",
    advice: "allow this program UDP sockets, and more open files (ulimit -n)",
};

impl Minimum {
    fn check(&self, value: Option<f64>) -> Check {
        let Minimum { name, unit, needed, needed_to_relay, means, advice } = *self;
        let Some(figure) = value else { return unmeasured_check(name, means) };
        let (verdict, wanted) = match figure {
            _ if figure < needed => (Verdict::NotMet, format!("{needed} needed")),
            _ if figure < needed_to_relay => {
                (Verdict::Weak, format!("{needed} needed, {needed_to_relay} to serve others"))
            }
            _ => (Verdict::Met, format!("{needed} needed")),
        };
        let digits = if figure < 10.0 { 2 } else { 0 };
        Check { value, ..new_check(name, verdict, format!("{figure:.digits$} {unit} ({wanted})"), means, advice) }
    }
}

fn unmeasured_check(name: &'static str, means: &'static str) -> Check {
    Check { name, verdict: Verdict::Unknown, found: "not measured".into(), value: None, means, advice: None }
}

pub(super) fn evaluate(found: &Measurements) -> Report {
    let machine = &found.machine;
    let mib = |bytes: Option<u64>| bytes.map(|bytes| (bytes >> 20) as f64);
    let works = |carrier: &IceTransport| found.relays.contains(&(*carrier, Ok(())));
    let relays: Vec<_> = [IceTransport::Udp, IceTransport::Tcp, IceTransport::Tls]
        .into_iter()
        .filter(works)
        .map(IceTransport::name)
        .collect();
    let mut checks = vec![
        check_cluster(found),
        check_nat(found, !relays.is_empty() || found.has_pipes),
        check_relay(found, &relays),
        UPLOAD_REQUIREMENT.check(found.upload_mbit_per_s),
        DOWNLOAD_REQUIREMENT.check(found.download_mbit_per_s),
        HASHING_REQUIREMENT.check(Some(machine.hashing_mb_per_s)),
        CODEC_REQUIREMENT.check(Some(machine.codec_mb_per_s)),
        MEMORY_REQUIREMENT.check(mib(machine.memory_bytes)),
        check_clock(found.clock_ahead_s),
        match &machine.disk_error {
            Some(error) => Check { found: format!("can't be written: {error}"), ..DISK_REQUIREMENT.check(Some(0.0)) },
            None => DISK_REQUIREMENT.check(mib(machine.disk_bytes)),
        },
        UDP_PORTS_REQUIREMENT.check(Some(machine.ports as f64)),
    ];
    checks.extend(found.unreachable.iter().map(check_member));
    let fit = checks.iter().all(|check| check.verdict != Verdict::NotMet);
    let serves_others = [
        "nat",
        UPLOAD_REQUIREMENT.name,
        DOWNLOAD_REQUIREMENT.name,
        HASHING_REQUIREMENT.name,
        CODEC_REQUIREMENT.name,
        MEMORY_REQUIREMENT.name,
    ];
    let lacks = |check: &Check| matches!(check.verdict, Verdict::Weak | Verdict::NotMet);
    let weak = checks.iter().any(|check| serves_others.contains(&check.name) && lacks(check));
    Report { fit, weak, nat: found.ipv4, nat_ipv6: found.ipv6, relays, checks }
}

fn check_cluster(found: &Measurements) -> Check {
    let purpose = "devices find each other there";
    if let (None, Some(why)) = (&found.cluster_error, &found.pool_failure) {
        let text = format!("answers, but the open pool is not connected: {why}");
        return new_check("cluster", Verdict::NotMet, text, purpose, "if that lasts, tell whoever runs the server");
    }
    let (verdict, text) = match &found.cluster_error {
        Some(error) => (Verdict::NotMet, error.clone()),
        None => (Verdict::Met, format!("answers in {} ms", found.round_trip.as_millis())),
    };
    let advice = "see to this first: line, clock and NAT are measured with its help";
    new_check("cluster", verdict, text, purpose, advice)
}

fn check_member(device: &UnreachableDevice) -> Check {
    let means = "it is present in the open pool, and has no link to this device";
    new_check("member", Verdict::NotMet, device.describe(), means, device.obstacle.explain().1)
}

fn check_clock(ahead_s: Option<f64>) -> Check {
    let means = "your messages carry this device's time, and things expire by it";
    let Some(ahead) = ahead_s else { return unmeasured_check("clock", means) };
    let verdict = if ahead.abs() > CLOCK_OFF_S_MAX { Verdict::NotMet } else { Verdict::Met };
    let text = format!("{ahead:+.1} s from the cluster's ({CLOCK_OFF_S_MAX} allowed)");
    Check { value: ahead_s, ..new_check("clock", verdict, text, means, "let the system set its time from the network") }
}

fn check_nat(found: &Measurements, has_relay: bool) -> Check {
    // Judge the NAT by its IPv4 result if there is one, since many peers have only IPv4.
    let Some(nat) = found.ipv4.or(found.ipv6) else {
        let advice = found
            .cluster_error
            .is_none()
            .then_some("ask the operator for a STUN server (rockpool-node setup, or --stun)");
        return Check {
            advice,
            ..unmeasured_check("nat", "without a STUN server, devices behind two NATs don't meet")
        };
    };
    let families = [("IPv4", found.ipv4), ("IPv6", found.ipv6)].into_iter();
    let text: Vec<_> =
        families.filter_map(|(family, nat)| Some(format!("{family}: {}", describe_nat(nat?).0))).collect();
    let verdict = match nat {
        Nat::Symmetric | Nat::UdpBlocked if has_relay => Verdict::Weak,
        Nat::Symmetric | Nat::UdpBlocked => Verdict::NotMet,
        Nat::Unclassified => Verdict::Unknown,
        _ => Verdict::Met,
    };
    let advice = match nat {
        Nat::Unclassified => "ask the operator to name a second STUN server",
        Nat::UdpBlocked => "have outgoing UDP allowed, or use another network",
        _ => "turn IPv6 on, have the router keep ports (\"cone\" or \"open\" NAT), or use another network",
    };
    new_check("nat", verdict, text.join("; "), describe_nat(nat).1, advice)
}

/// Returns a NAT type's name and its practical consequence.
fn describe_nat(nat: Nat) -> (&'static str, &'static str) {
    let all = "needs a relay only to devices that have no UDP";
    let most = "may need a relay to devices behind symmetric NATs, and to those without UDP";
    match nat {
        Nat::None => ("no NAT", "others reach this device at its own address, unless a firewall objects"),
        Nat::FullCone => ("full cone", all),
        Nat::AddressRestricted => ("address-restricted", all),
        Nat::PortRestricted => ("port-restricted", most),
        Nat::Cone => ("a cone NAT", most),
        Nat::Symmetric => ("symmetric", "needs a relay to most devices in other networks"),
        Nat::Unclassified => ("behind a NAT", "one STUN server alone can't tell which kind"),
        Nat::UdpBlocked => ("UDP blocked, or no STUN server runs", "needs a relay over TCP or TLS to other networks"),
    }
}

fn explain(relay_error: &str) -> &str {
    match relay_error.contains("UnknownIssuer") {
        true => "this device does not trust the issuer of the relay's certificate",
        false => relay_error,
    }
}

fn check_relay(found: &Measurements, working: &[&str]) -> Check {
    let purpose = "carries encrypted packets where there is no other way";
    if let Some(text) = &found.relay_shortage {
        let text = text.replace(char::is_control, " ");
        return new_check("relay", Verdict::Weak, text, purpose, "wait, or use a network that allows direct links");
    }
    if found.cluster_error.is_some() && found.relays.is_empty() && !found.has_pipes {
        return new_check("relay", Verdict::Unknown, "not measured".to_owned(), purpose, "see to the cluster first");
    }
    let failed = found.relays.iter().filter(|(carrier, _)| !working.contains(&carrier.name()));
    let failed =
        failed.filter_map(|(carrier, tried)| Some(format!("{}: {}", carrier.name(), explain(tried.as_ref().err()?))));
    let ways = Vec::from_iter(working.iter().copied().chain(found.has_pipes.then_some("the cluster's connection")));
    let works = (!ways.is_empty()).then(|| format!("works over {}", ways.join(", ")));
    let mut parts: Vec<_> = works.into_iter().chain(failed).collect();
    parts.dedup();
    let (verdict, text) = match found.ipv4.or(found.ipv6) {
        _ if !ways.is_empty() => (Verdict::Met, parts.join("; ")),
        _ if !found.relays.is_empty() => (Verdict::NotMet, parts.join("; ")),
        _ if !found.is_cluster_remote => (Verdict::Unknown, "none is named".to_owned()),
        Some(_) => (
            Verdict::Weak,
            "the node that answered offers none, so devices in some networks can't be reached".to_owned(),
        ),
        None => (
            Verdict::NotMet,
            "the node that answered offers no STUN or relay, so devices in other homes can't be reached".to_owned(),
        ),
    };
    new_check("relay", verdict, text, purpose, ASK_FOR_RELAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the checks on a healthy device's measurements after one change. Returns the report's `fit` and `weak`
    /// flags, and the checks that have advice.
    fn evaluate_with_change(change: impl FnOnce(&mut Measurements)) -> (bool, bool, Vec<&'static str>) {
        let machine = Machine { hashing_mb_per_s: 1e3, codec_mb_per_s: 1e3, ports: PORTS_NEEDED, ..Machine::default() };
        let relays = vec![(IceTransport::Udp, Err("no answer".into())), (IceTransport::Tls, Ok(()))];
        let mut found = Measurements { machine, ipv4: Some(Nat::PortRestricted), relays, ..Measurements::default() };
        change(&mut found);
        let report = evaluate(&found);
        (report.fit, report.weak, report.checks.iter().filter_map(|check| check.advice.and(Some(check.name))).collect())
    }

    #[test]
    fn failed_checks_get_advice_and_only_relay_limits_make_a_device_weak() {
        assert_eq!(evaluate_with_change(|_| {}), (true, false, vec![]));
        assert_eq!(evaluate_with_change(|found| found.upload_mbit_per_s = Some(2.0)), (true, true, vec!["upload"]));
        assert_eq!(
            evaluate_with_change(|found| found.machine.memory_bytes = Some(64 << 20)),
            (false, true, vec!["memory"])
        );
        assert_eq!(evaluate_with_change(|found| found.clock_ahead_s = Some(-90.0)), (false, false, vec!["clock"]));
        assert_eq!(
            evaluate_with_change(|found| found.machine.disk_error = Some("full".into())),
            (false, false, vec!["disk"])
        );
        assert_eq!(evaluate_with_change(|found| found.ipv4 = Some(Nat::Symmetric)), (true, true, vec!["nat"]));
        let shut_in = |found: &mut Measurements| (found.ipv4, found.relays) = (Some(Nat::UdpBlocked), Vec::new());
        assert_eq!(evaluate_with_change(shut_in), (false, true, vec!["nat", "relay"]));
    }

    #[test]
    fn remote_cluster_must_offer_stun_or_a_relay() {
        let without_servers = |is_cluster_remote| {
            evaluate_with_change(|found| {
                (found.ipv4, found.relays, found.is_cluster_remote) = (None, vec![], is_cluster_remote)
            })
        };
        assert_eq!(without_servers(true), (false, false, vec!["nat", "relay"]));
        assert!(without_servers(false).0);
    }

    #[test]
    fn pipes_stand_in_for_a_failed_allocation() {
        let behind_proxy = |found: &mut Measurements| {
            found.relays.truncate(1);
            (found.ipv4, found.has_pipes) = (Some(Nat::UdpBlocked), true);
        };
        assert_eq!(evaluate_with_change(behind_proxy), (true, true, vec!["nat"]));
    }
}
