//! Maps wall times to commit timestamps, and back.
//!
//! History is a list of *periods*, in each of which the clock ran without a break, and timestamps were ahead of it by a
//! constant *lead*. The lead is zero unless a clock was once set back. After one start with a clock that was far ahead:
//!
//! ```text
//!   period   wall times    lead   timestamps
//!   0           ..  100       0      ..  100
//!   1        900 .. 908       0   900 .. 908    suspect: the next period starts before it ends
//!   2        110 ..         798   908 ..        so the times between 100 and 110 are refused
//! ```

use rockpool_runtime::Timestamp;
use serde::{Deserialize, Serialize};

use super::evidence::{find_opponents, find_suspects};
use super::judge::TOLERANCE_MS;

/// The number of past periods, beyond which the oldest are merged or dropped.
const PAST_PERIODS_MAX: usize = 32;
/// The largest step or difference of clocks that is ignored. A change of leader can move the commit clock by a second.
pub(super) const STEP_MS: u64 = 2_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Period {
    /// The timestamp of the last commit before the period.
    pub(super) after: u64,
    pub(super) start_ms: u64,
    pub(super) lead_ms: u64,
    pub(super) is_doubted: bool,
    /// A step of the hosts' clocks that timestamps have not followed. Either may be right, so no time resolves here.
    /// It is zero if the evidence against the period is no longer kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) pending_step_ms: Option<i64>,
    /// True if the members' clocks differed and no majority decided, so no time resolves here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_disputed: bool,
    /// How far the hosts' clocks were set since the last undisputed period. It is unknown after downtime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) step_ms: Option<i64>,
}

impl Period {
    /// Returns the last timestamp of a millisecond.
    fn timestamp_at(&self, wall_ms: u64) -> Timestamp {
        Timestamp(Timestamp::from_wall_ms(wall_ms.saturating_add(self.lead_ms).saturating_add(1)).0 - 1)
    }

    fn time_of(&self, timestamp: Timestamp) -> u64 {
        timestamp.wall_ms().saturating_sub(self.lead_ms)
    }

    /// Converts a time of the period to what the hosts' clocks showed.
    pub(super) fn shown_ms(&self, wall_ms: u64) -> u64 {
        wall_ms.saturating_add_signed(self.pending_step_ms.unwrap_or(0))
    }
}

/// The default takes timestamps at face value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    past: Vec<Period>,
    pub(super) current: Period,
}

/// A period, with what the others show of it.
pub(super) struct Span {
    pub(super) period: Period,
    pub(super) end_ms: u64,
    last_commit: Timestamp,
    /// True if nothing speaks against its clock, so its times resolve.
    is_exact: bool,
    /// True if nothing puts its clock over a minute off, which is enough for its backups to age.
    is_sound: bool,
}

impl Timeline {
    pub fn lead_ms(&self) -> u64 {
        self.current.lead_ms
    }

    /// Returns the time that the clock showed at a commit.
    pub fn time_of(&self, timestamp: Timestamp) -> u64 {
        let period = self.past.iter().chain([&self.current]).rfind(|period| period.after < timestamp.0);
        period.map_or(timestamp.wall_ms(), |period| period.shown_ms(period.time_of(timestamp)))
    }

    /// Returns the latest time up to a commit at which the cluster did not doubt its clock, or 0 if it always did.
    pub fn last_trusted_ms(&self, timestamp: Timestamp) -> u64 {
        // The period before the first record was never judged. A restore begins one, under whatever clock its host had.
        let mut spans = self.spans().into_iter().filter(|span| span.period.start_ms > 0 || self.past.is_empty());
        let trusted = spans.rfind(|span| span.period.after <= timestamp.0 && !span.period.is_doubted);
        trusted.map_or(0, |span| span.period.shown_ms(span.period.time_of(timestamp).min(span.end_ms)))
    }

    /// Returns the timestamp that includes exactly the commits up to the end of a millisecond, or `None` if a wrong
    /// clock has made that unknown.
    pub fn resolve(&self, wall_ms: u64) -> Option<Timestamp> {
        let spans = self.spans();
        if let Some(span) = spans.iter().find(|it| it.is_exact && (it.period.start_ms..=it.end_ms).contains(&wall_ms)) {
            // Without a lead, the timestamps of two periods can overlap by up to `STEP_MS`.
            return Some(span.period.timestamp_at(wall_ms).max(Timestamp(span.period.after)).min(span.last_commit));
        }
        // Between two periods the cluster was idle or down, if both clocks were right.
        let is_right = |span: &Span| span.is_exact && !span.period.is_doubted;
        let (before, after) = spans.iter().zip(&spans[1..]).find(|(before, after)| {
            is_right(before) && is_right(after) && (before.end_ms..after.period.start_ms).contains(&wall_ms)
        })?;
        let keeps_lead = before.period.lead_ms == after.period.lead_ms;
        Some(if keeps_lead { before.period.timestamp_at(wall_ms) } else { before.last_commit })
    }

    /// Returns a timestamp up to which all commits are certainly no later than a time.
    pub fn certainly_before(&self, wall_ms: u64) -> Timestamp {
        let mut certain = Timestamp::ZERO;
        for span in self.spans().iter().filter(|span| span.is_sound) {
            if wall_ms < span.period.start_ms {
                break;
            } else if wall_ms <= span.end_ms {
                return span.period.timestamp_at(wall_ms);
            }
            certain = span.last_commit;
        }
        certain
    }

    /// Returns the timestamps that a time stood for by each clock that has shown it, or else those around it.
    pub fn candidates(&self, wall_ms: u64) -> Vec<Timestamp> {
        let spans = self.spans();
        let candidate = |Span { period, end_ms, last_commit, .. }: &Span| {
            let unstepped_ms = wall_ms.saturating_add_signed(period.pending_step_ms.unwrap_or(0).saturating_neg());
            let covered = [unstepped_ms, wall_ms].into_iter().find(|ms| (period.start_ms..=*end_ms).contains(ms));
            covered.map(|ms| period.timestamp_at(ms).min(*last_commit))
        };
        let found: Vec<_> = spans.iter().filter_map(candidate).collect();
        if !found.is_empty() {
            return found;
        }
        let before = self.certainly_before(wall_ms);
        spans
            .iter()
            .map(|span| span.last_commit)
            .filter(|last| (before..Timestamp::MAX).contains(last))
            .take(2)
            .collect()
    }

    pub(super) fn last_undisputed(&self) -> Option<&Period> {
        self.past.iter().chain([&self.current]).rfind(|period| !period.is_disputed)
    }

    pub(super) fn begin(&mut self, period: Period) {
        self.past.push(std::mem::replace(&mut self.current, period));
        if self.past.len() > PAST_PERIODS_MAX {
            self.shorten();
        }
    }

    /// Merges two old periods, or else drops the oldest. What was refused stays so, though the evidence may go.
    fn shorten(&mut self) {
        let mut spans = self.spans();
        let continues_previous = |at: &usize| {
            let (before, span) = (&spans[at - 1], &spans[*at]);
            let kind = |it: &Span| (it.period.lead_ms, it.period.is_doubted, it.is_sound);
            kind(before) == kind(span) && before.end_ms <= span.period.start_ms
        };
        let loses_times = |at: &usize| !spans[at - 1].is_exact || !spans[*at].is_exact;
        let at = (1..PAST_PERIODS_MAX / 2).filter(continues_previous).min_by_key(loses_times).unwrap_or(0);
        if at == 0 || loses_times(&at) {
            let first = at.saturating_sub(1);
            // The latest clock, which has decided for these, may yet prove wrong.
            for opponent in find_opponents(&spans[..PAST_PERIODS_MAX * 3 / 4], &[first, at]) {
                self.past[opponent].pending_step_ms.get_or_insert(0);
            }
            self.past[first].is_disputed = true;
        }
        spans.remove(at);
        self.past.remove(at);
        if let Some(next) = self.past[at..].iter_mut().find(|it| !it.is_disputed) {
            next.step_ms = None;
        }
        for ((before, after), period) in spans.iter().zip(self.spans()).zip(&mut self.past) {
            if after.is_exact && !before.is_exact {
                period.pending_step_ms = Some(0);
            }
        }
    }

    /// Returns at least the current period.
    fn spans(&self) -> Vec<Span> {
        let periods = self.past.iter().chain([&self.current]);
        let ends = periods.clone().skip(1).map(|next| Some(Timestamp(next.after))).chain([None]);
        let span = |(&period, end): (&Period, Option<Timestamp>)| Span {
            period,
            end_ms: end.map_or(u64::MAX, |last| period.time_of(last).max(period.start_ms)),
            last_commit: end.unwrap_or(Timestamp::MAX),
            is_exact: !period.is_disputed && period.pending_step_ms.is_none(),
            is_sound: !(period.is_disputed && period.is_doubted)
                && period.pending_step_ms.is_none_or(|ms| ms.unsigned_abs() <= TOLERANCE_MS),
        };
        let mut spans: Vec<_> = periods.zip(ends).map(span).collect();
        for at in find_suspects(&spans, STEP_MS) {
            spans[at].is_exact = false;
        }
        for at in find_suspects(&spans, TOLERANCE_MS) {
            spans[at].is_sound = false;
        }
        spans
    }
}
