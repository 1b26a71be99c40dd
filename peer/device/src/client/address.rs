//! Parsing and formatting of cluster addresses: `rockpool://HOST:PORT/#FINGERPRINT`.
//!
//! An invite for browsers has the address as its query, `?cluster=HOST:PORT/FINGERPRINT`.

use std::fmt;
use std::str::FromStr;

use rockpool_text::Pasted;

use crate::api::{ApiError, ErrorCode};

const DEFAULT_PORT: u16 = 7400;
const SCHEME: &str = "rockpool://";
const QUERY: &str = "?cluster";
/// The most addresses in one text that are examined.
const ADDRESSES_MAX: usize = 64;

/// The address that an operator gives to users: a node's host and port, and the CA fingerprint that authenticates the
/// cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerAddress {
    /// A node's address, as `HOST:PORT`.
    pub address: String,
    /// The SHA-256 of the CA certificate, in lower-case hex.
    pub fingerprint: String,
}

impl ServerAddress {
    /// Returns the addresses in pasted text, each with its position.
    pub(super) fn find_all(text: &Pasted) -> Vec<(usize, Result<ServerAddress, ApiError>)> {
        let after_query = text.after(QUERY).map(|at| at + usize::from(text.chars_from(at).next() == Some('=')));
        let mut starts = Vec::from_iter(text.after(SCHEME).chain(after_query).take(ADDRESSES_MAX));
        starts.sort_unstable();
        starts.into_iter().map(|at| (at, ServerAddress::read_at(text, at))).collect()
    }

    fn read_at(text: &Pasted, at: usize) -> Result<ServerAddress, ApiError> {
        let is_in_address = |c: &char| c.is_ascii_alphanumeric() || ".-_:[]".contains(*c);
        let address = String::from_iter(text.chars_from(at).take_while(is_in_address));
        // Some link scanners replace `#` with `*`.
        let separators = text.chars_from(at + address.len()).take_while(|c| "/#*".contains(*c)).count();
        let start = at + address.len() + separators;
        if address.is_empty() {
            return Err(invalid("the address has no host"));
        }
        if separators == 0 || !text.chars_from(start).next().is_some_and(|c| c.is_ascii_hexdigit()) {
            return Err(invalid("the address has no #FINGERPRINT, which is needed to authenticate the cluster"));
        }
        let fingerprint =
            text.hex::<32>(start).ok_or_else(|| invalid("the fingerprint is not 64 hexadecimal digits"))?;
        let has_port = match address.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                port.parse::<u16>().map_err(|_| invalid("the port is not a number up to 65535"))?;
                true
            }
            _ => false,
        };
        let address = if has_port { address } else { format!("{address}:{DEFAULT_PORT}") };
        Ok(ServerAddress { address, fingerprint: hex::encode(fingerprint) })
    }

    /// Formats the address as the query of a link for browsers.
    pub(super) fn to_query(&self) -> String {
        let address = self.address.replace('[', "%5B").replace(']', "%5D");
        format!("{QUERY}={address}/{}", self.fingerprint)
    }
}

impl FromStr for ServerAddress {
    type Err = ApiError;

    /// Finds the address in pasted text, which may be an invite. Several nodes of one cluster give the first.
    fn from_str(text: &str) -> Result<Self, ApiError> {
        let found = Vec::from_iter(ServerAddress::find_all(&Pasted::new(text)).into_iter().map(|(_, address)| address));
        let mut valid = found.iter().flatten();
        match (valid.next(), found.first()) {
            (Some(first), _) if valid.all(|other| other.fingerprint == first.fingerprint) => Ok(first.clone()),
            (Some(_), _) => Err(invalid("the text names several clusters; give only one")),
            (None, Some(damaged)) => damaged.clone(),
            (None, None) => {
                Err(invalid("the address does not begin with rockpool://, and is no invite that names its cluster"))
            }
        }
    }
}

fn invalid(what: &str) -> ApiError {
    ApiError::new(ErrorCode::Invalid, format!("{what}. An address looks like rockpool://HOST:7400/#FINGERPRINT"))
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rockpool://{}/#{}", self.address, self.fingerprint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_valid_addresses_and_explains_invalid_ones() {
        let fingerprint = "ab".repeat(32);
        let good = format!("rockpool://example.org:7400/#{}", fingerprint.to_uppercase());
        let address: ServerAddress = good.parse().unwrap();
        assert_eq!(address.address, "example.org:7400");
        assert_eq!(address.to_string(), format!("rockpool://example.org:7400/#{fingerprint}"));
        assert_eq!(format!("\u{feff} {good}\r\n").parse::<ServerAddress>().unwrap().address, address.address);
        let bare: ServerAddress = format!("rockpool://[::1]/#{fingerprint}").parse().unwrap();
        assert_eq!(bare.address, "[::1]:7400");
        assert_eq!(format!("https://node/{}#/invite/x", bare.to_query()).parse(), Ok(bare));
        let (start, end) = good.split_at(72);
        for text in [
            format!("Use <{good}>."),
            format!("> {start}\n> {end}"),
            format!("{good}/invite/x"),
            good.replace('#', "%23"),
        ] {
            assert_eq!(text.parse().as_ref(), Ok(&address), "{text}");
        }
        for (text, reason) in [
            ("https://example.org", "does not begin"),
            (&format!("{good} or rockpool://other/#{}", "cd".repeat(32)), "several"),
            ("rockpool://example.org:7400/", "no #FINGERPRINT"),
            ("rockpool://example.org:7400/#12", "64 hexadecimal"),
            (&format!("rockpool:///#{fingerprint}"), "no host"),
            (&format!("rockpool://a:99999/#{fingerprint}"), "port"),
        ] {
            let error = text.parse::<ServerAddress>().unwrap_err();
            assert!(error.message.contains(reason), "{text}: {error}");
        }
    }
}
