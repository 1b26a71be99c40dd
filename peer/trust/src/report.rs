//! A report: one device says, over its signature, that another one cheats.
//!
//! ```text
//!   proof       a fork: two headers that the accused signed for one place     true whoever brings it
//!   testimony   everything else: what came, or didn't, over a link            as good as its reporter's word
//! ```
//!
//! Frames on a link are not signed, and a cheat would not sign its own garbage: whatever a reporter showed of them, it could have
//! made up. So testimony shows nothing, and [`crate::Strikes`] asks for several people. No report holds words, names or roots.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::limits::REPORT_BYTES_MAX;
use rockpool_proto::meta::v1 as wire;
use rockpool_proto::peer::v1::{Entry, EntryHeader};
use rockpool_proto::{DeviceId, PoolId};

use crate::identity::{DeviceKeys, DevicePublicKey, SigningContext};

/// What a device is accused of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cheat {
    /// Bytes of a file that don't lead to its root.
    WrongBytes,
    /// Entries that their authors did not sign.
    BadSignature,
    /// Two entries for one place in its own chain.
    Fork,
    /// Far more than anybody asked for.
    Flood,
    /// No answers to requests that it has received.
    Swallowed,
}

impl Cheat {
    /// All kinds.
    pub const ALL: [Cheat; 5] = [Cheat::WrongBytes, Cheat::BadSignature, Cheat::Fork, Cheat::Flood, Cheat::Swallowed];

    /// Its name on the wire, in tables and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            Cheat::WrongBytes => "wrong-bytes",
            Cheat::BadSignature => "bad-signature",
            Cheat::Fork => "fork",
            Cheat::Flood => "flood",
            Cheat::Swallowed => "swallowed",
        }
    }

    /// The kind of that name.
    pub fn from_word(word: &str) -> Option<Cheat> {
        Cheat::ALL.into_iter().find(|cheat| cheat.word() == word)
    }

    /// What the accused did, for people.
    pub fn deed(self) -> &'static str {
        match self {
            Cheat::WrongBytes => "sent wrong bytes for a file",
            Cheat::BadSignature => "passed on forged messages",
            Cheat::Fork => "signed two messages for one place",
            Cheat::Flood => "flooded a connection",
            Cheat::Swallowed => "swallowed requests",
        }
    }

    /// Whether a report of it has to bring the accused's own signatures.
    pub fn is_provable(self) -> bool {
        self == Cheat::Fork
    }
}

/// Why a report is worth nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReportError {
    /// Not decodable, too long, or of an unknown kind.
    #[error("it is no report that this version can read")]
    Malformed,
    /// Not by the device that it names.
    #[error("its reporter did not sign it")]
    Unsigned,
    /// The headers are not the accused's, of another pool, or agree with each other.
    #[error("its evidence proves nothing against that device")]
    Unproven,
}

/// A report with the bytes that were signed. That it holds is checked by [`Report::verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Where it happened.
    pub pool: PoolId,
    /// Who says so.
    pub reporter: DeviceId,
    /// Of whom.
    pub accused: DeviceId,
    /// What.
    pub cheat: Cheat,
    /// When, by the reporter's clock.
    pub wall_ms: u64,
    proof: Vec<wire::SignedHeader>,
    signed: wire::SignedReport,
}

impl Report {
    /// Writes and signs a report. `proof` are a fork's two entries, whose bodies are left out.
    pub fn write(
        keys: &DeviceKeys,
        pool: PoolId,
        accused: DeviceId,
        cheat: Cheat,
        wall_ms: u64,
        proof: Vec<Entry>,
    ) -> Report {
        let reporter = keys.device_id();
        let bare = |Entry { header, signature, .. }| wire::SignedHeader { header, signature };
        let proof: Vec<_> = proof.into_iter().map(bare).collect();
        let content = wire::ReportContent {
            pool_id: Bytes::copy_from_slice(&pool.0),
            reporter_device_id: Bytes::copy_from_slice(&reporter.0),
            accused_device_id: Bytes::copy_from_slice(&accused.0),
            cheat: cheat.word().into(),
            wall_ms,
            proof: proof.clone(),
        };
        let content = Bytes::from(content.encode_to_vec());
        let signature = Bytes::copy_from_slice(&keys.sign(SigningContext::Report, &[&content]));
        Report { pool, reporter, accused, cheat, wall_ms, proof, signed: wire::SignedReport { content, signature } }
    }

    /// Reads one.
    pub fn from_wire(signed: wire::SignedReport) -> Result<Report, ReportError> {
        let read = || {
            let fitting = Some(signed.content.clone()).filter(|content| content.len() <= REPORT_BYTES_MAX)?;
            let content = wire::ReportContent::decode(fitting).ok()?;
            Some(Report {
                pool: content.pool_id.as_ref().try_into().ok()?,
                reporter: content.reporter_device_id.as_ref().try_into().ok()?,
                accused: content.accused_device_id.as_ref().try_into().ok()?,
                cheat: Cheat::from_word(&content.cheat)?,
                wall_ms: content.wall_ms,
                proof: content.proof,
                signed,
            })
        };
        read().ok_or(ReportError::Malformed)
    }

    /// As it travels and is kept.
    pub fn to_wire(&self) -> wire::SignedReport {
        self.signed.clone()
    }

    /// What anybody can check who has the two public keys: who says so and, of a fork, that it is true.
    pub fn verify(&self, reporter: &DevicePublicKey, accused: &DevicePublicKey) -> Result<(), ReportError> {
        let signed = reporter.verify(SigningContext::Report, &[&self.signed.content], &self.signed.signature);
        if signed.is_err() || reporter.device_id() != self.reporter {
            return Err(ReportError::Unsigned);
        }
        let holds = match (self.cheat.is_provable(), &self.proof[..]) {
            (true, [first, second]) => self.is_fork(accused, first, second),
            (false, []) => true,
            _ => false,
        };
        (holds && accused.device_id() == self.accused).then_some(()).ok_or(ReportError::Unproven)
    }

    fn is_fork(&self, accused: &DevicePublicKey, first: &wire::SignedHeader, second: &wire::SignedHeader) -> bool {
        let open = |signed: &wire::SignedHeader| {
            accused.verify(SigningContext::LogEntry, &[&signed.header], &signed.signature).ok()?;
            EntryHeader::decode(signed.header.clone()).ok().filter(|header| header.pool_id == self.pool.0[..])
        };
        let (Some(one), Some(other)) = (open(first), open(second)) else { return false };
        match other.counter.checked_sub(one.counter) {
            Some(0) => first.header != second.header,
            Some(1) => other.previous_hash != header_hash(&first.header)[..],
            _ => false,
        }
    }
}

/// What the next entry of a chain says of the header before it.
pub fn header_hash(header: &[u8]) -> [u8; 32] {
    blake3::derive_key("rockpool 2026 entry hash v1", header)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(keys: &DeviceKeys, pool: u8, counter: u64, previous: [u8; 32]) -> Entry {
        let (pool_id, previous_hash) = (vec![pool; 16].into(), previous.to_vec().into());
        let header = EntryHeader { pool_id, counter, previous_hash, ..Default::default() }.encode_to_vec();
        let signature = keys.sign(SigningContext::LogEntry, &[&header]).to_vec().into();
        Entry { header: header.into(), signature, body: "secret".into() }
    }

    #[test]
    fn a_fork_is_proved_without_its_words_and_nothing_honest_passes_for_one() {
        let [ann, bob] = [1, 2].map(|secret| DeviceKeys::from_secret(&[secret; 32]));
        let fifth = entry(&bob, 1, 5, [4; 32]);
        let check = |others: Option<Entry>| {
            let proof = [fifth.clone()].into_iter().chain(others).collect();
            let signed = Report::write(&ann, PoolId([1; 16]), bob.device_id(), Cheat::Fork, 0, proof).to_wire();
            assert!(!signed.content.windows(6).any(|bytes| bytes == b"secret"));
            Report::from_wire(signed)?.verify(ann.public(), bob.public())
        };
        assert_eq!(check(Some(entry(&bob, 1, 5, [9; 32]))), Ok(()));
        assert_eq!(check(Some(entry(&bob, 1, 6, [9; 32]))), Ok(()));
        for (what, other) in [
            ("one alone", None),
            ("the same again", Some(fifth.clone())),
            ("the next", Some(entry(&bob, 1, 6, header_hash(&fifth.header)))),
            ("a later one", Some(entry(&bob, 1, 7, [9; 32]))),
            ("an earlier one", Some(entry(&bob, 1, 4, [9; 32]))),
            ("of another pool", Some(entry(&bob, 2, 5, [9; 32]))),
            ("by the reporter", Some(entry(&ann, 1, 5, [9; 32]))),
        ] {
            assert_eq!(check(other), Err(ReportError::Unproven), "{what}");
        }
    }

    #[test]
    fn testimony_with_any_byte_changed_is_nobodys() {
        let [ann, bob] = [1, 2].map(|secret| DeviceKeys::from_secret(&[secret; 32]));
        let signed = Report::write(&ann, PoolId([1; 16]), bob.device_id(), Cheat::Flood, 7, Vec::new()).to_wire();
        let check = |signed| Report::from_wire(signed)?.verify(ann.public(), bob.public());
        assert_eq!(check(signed.clone()), Ok(()));
        for at in 0..signed.content.len() {
            let mut content = signed.content.to_vec();
            content[at] ^= 1;
            assert!(check(wire::SignedReport { content: content.into(), ..signed.clone() }).is_err());
        }
    }
}
