//! What a scrub has to show.

/// Findings that a report keeps, and that a pass logs.
const FINDINGS_MAX: usize = 100;

/// One pass over a replica's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Counts passes since the node started, from 1; zero when there was none.
    pub pass: u64,
    /// Versions and outcomes checked.
    pub pairs: u64,
    /// Bytes read for them.
    pub bytes: u64,
    /// Pairs and unreadable stretches that were put right.
    pub repairs: u64,
    /// What was not as it should be, in sentences; the first hundred.
    pub findings: Vec<String>,
    /// Why it did not come to the end.
    pub failure: Option<String>,
}

impl ScrubReport {
    /// Keeps a finding, if it is news and there is room.
    pub(super) fn note(&mut self, finding: &str) -> bool {
        let kept = self.findings.len() < FINDINGS_MAX && !self.findings.iter().any(|known| known == finding);
        self.findings.extend(kept.then(|| finding.to_owned()));
        kept
    }
}

/// How a replica's scrub is doing, since the node started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubStatus {
    /// The pass that began last, as far as it has come.
    pub current: ScrubReport,
    /// The pass that ended last.
    pub ended: ScrubReport,
    /// Passes that came to the end.
    pub passes: u64,
    /// Repairs of all passes.
    pub repairs: u64,
    /// Whether damage was met that no whole pass has dealt with since.
    pub damaged: bool,
}
