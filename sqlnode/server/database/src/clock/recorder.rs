//! Decides when the leader begins a period of the [`Timeline`]: when the cluster starts, and when its clock steps or comes
//! into doubt. Otherwise nothing is written.

use rockpool_base::Now;
use rockpool_runtime::Timestamp;

use super::judge::offset_ms;
use super::timeline::{Period, Timeline};

/// The smallest step that ends a period. A change of leader can move the commit clock by a second.
const STEP_MS: u64 = 2_000;
/// A lead is kept while it is too large by less than this, so that the periods of restarts can be merged.
const SPARE_LEAD_MS: u64 = 86_400_000;

#[derive(Clone, Copy)]
pub struct Sample {
    pub last_commit: Timestamp,
    /// The clock that dates commits, read after `last_commit`.
    pub clock: Now,
    /// How far most hosts' clocks are ahead of `clock`, which follows a step only after minutes.
    pub hosts_ahead_ms: i64,
    pub is_doubted: bool,
    /// True if this node is the one to record.
    pub records: bool,
}

#[derive(Default)]
pub struct Recorder {
    previous: Option<Sample>,
    /// The last commit before a break that is not recorded yet.
    unrecorded: Option<Timestamp>,
}

impl Recorder {
    /// Returns the timeline to store in place of `stored`, if any. The driver first applies its lead, and afterwards calls
    /// [`Recorder::handle_stored`].
    pub fn handle_sample(&mut self, sample: Sample, stored: &Timeline) -> Option<Timeline> {
        let previous = self.previous.replace(sample);
        if !sample.records || sample.last_commit == Timestamp::ZERO {
            self.unrecorded = None;
            return None;
        }
        let needed_ms = sample.last_commit.wall_ms().saturating_sub(sample.clock.wall_ms);
        let has_stepped = previous.is_none_or(|it| offset_ms(it.clock).abs_diff(offset_ms(sample.clock)) > STEP_MS);
        let is_newly_doubted = sample.is_doubted && !stored.current.is_doubted;
        let (distance_ms, pending_ms) = (sample.hosts_ahead_ms.unsigned_abs(), stored.current.pending_step_ms);
        // The two thresholds differ, so that jitter around one begins no periods.
        let have_hosts_stepped = sample.hosts_ahead_ms.abs_diff(pending_ms.unwrap_or(0)) > STEP_MS
            || (pending_ms.is_some() && distance_ms < STEP_MS / 2);
        if has_stepped || have_hosts_stepped || is_newly_doubted || needed_ms > stored.lead_ms().saturating_add(STEP_MS)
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
                pending_step_ms: (distance_ms > STEP_MS).then_some(sample.hosts_ahead_ms),
            });
        }
        timeline.current.is_doubted = sample.is_doubted;
        (timeline != *stored).then_some(timeline)
    }

    pub fn handle_stored(&mut self) {
        self.unrecorded = None;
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
            for (ahead, is_doubted) in [(YEAR_MINUTES, true), (YEAR_MINUTES, false), (3, false), (-YEAR_MINUTES, true)]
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
                assert_eq!(world.refused(), Vec::from_iter(0..10), "{behind}");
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
        for run in 0..100 {
            world.hosts_ahead_minutes = run % 2;
            world.run(false, 0, false);
        }
        let refused = world.refused();
        assert!((0..500).filter(|minute| minute % 10 >= 5).all(|minute| refused.contains(&minute)));
        assert!(!refused.contains(&492));
        assert!(world.timeline.certainly_before(START_MS + 20 * MINUTE_MS) >= world.commits[20]);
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
