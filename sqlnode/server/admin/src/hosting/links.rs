//! Links that an operator hands out: invites to sign up, and one-time logins to the console.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use qrcodegen::{QrCode, QrCodeEcc};
use rockpool_cluster::config::WebUrl;
use rockpool_cluster::identity::Fingerprint;
use rockpool_proto::operations::v1::OverviewReply;

pub(super) const CONSOLE_CODE_LIFETIME: Duration = Duration::from_secs(15 * 60);
const CONSOLE_CODES_MAX: usize = 1_000;
/// The light modules around a QR code, which scanners need.
const QUIET_ZONE: i32 = 4;

/// Returns the site that a member's invites name, if phones can use it. With a LAN CA it is the page for trusting that.
pub(super) fn invite_site(member: &OverviewReply) -> Option<String> {
    let url = member.web_url.parse::<WebUrl>().ok().filter(|url| url.secure)?;
    Some(WebUrl { secure: member.certificate.as_ref()?.source != "lan", ..url }.to_string())
}

/// Formats an invite as devices do, with zeros for the pool and for its members' secret.
pub(super) fn invite_link(site: Option<&str>, address: &str, fingerprint: Fingerprint, ticket: &[u8; 32]) -> String {
    let bytes = [&[0; 16], &ticket[..], &[0; 16]].concat();
    let code = URL_SAFE_NO_PAD.encode([&bytes, &blake3::hash(&bytes).as_bytes()[..2]].concat());
    let in_query = address.replace('[', "%5B").replace(']', "%5D");
    match site {
        Some(site) => format!("{site}?cluster={in_query}/{fingerprint},account#/invite/{code}"),
        None => format!("rockpool://{address}/#{fingerprint}/invite/{code}"),
    }
}

/// Returns the rows of a link's QR code, with `true` for a dark module.
pub fn qr_modules(link: &str) -> Vec<Vec<bool>> {
    let code = QrCode::encode_text(link, QrCodeEcc::Low).expect("a link with two host names fits");
    let range = || -QUIET_ZONE..code.size() + QUIET_ZONE;
    range().map(|y| range().map(|x| code.get_module(x, y)).collect()).collect()
}

/// The hashes of the console's unused login codes, oldest first.
#[derive(Default)]
pub struct ConsoleCodes(Mutex<VecDeque<(blake3::Hash, Instant)>>);

impl ConsoleCodes {
    pub(super) fn add(&self, code: &str) {
        let mut codes = self.0.lock();
        if codes.len() == CONSOLE_CODES_MAX {
            codes.pop_front();
        }
        codes.push_back((blake3::hash(code.as_bytes()), Instant::now()));
    }

    /// Uses a code up, and returns whether it was valid.
    pub(crate) fn redeem(&self, code: &str) -> bool {
        let (mut codes, hash) = (self.0.lock(), blake3::hash(code.as_bytes()));
        let found = codes.iter().position(|(known, _)| *known == hash).and_then(|at| codes.remove(at));
        found.is_some_and(|(_, made)| made.elapsed() < CONSOLE_CODE_LIFETIME)
    }
}
