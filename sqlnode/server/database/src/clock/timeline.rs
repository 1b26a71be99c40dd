//! Maps wall times to commit timestamps, and back.
//!
//! History is a list of *periods*, in each of which the clock ran without a break, and timestamps were ahead of it by a
//! constant *lead*. The lead is zero unless a clock was once set back. After one start with a clock that was far ahead:
//!
//! ```text
//!   period   wall times    lead   timestamps
//!   0           ..  100       0      ..  100
//!   1        900 .. 908       0   900 .. 908    disproved: the next period starts before it ends
//!   2        110 ..         798   908 ..        so the times between 100 and 110 are refused
//! ```

use rockpool_runtime::Timestamp;
use serde::{Deserialize, Serialize};

use super::judge::TOLERANCE_MS;

/// The number of past periods, beyond which the oldest are merged or dropped.
const PAST_PERIODS_MAX: usize = 32;
/// How long the engine waits before it follows a step of the clock.
const STEP_FOLLOWED_MS: u64 = 300_000;
/// How long the leader may take to notice a step of the other members' clocks.
const STEP_NOTICED_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Period {
    /// The timestamp of the last commit before the period.
    pub(super) after: u64,
    pub(super) start_ms: u64,
    pub(super) lead_ms: u64,
    pub(super) is_doubted: bool,
    /// A step of the hosts' clocks that timestamps have not followed. Either may be right, so no time resolves here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) pending_step_ms: Option<i64>,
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
    fn shown_ms(&self, wall_ms: u64) -> u64 {
        wall_ms.saturating_add_signed(self.pending_step_ms.unwrap_or(0))
    }

    /// Returns true if the hosts' clocks may have shown a time while their step was pending.
    fn may_repeat(&self, wall_ms: u64) -> bool {
        let from_ms = self.shown_ms(self.start_ms);
        let shown = from_ms.saturating_sub(STEP_NOTICED_MS)..=from_ms.saturating_add(STEP_FOLLOWED_MS);
        self.pending_step_ms.is_some() && shown.contains(&wall_ms)
    }
}

/// The default takes timestamps at face value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    past: Vec<Period>,
    pub(super) current: Period,
}

/// A period, with what the later ones show of it.
struct Span {
    period: Period,
    end_ms: u64,
    last_commit: Timestamp,
    /// True if a trusted clock has since shown an earlier time.
    is_disproved: bool,
    /// True if neither a trusted clock nor the present one has, and its own clock was not behind.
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

    /// Returns the timestamp that includes exactly the commits up to the end of a millisecond, or `None` if a wrong
    /// clock has made that unknown.
    pub fn resolve(&self, wall_ms: u64) -> Option<Timestamp> {
        let spans = self.spans();
        let is_certain = |span: &Span| {
            let mut later = spans.iter().filter(|it| it.period.after >= span.period.after);
            span.is_sound && span.period.pending_step_ms.is_none() && !later.any(|it| it.period.may_repeat(wall_ms))
        };
        let mut covering =
            spans.iter().filter(|it| !it.is_disproved && (it.period.start_ms..=it.end_ms).contains(&wall_ms));
        if let Some(span) = covering.next() {
            return (is_certain(span) && covering.next().is_none()).then(|| span.period.timestamp_at(wall_ms));
        }
        // Between two periods the cluster was idle or down, if both clocks were right.
        let is_right = |span: &Span| is_certain(span) && !span.period.is_doubted;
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

    pub(super) fn begin(&mut self, period: Period) {
        self.past.push(std::mem::replace(&mut self.current, period));
        if self.past.len() > PAST_PERIODS_MAX {
            let spans = self.spans();
            let continues_previous = |at: &usize| {
                let (before, span) = (&spans[at - 1], &spans[*at]);
                let kind = |it: &Span| (it.period.lead_ms, it.period.is_doubted, it.is_sound);
                kind(before) == kind(span) && before.end_ms <= span.period.start_ms
            };
            let has_step = |at: usize| spans[at - 1..=at].iter().any(|it| it.period.pending_step_ms.is_some());
            let merged = (1..self.past.len()).filter(continues_previous).min_by_key(|at| has_step(*at));
            // The times of both are then refused, but their backups still age.
            if let Some(at) = merged.filter(|at| has_step(*at)) {
                self.past[at - 1].pending_step_ms.get_or_insert(0);
            }
            self.past.remove(merged.unwrap_or(0));
        }
    }

    /// Returns at least the current period.
    fn spans(&self) -> Vec<Span> {
        let (mut next, mut trusted_start_ms) = (self.current, u64::MAX);
        let mut spans = vec![Span {
            period: next,
            end_ms: u64::MAX,
            last_commit: Timestamp::MAX,
            is_disproved: false,
            is_sound: true,
        }];
        for &period in self.past.iter().rev() {
            if !next.is_doubted {
                trusted_start_ms = trusted_start_ms.min(next.start_ms);
            }
            let last_commit = Timestamp(next.after);
            let end_ms = period.time_of(last_commit).max(period.start_ms);
            let is_before_end = |start_ms: u64| start_ms.saturating_add(TOLERANCE_MS) < end_ms;
            let is_disproved = is_before_end(trusted_start_ms);
            let is_sound = !is_disproved && !is_before_end(self.current.start_ms);
            spans.push(Span { period, end_ms, last_commit, is_disproved, is_sound });
            next = period;
        }
        spans.reverse();
        distrust_undone_setbacks(&mut spans);
        spans
    }
}

/// A clock that was set back, and later leapt over the time that it had left, may have been behind in between.
fn distrust_undone_setbacks(spans: &mut [Span]) {
    for at in 1..spans.len() {
        let (earlier, later) = spans.split_at_mut(at);
        let left = &earlier[at - 1];
        if left.period.is_doubted && left.is_disproved {
            continue;
        }
        let is_back = |span: &Span| span.is_sound && left.end_ms <= span.end_ms.saturating_add(TOLERANCE_MS);
        if let Some(back) = later.iter().position(is_back).filter(|back| left.end_ms <= later[*back].period.start_ms) {
            later[..back].iter_mut().for_each(|span| span.is_sound = false);
        }
    }
}
