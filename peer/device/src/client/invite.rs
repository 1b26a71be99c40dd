//! Invite links: `https://NODE/?cluster=HOST:PORT/FINGERPRINT#/invite/CODE`, which browsers and the program both take,
//! or `rockpool://HOST:PORT/#FINGERPRINT/invite/CODE`.
//!
//! The code holds the pool id, a ticket for the cluster and a secret for the members. The cluster issues the ticket but
//! never sees the secret, so it cannot use the invite itself.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rockpool_proto::{Epoch, PoolId};
use rockpool_text::Pasted;
use rockpool_trust::{InviteId, InviteKey, Ledger};

use super::address::ServerAddress;
use crate::api::{ApiError, ErrorCode};

const CODE_PREFIX: &str = "/invite/";
const CODE_CHARS: usize = 88;
/// A code without its link is looked for in words of at least this length.
const BARE_CODE_START_CHARS: usize = 16;
/// The most places in one text where a code is looked for.
const PLACES_MAX: usize = 256;
/// Ends the query of a link to a pool that admitted no guests when the link was made.
const ACCOUNTS_ONLY: &str = ",account";

/// A bearer credential for joining a pool, valid for a limited number of uses.
#[derive(Clone, PartialEq, Eq)]
pub struct Invite {
    pub pool: PoolId,
    /// The part presented to the cluster: the invite id and the cluster's secret.
    pub ticket: [u8; 32],
    /// The cluster's `rockpool://` address. `None` for a bare code or a link that does not name the cluster.
    pub server: Option<String>,
    pub(super) secret: [u8; 16],
    pub(crate) accounts_only: bool,
}

impl Invite {
    /// Finds an invite link or a bare code in pasted text, which may be a whole mail.
    pub fn parse(text: &str) -> Result<Invite, ApiError> {
        let invalid = |text| ApiError::new(ErrorCode::Invalid, text);
        let text = Pasted::new(text);
        let mut places = Vec::from_iter(text.after(CODE_PREFIX).take(PLACES_MAX));
        let is_link = !places.is_empty();
        if !is_link {
            places.extend(text.long_words(BARE_CODE_START_CHARS).take(PLACES_MAX));
        }
        let readings = places.into_iter().flat_map(|at| text.base64url(at, CODE_CHARS));
        let readings = readings.filter(|(_, end)| is_link || text.is_word_boundary(*end));
        let found = Vec::from_iter(readings.filter_map(|(code, end)| Some((Invite::decode(&code)?, end))));
        let Some((invite, end)) = found.last().cloned() else {
            return Err(invalid(match is_link {
                true => {
                    "that is not an invite, or only part of one: the 88 characters after /invite/ are cut off or changed. Copy the whole link again"
                }
                false => {
                    "that is not an invite: one is a link with /invite/ in it. If a mail program has replaced the link, ask for it as plain text"
                }
            }));
        };
        if found.iter().any(|(other, _)| *other != invite) {
            return Err(invalid("the text has several different invites. Give only one"));
        }
        let addresses = Vec::from_iter(ServerAddress::find_all(&text).into_iter().filter(|(at, _)| *at < end));
        let server = match addresses.iter().rfind(|(_, address)| address.is_ok()).or(addresses.last()) {
            Some((_, address)) => Some(address.clone()?.to_string()),
            None => None,
        };
        let is_in_link = |at: usize| matches!(text.chars_from(at).next(), Some('#' | '*'));
        let accounts_only = text.after(ACCOUNTS_ONLY).chain(text.after("?account")).any(is_in_link);
        Ok(Invite { server, accounts_only, ..invite })
    }

    fn decode(code: &str) -> Option<Invite> {
        let bytes = URL_SAFE_NO_PAD.decode(code).ok()?;
        let (bytes, _) = bytes.split_last_chunk().filter(|(bytes, check)| checksum(bytes) == **check)?;
        let (pool, rest) = bytes.split_first_chunk()?;
        let (ticket, secret) = rest.split_first_chunk()?;
        let secret = secret.try_into().ok()?;
        Some(Invite { pool: PoolId(*pool), ticket: *ticket, server: None, secret, accounts_only: false })
    }

    /// Returns whether the pool admitted no guests when the link was made. It is a hint: the cluster decides.
    pub fn is_for_accounts_only(&self) -> bool {
        self.accounts_only || self.is_for_sign_up_only()
    }

    /// Returns whether this is an operator's invite, which allows a sign-up and leads to no pool.
    pub(crate) fn is_for_sign_up_only(&self) -> bool {
        self.pool == PoolId([0; 16])
    }

    /// Returns the invite link, which is a secret.
    pub fn link(&self) -> String {
        let code = self.code();
        self.server.as_ref().map_or(code.clone(), |server| format!("{server}{CODE_PREFIX}{code}"))
    }

    /// Returns the link for the web page at `site`. The code is in the URL fragment, which browsers do not send. The
    /// query names the cluster for the program, where earlier releases ignore it.
    pub fn web_link(&self, site: &str) -> String {
        let server = self.server.as_ref().and_then(|server| server.parse::<ServerAddress>().ok());
        let marker = if self.accounts_only { ACCOUNTS_ONLY } else { "" };
        let query = server.map(|server| server.to_query() + marker).unwrap_or_default();
        format!("{site}{query}#{CODE_PREFIX}{}", self.code())
    }

    fn code(&self) -> String {
        let bytes = [&self.pool.0[..], &self.ticket, &self.secret].concat();
        URL_SAFE_NO_PAD.encode([&bytes[..], &checksum(&bytes)].concat())
    }

    /// Returns the invite's id, which is not secret.
    pub fn id(&self) -> InviteId {
        InviteId(*self.ticket.first_chunk().expect("the array has at least 16 bytes"))
    }

    /// Derives the invite's signing key for a ledger. If the pool got its ledger by an upgrade, its id does not
    /// identify that ledger, so the key also depends on the first commit. The invite is then useless in a ledger that
    /// the cluster forged.
    pub(super) fn derive_key(&self, ledger: &Ledger) -> InviteKey {
        let Some(first) = ledger.head(Epoch(1)).filter(|_| ledger.is_upgraded()) else {
            return InviteKey::new(self.id(), &self.secret);
        };
        let secret =
            blake3::derive_key("rockpool 2026 upgraded pool invite v1", &[&self.secret[..], &first.hash].concat());
        InviteKey::new(self.id(), secret.first_chunk().expect("the array has at least 16 bytes"))
    }

    /// Returns whether the invite marks its pool as having no ledger, despite the form of the pool id.
    pub(super) fn is_for_ledgerless_pool(&self) -> bool {
        self.secret == [0; 16]
    }
}

/// Computes the code's checksum. Without it, a typo in the members' secret would show only after the ticket was used
/// up.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("the array has at least 2 bytes")
}

impl std::fmt::Debug for Invite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Invite(to {})", self.pool)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an invite whose code has `-`, `--` and `_` in it.
    fn invite(host: &str) -> Invite {
        let mut ticket = [2; 32];
        ticket[2..8].copy_from_slice(&URL_SAFE_NO_PAD.decode("a--b_c-d").unwrap());
        let server = Some(format!("rockpool://{host}:7400/#{}", "ab".repeat(32)));
        Invite { pool: PoolId([1; 16]), ticket, server, secret: [3; 16], accounts_only: false }
    }

    fn wrapped(text: &str, columns: usize, line_break: &str) -> String {
        Vec::from_iter(text.as_bytes().chunks(columns).map(|line| str::from_utf8(line).unwrap())).join(line_break)
    }

    fn percent_encoded(text: &str) -> String {
        let encode =
            |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).into() } else { format!("%{byte:02X}") };
        text.bytes().map::<String, _>(encode).collect()
    }

    #[test]
    fn invite_links_round_trip_and_truncated_ones_are_rejected() {
        for invite in [Invite { server: None, ..invite("a") }, invite("[::1]")] {
            for link in [invite.link(), invite.web_link("https://node/")] {
                assert_eq!(Invite::parse(&format!(" {link}\n")).as_ref(), Ok(&invite));
                assert!((0..link.len()).all(|end| Invite::parse(&link[..end]).is_err()));
            }
        }
        let private = Invite { accounts_only: true, ..invite("a") };
        assert_eq!(Invite::parse(&private.web_link("https://node/")), Ok(private));
    }

    #[test]
    fn invite_survives_mail_and_word_processors() {
        let invite = invite("my-node.example");
        for link in [invite.link(), invite.web_link("https://my-node.example/")] {
            let mut forms = vec![
                format!("\u{feff}{link}.\r\n"),
                format!("Hi,\n\nJoin us: <{link}>\n\nAnn"),
                format!("„{link}“"),
                format!("[{link}]({link})"),
                format!("<a href=\"{link}\">{link}</a>"),
                format!("{link}Cheers"),
                link.replace('#', "%23"),
                link.replace("--", "—"),
                link.replace('-', "–"),
                link.replace('_', "\\_"),
                wrapped(&link, 7, "\u{200b}"),
                wrapped(&link.replace('=', "=3D"), 75, "=\r\n"),
                format!("https://safelinks.example/?url={}&data=05%7C02", percent_encoded(&link)),
                format!("https://mail.example/url?q={}&sa=D", percent_encoded(&percent_encoded(&link))),
                format!(
                    "https://urldefense.example/v2/url?u={}&d=Dw",
                    percent_encoded(&link).replace('%', "-").replace("-2F", "_")
                ),
                format!("https://urldefense.example/v3/__{}__;Iw!!abc$", link.replace('#', "*")),
            ];
            forms.extend((20..90).flat_map(|columns| ["\r\n", "\n> > ", "> "].map(|it| wrapped(&link, columns, it))));
            for text in forms {
                assert_eq!(Invite::parse(&text).as_ref(), Ok(&invite), "{text}");
            }
        }
        let bare = Invite { server: None, ..invite };
        assert_eq!(Invite::parse(&format!("The code is {}.", wrapped(&bare.code(), 40, "\n"))), Ok(bare));
    }

    #[test]
    fn changed_or_ambiguous_invite_is_rejected() {
        let link = invite("a").link();
        let other = Invite { secret: [4; 16], ..invite("a") }.link();
        for (text, reason) in [
            (link.replace("a--b", "a-_b"), "cut off or changed"),
            (link.replacen("abab", "ab", 1), "fingerprint"),
            (format!("{link}\n{other}"), "several"),
            ("https://scanner.example/s/AbCd".into(), "plain text"),
        ] {
            assert!(Invite::parse(&text).unwrap_err().message.contains(reason), "{text}");
        }
    }
}
