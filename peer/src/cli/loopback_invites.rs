//! The warning about an invite that no other machine can use.

use rockpool_link::LanScope;

pub(super) const LOOPBACK_REMEDY: &str = "For other devices, the operator runs: rockpool-node setup";

/// Says which uses of an invite are confined to this machine, if any.
pub(super) fn loopback_limit(link: &str, web_link: Option<&str>) -> Option<&'static str> {
    match (names_loopback(link), web_link.map(names_loopback)) {
        (true, None | Some(true)) => Some("it works"),
        (true, Some(false)) => Some("outside a browser it works"),
        (false, Some(true)) => Some("in a browser it works"),
        (false, None | Some(false)) => None,
    }
}

fn names_loopback(link: &str) -> bool {
    let Some(address) = link.split(['/', '?', '#']).nth(2) else { return false };
    let has_port = address.contains(':') && !address.ends_with(']');
    LanScope::for_cluster(&[format!("{address}{}", if has_port { "" } else { ":443" })]) == LanScope::Loopback
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_hosts_limit_an_invite() {
        for host in ["127.0.0.1:7400", "127.8.0.1", "localhost", "[::1]", "[::1]:443"] {
            let site = format!("https://{host}?cluster=x");
            assert_eq!(loopback_limit(&format!("rockpool://{host}/#ab"), Some(&site)), Some("it works"), "{host}");
            assert_eq!(loopback_limit("rockpool://192.0.2.1:7400/#ab", Some(&site)), Some("in a browser it works"));
        }
        assert_eq!(loopback_limit("code", Some("https://127.0.0.1.example.org/")), None);
    }
}
