//! Decides when the leader begins a period of the [`Timeline`]: when the cluster starts, and when its clock steps or comes
//! into doubt or dispute. Otherwise nothing is written.

use rockpool_base::Now;
use rockpool_runtime::Timestamp;

use super::judge::{ClockJudge, Doubt, offset_ms};
use super::timeline::{Period, STEP_MS, Timeline};

/// Clocks that have differed agree again within this distance, so that jitter around [`STEP_MS`] begins no periods.
const SETTLED_MS: u64 = 1_500;
/// A lead is kept while it is too large by less than this, so that the periods of restarts can be merged.
const SPARE_LEAD_MS: u64 = 86_400_000;

#[derive(Clone, Copy)]
pub struct Sample {
    last_commit: Timestamp,
    clock: Now,
    /// How far most hosts' clocks are ahead of `clock`, which follows a step only after minutes.
    hosts_ahead_ms: i64,
    /// How far those clocks are from each other.
    spread_ms: u64,
    /// A leap from the node's own past that it doubts.
    leap_ms: Option<i64>,
    pub(super) is_doubted: bool,
    records: bool,
}

impl Sample {
    /// `clock` dates commits, and is read after `last_commit`. `records` is true if this node is the one to record.
    pub fn new(judge: &ClockJudge, now: Now, clock: Now, last_commit: Timestamp, records: bool) -> Sample {
        let (verdict, hosts_ahead_ms) = (judge.verdict(now), judge.majority_ahead_ms(now, clock));
        Sample {
            last_commit,
            clock,
            hosts_ahead_ms,
            spread_ms: judge.spread_ms(now, offset_ms(clock).saturating_add(hosts_ahead_ms)),
            leap_ms: (verdict.doubt == Some(Doubt::Leapt)).then_some(verdict.ahead_ms),
            // An outvoted node knows the right time, and so does its engine.
            is_doubted: verdict.doubt.is_some_and(|doubt| doubt != Doubt::Outvoted),
            records,
        }
    }

    fn hosts_offset_ms(&self) -> i64 {
        offset_ms(self.clock).saturating_add(self.hosts_ahead_ms)
    }
}

#[derive(Default)]
pub struct Recorder {
    previous: Option<Sample>,
    /// The last commit before a break that is not recorded yet.
    unrecorded: Option<Timestamp>,
    /// The start of an undisputed period, and the offset that the hosts' clocks had in it. Followers keep it too, so
    /// that a step is measured across a change of leader.
    anchor: Option<(u64, i64)>,
    /// The anchor once the timeline is stored.
    proposed: Option<(u64, i64)>,
}

impl Recorder {
    /// Returns the timeline to store in place of `stored`, if any. The driver first applies its lead, and afterwards calls
    /// [`Recorder::handle_stored`].
    pub fn handle_sample(&mut self, sample: Sample, stored: &Timeline) -> Option<Timeline> {
        let previous = self.previous.replace(sample);
        let current = &stored.current;
        let limit_ms = |has_differed| if has_differed { SETTLED_MS } else { STEP_MS };
        let is_disputed = sample.spread_ms > limit_ms(current.is_disputed);
        let pending_step_ms =
            Some(sample.hosts_ahead_ms).filter(|ms| ms.unsigned_abs() > limit_ms(current.pending_step_ms.is_some()));
        let have_hosts_changed = is_disputed != current.is_disputed
            || pending_step_ms.is_some() != current.pending_step_ms.is_some()
            || pending_step_ms.unwrap_or(0).abs_diff(current.pending_step_ms.unwrap_or(0)) > STEP_MS;
        if !sample.records || sample.last_commit == Timestamp::ZERO {
            self.unrecorded = None;
            if !have_hosts_changed && !is_disputed {
                self.anchor = Some((current.start_ms, sample.hosts_offset_ms()));
            }
            return None;
        }
        let needed_ms = sample.last_commit.wall_ms().saturating_sub(sample.clock.wall_ms);
        let has_stepped = previous.is_none_or(|it| offset_ms(it.clock).abs_diff(offset_ms(sample.clock)) > STEP_MS);
        let is_newly_doubted = sample.is_doubted && !current.is_doubted;
        if has_stepped || have_hosts_changed || is_newly_doubted || needed_ms > stored.lead_ms().saturating_add(STEP_MS)
        {
            self.unrecorded.get_or_insert(previous.unwrap_or(sample).last_commit);
        }
        let mut timeline = stored.clone();
        if let Some(after) = self.unrecorded {
            let lead_ms = match stored.lead_ms().checked_sub(needed_ms) {
                _ if needed_ms <= STEP_MS => 0,
                Some(0..SPARE_LEAD_MS) => stored.lead_ms(),
                _ => needed_ms + 1,
            };
            timeline.begin(Period {
                after: after.0,
                start_ms: sample.clock.wall_ms,
                lead_ms,
                is_doubted: sample.is_doubted,
                pending_step_ms,
                is_disputed,
                step_ms: self.measure_step_ms(&sample, stored),
            });
        }
        timeline.current.is_doubted = sample.is_doubted;
        self.proposed = (!is_disputed).then_some((timeline.current.start_ms, sample.hosts_offset_ms()));
        if timeline == *stored {
            self.handle_stored();
            return None;
        }
        Some(timeline)
    }

    pub fn handle_stored(&mut self) {
        (self.unrecorded, self.anchor) = (None, self.proposed.or(self.anchor));
    }

    /// Returns true before the first sample, which needs fresh readings of the members' clocks.
    pub fn is_new(&self) -> bool {
        self.previous.is_none()
    }

    fn measure_step_ms(&self, sample: &Sample, stored: &Timeline) -> Option<i64> {
        let last = stored.last_undisputed()?;
        if let Some((_, offset_ms)) = self.anchor.filter(|(start_ms, _)| *start_ms == last.start_ms) {
            return Some(sample.hosts_offset_ms().saturating_sub(offset_ms));
        }
        // After an idle time, only the judge's record shows a setback.
        let is_after_commits = stored.time_of(sample.last_commit) <= sample.clock.wall_ms.saturating_add(STEP_MS);
        sample.leap_ms.filter(|ms| *ms < 0 && is_after_commits && !last.is_doubted)
    }
}

#[cfg(test)]
mod tests {
    use rockpool_base::Time;

    use super::*;

    const MINUTE_MS: u64 = 60_000;
    const YEAR_MINUTES: i64 = 525_600;
    const START_MS: u64 = 1_800_000_000_000;

    /// A single node that commits once a minute.
    #[derive(Default)]
    struct World {
        recorder: Recorder,
        timeline: Timeline,
        commits: Vec<Timestamp>,
        writes: usize,
        hosts_ahead_minutes: i64,
    }

    impl World {
        /// Runs for five minutes with a clock that is `ahead` minutes ahead.
        fn run(&mut self, restarts: bool, ahead: i64, is_doubted: bool) {
            if restarts {
                self.recorder = Recorder::default();
            }
            for _ in 0..5 {
                let elapsed_ms = self.commits.len() as u64 * MINUTE_MS;
                let wall_ms = (START_MS + elapsed_ms).saturating_add_signed(ahead * MINUTE_MS as i64);
                let last_commit = self.commits.last().copied().unwrap_or_default();
                let sample = Sample {
                    last_commit,
                    clock: Now { time: Time(elapsed_ms * 1_000), wall_ms },
                    hosts_ahead_ms: self.hosts_ahead_minutes * MINUTE_MS as i64,
                    is_doubted,
                    records: true,
                    spread_ms: 0,
                    leap_ms: None,
                };
                if let Some(timeline) = self.recorder.handle_sample(sample, &self.timeline) {
                    (self.timeline, self.writes) = (timeline, self.writes + 1);
                    self.recorder.handle_stored();
                }
                let last_commit = last_commit.advance(wall_ms + self.timeline.lead_ms());
                self.commits.push(last_commit);
                assert_eq!(self.recorder.handle_sample(Sample { last_commit, ..sample }, &self.timeline), None);
            }
        }

        /// Checks that the true time of each commit resolves to it or is refused, and returns the refused ones.
        fn refused(&self) -> Vec<usize> {
            let is_refused = |minute: &usize| {
                let wall_ms = START_MS + *minute as u64 * MINUTE_MS;
                let included = |at: Timestamp| self.commits.partition_point(|commit| *commit <= at);
                assert!(
                    included(self.timeline.certainly_before(wall_ms)) <= minute + 1,
                    "{minute}: {:?}",
                    self.timeline
                );
                let Some(at) = self.timeline.resolve(wall_ms) else { return true };
                assert_eq!((included(at), self.timeline.time_of(self.commits[*minute])), (minute + 1, wall_ms));
                false
            };
            (0..self.commits.len()).filter(is_refused).collect()
        }
    }

    #[test]
    fn only_the_times_under_a_wrong_clock_are_refused() {
        for restarts in [true, false] {
            for (ahead, is_doubted) in [(YEAR_MINUTES, true), (YEAR_MINUTES, false), (10, false), (-YEAR_MINUTES, true)]
            {
                let mut world = World::default();
                for _ in 0..2 {
                    world.run(restarts, 0, false);
                    world.run(restarts, ahead, is_doubted);
                }
                world.run(restarts, 0, false);
                assert_eq!(world.refused(), Vec::from_iter((5..10).chain(15..20)), "{ahead}");
                assert_eq!(world.writes, 4);
            }
        }
    }

    #[test]
    fn a_believed_clock_that_was_behind_makes_no_time_wrong() {
        for restarts in [true, false] {
            for behind in [8, 1_200, YEAR_MINUTES] {
                let mut world = World::default();
                for ahead in [0, -behind, 0] {
                    world.run(restarts, ahead, false);
                }
                assert_eq!(world.refused(), Vec::from_iter(if restarts { 0..10 } else { 5..10 }), "{behind}");
            }
        }
    }

    #[test]
    fn the_times_until_timestamps_follow_a_corrected_clock_are_refused() {
        for ahead in [-YEAR_MINUTES, -3, -1, 1, 3, YEAR_MINUTES] {
            let mut world = World::default();
            for (ahead, hosts_ahead_minutes) in [(ahead, 0), (ahead, -ahead), (0, 0), (0, 0)] {
                world.hosts_ahead_minutes = hosts_ahead_minutes;
                world.run(false, ahead, false);
            }
            let World { timeline, commits, .. } = &world;
            for (minute, commit) in commits.iter().enumerate().skip(5) {
                let wall_ms = START_MS + minute as u64 * MINUTE_MS;
                let is_exact = |at: Timestamp| commits.partition_point(|it| *it <= at) == minute + 1;
                assert!(timeline.resolve(wall_ms).map_or(minute <= 10, is_exact), "{minute}: {timeline:?}");
                assert!(timeline.candidates(wall_ms).into_iter().any(is_exact), "{minute}: {timeline:?}");
                assert_eq!(timeline.time_of(*commit), wall_ms);
            }
        }
    }

    #[test]
    fn after_many_steps_old_times_stay_refused_and_still_age() {
        let mut world = World::default();
        for run in 0..=100 {
            world.hosts_ahead_minutes = run % 2;
            world.run(false, 0, false);
        }
        let refused = world.refused();
        assert!((0..500).filter(|minute| minute % 10 >= 5).all(|minute| refused.contains(&minute)));
        assert!(!refused.contains(&492));
        assert!(world.timeline.certainly_before(START_MS + 20 * MINUTE_MS) >= world.commits[20]);
    }

    #[test]
    fn a_correction_that_has_lasted_a_day_is_believed_after_a_restart() {
        for (runs, refused) in [(1, 10), (300, 5)] {
            let mut world = World::default();
            world.run(false, -2, false);
            (0..runs).for_each(|_| world.run(false, 0, false));
            world.run(true, 0, false);
            assert_eq!(world.refused(), Vec::from_iter(0..refused));
        }
    }

    #[test]
    fn runs_that_stay_in_doubt_still_age() {
        let mut world = World::default();
        for night in 0..3 {
            world.run(true, night * 1_000, night > 0);
        }
        assert_eq!(world.timeline.certainly_before(START_MS + 1_500 * MINUTE_MS), world.commits[9]);
    }

    #[test]
    fn many_restarts_lose_no_time_and_downtime_resolves_to_the_commit_before() {
        let mut world = World::default();
        world.run(true, YEAR_MINUTES, false);
        for _ in 0..100 {
            world.run(true, 0, false);
        }
        assert_eq!(world.refused(), [0, 1, 2, 3, 4]);
        let down = world.timeline.resolve(START_MS + 499 * MINUTE_MS + 1_000).unwrap();
        assert!((world.commits[499]..world.commits[500]).contains(&down));
        assert!(serde_json::to_string(&world.timeline).unwrap().len() < 4_000);
    }
}
