//! Results of the `doctor` request: the native program's report, and a tab's measurements.

use rockpool_proto::meta::v1::IceServer;
use serde::Serialize;

/// The native program's report, which `doctor --json` also prints.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Report {
    /// True if no requirement is known to be unmet.
    pub fit: bool,
    /// True if this device should open pools with `--weak`.
    pub weak: bool,
    /// The NAT type over IPv4, if it could be tested.
    pub nat: Option<Nat>,
    /// The NAT type over IPv6, if it could be tested.
    pub nat_ipv6: Option<Nat>,
    /// The transports over which a TURN allocation succeeded: `UDP`, `TCP`, `TLS`.
    pub relays: Vec<&'static str>,
    pub checks: Vec<Check>,
}

/// The result of checking one requirement.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Check {
    /// The check's one-word name.
    pub name: &'static str,
    pub verdict: Verdict,
    /// A description of the measured and the required value.
    pub found: String,
    /// The measured value, if numeric.
    pub value: Option<f64>,
    /// An explanation of why the requirement matters.
    pub means: &'static str,
    /// A suggested fix, unless the requirement is met.
    pub advice: Option<&'static str>,
}

/// The outcome of checking a requirement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Met,
    /// Enough to participate, but not to relay for other devices.
    Weak,
    NotMet,
    /// The value could not be measured.
    Unknown,
}

/// The type of NAT between a device and the internet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "kebab-case")]
pub enum Nat {
    /// No address translation.
    None,
    /// One external address per socket, reachable from anywhere.
    FullCone,
    /// Accepts packets only from addresses that the socket has sent to.
    AddressRestricted,
    /// Accepts packets only from address and port pairs that the socket has sent to.
    PortRestricted,
    /// A cone NAT whose filtering behaviour is unknown.
    Cone,
    /// A different external address for each destination.
    Symmetric,
    /// A NAT of unknown type, because only one server replied.
    Unclassified,
    /// No STUN server replied.
    UdpBlocked,
}

/// What a tab's worker learns from the cluster. The page's thread evaluates it, since only it can use WebRTC.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct TabMeasurements {
    pub servers: Vec<BrowserIceServer>,
    pub round_trip_ms: f64,
    /// How far this device's clock is ahead of the cluster's.
    pub ahead_ms: f64,
}

/// The successor of [`TabMeasurements`].
#[doc(hidden)]
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TabMeasurements"))]
pub struct TabFindings {
    #[serde(flatten)]
    pub basic: TabMeasurements,
    /// Whether the cluster relays over its own connection, which needs no TURN allocation.
    pub has_pipes: bool,
}

/// A STUN or TURN server, as a browser's `RTCIceServer`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct BrowserIceServer {
    pub urls: Vec<String>,
    pub username: String,
    pub credential: String,
}

impl From<&IceServer> for BrowserIceServer {
    fn from(server: &IceServer) -> BrowserIceServer {
        BrowserIceServer {
            urls: server.urls.clone(),
            username: server.user.clone(),
            credential: server.credential.clone(),
        }
    }
}
