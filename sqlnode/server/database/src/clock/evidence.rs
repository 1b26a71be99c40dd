//! Finds the periods whose clocks contradict each other.
//!
//! A period's *skip* is the time that the clock has passed over in all the breaks before it: the downtime so far, plus the
//! clock's error. Under right clocks the skip never shrinks, and it is constant within a *run*, during which some node
//! kept watching. Of two periods that break this rule, one had a wrong clock. Both are suspect, unless it is known which.

use super::judge::{DOWNTIME_MAX_MS, PROBATION_MAX_MS};
use super::timeline::{STEP_MS, Span};

struct Witness {
    /// The index of its period.
    at: usize,
    run: usize,
    skip_ms: i128,
    is_doubted: bool,
    has_lasted: bool,
}

impl Witness {
    /// Returns how far the later of two clocks is behind the earlier, at least.
    fn setback_ms(&self, other: &Witness) -> i128 {
        if self.at < other.at { self.skip_ms - other.skip_ms } else { other.skip_ms - self.skip_ms }
    }

    fn contradicts(&self, other: &Witness, tolerance_ms: u64) -> bool {
        let setback_ms = self.setback_ms(other);
        let error_ms = if self.run == other.run { setback_ms.abs() } else { setback_ms };
        error_ms > tolerance_ms.into()
    }

    /// Returns true if its node refused to believe so large a leap away from the other clock.
    fn yields_to(&self, other: &Witness) -> bool {
        self.is_doubted && !other.is_doubted && self.setback_ms(other) > DOWNTIME_MAX_MS.into()
    }
}

/// Returns the indexes of the periods whose clock may be wrong by more than the tolerance. Disputed ones take no part.
pub(super) fn find_suspects(spans: &[Span], tolerance_ms: u64) -> Vec<usize> {
    let all = list_witnesses(spans);
    let Some(latest) = all.last() else { return Vec::new() };
    let contradict = |one: &Witness, other: &Witness| one.contradicts(other, tolerance_ms);
    // The latest clock is believed, or no time would resolve after a correction. So is one that has lasted, or the next
    // downtime, which might have undone the correction, would cost all the times since.
    let is_overruled = |it: &Witness| {
        let mut opponents = all.iter().filter(|later| later.at > it.at && contradict(it, later));
        if contradict(it, latest) {
            it.is_doubted || opponents.any(|later| !later.is_doubted)
        } else {
            opponents.any(|later| later.has_lasted && !contradict(later, latest))
        }
    };
    let heard: Vec<_> = all.iter().filter(|it| !is_overruled(it)).collect();
    let is_suspect = |it: &&Witness| {
        contradict(it, latest)
            || is_overruled(it)
            || heard.iter().any(|other| contradict(it, other) && !other.yields_to(it))
    };
    all.iter().filter(is_suspect).map(|it| it.at).collect()
}

/// Returns the indexes of the periods that contradict any of some others, whichever is believed.
pub(super) fn find_opponents(spans: &[Span], of: &[usize]) -> Vec<usize> {
    let all = list_witnesses(spans);
    let opposes = |it: &&Witness| all.iter().any(|other| of.contains(&other.at) && it.contradicts(other, STEP_MS));
    all.iter().filter(opposes).map(|it| it.at).collect()
}

fn list_witnesses(spans: &[Span]) -> Vec<Witness> {
    let (mut witnesses, mut run, mut skip_ms, mut ended_ms) = (Vec::new(), 0, 0, 0);
    for (at, Span { period, end_ms, .. }) in spans.iter().enumerate().filter(|(_, it)| !it.period.is_disputed) {
        run += usize::from(period.step_ms.is_none());
        skip_ms += period.step_ms.map_or(i128::from(period.shown_ms(period.start_ms)) - ended_ms, i128::from);
        ended_ms = period.shown_ms(*end_ms).into();
        let has_lasted = *end_ms < u64::MAX && end_ms - period.start_ms >= PROBATION_MAX_MS.unsigned_abs();
        witnesses.push(Witness { at, run, skip_ms, is_doubted: period.is_doubted, has_lasted });
    }
    witnesses
}
