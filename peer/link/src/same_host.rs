//! Detects whether both ends of a link are on the same host.
//!
//! Traffic within one host can use loopback-sized datagrams. Each session description carries
//! a host token: a keyed hash of the boot id and network namespace, which reveals nothing to others. The device's
//! signature covers it like the rest of the SDP, and a device that lies about it only slows its own link.
//!
//! `ROCKPOOL_STANDARD_PACKETS=1` omits the token, so that a single-host benchmark uses network packet sizes.

use std::sync::OnceLock;

const HOST_TOKEN_ATTRIBUTE: &str = "a=x-rockpool-machine:";

/// Returns the SDP attribute line with this host's token, or `None` if it is unavailable.
fn host_token_sdp_line() -> Option<&'static str> {
    static HOST_TOKEN_LINE: OnceLock<Option<String>> = OnceLock::new();
    HOST_TOKEN_LINE
        .get_or_init(|| {
            if std::env::var_os("ROCKPOOL_STANDARD_PACKETS").is_some_and(|value| value == "1") {
                return None;
            }
            let mut hasher = blake3::Hasher::new_derive_key("rockpool 2026 one machine v1");
            hasher.update(&rockpool_os::network::loopback_identity()?);
            Some(format!("{HOST_TOKEN_ATTRIBUTE}{}", &hasher.finalize().to_hex()[..16]))
        })
        .as_deref()
}

/// Inserts the host token into an SDP as a session attribute, before the first media section.
pub(crate) fn with_host_token(sdp: String) -> String {
    let (Some(line), Some(at)) = (host_token_sdp_line(), sdp.find("m=application")) else { return sdp };
    format!("{}{line}\r\n{}", &sdp[..at], &sdp[at..])
}

/// Returns whether an SDP was created on this host.
pub fn is_from_this_machine(sdp: &str) -> bool {
    host_token_sdp_line().is_some_and(|line| sdp.lines().any(|found| found.trim_end() == line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_sdp_from_the_same_host() {
        let sdp = "v=0\r\ns=-\r\nm=application 9 UDP/DTLS/SCTP webrtc-datachannel\r\na=mid:0\r\n".to_owned();
        assert!(!is_from_this_machine(&sdp));
        let marked = with_host_token(sdp);
        assert!(is_from_this_machine(&marked));
        assert!(marked.find(HOST_TOKEN_ATTRIBUTE) < marked.find("m=application"));
    }
}
